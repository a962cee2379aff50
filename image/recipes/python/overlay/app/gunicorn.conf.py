"""Gunicorn's settings. The service's `arguments` override them."""

from os import environ

bind: str = "[::]:@PORT@"
# A process for each processor, as long as each gets 128 MB.
_fitting: int = min(int(environ.get("KODO_PROCESSORS", "1")), int(environ.get("KODO_MEMORY_MB", "0")) // 128, 32)
workers: int = int(environ.get("WEB_CONCURRENCY") or max(_fitting, 1))
threads: int = 8
timeout: int = 120
# With `request_log = true` in the service, kodo uncomments the next line.
# request_log: accesslog: str = "-"
