"""Gunicorn's settings. The service's `arguments` override them."""

bind: str = "[::]:@PORT@"
threads: int = 8
timeout: int = 120
# With `request_log = true` in the service, kodo uncomments the next line.
# request_log: accesslog: str = "-"
