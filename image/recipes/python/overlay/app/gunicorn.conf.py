"""Gunicorn's settings. The service's `arguments` override them."""

bind: str = "[::]:@PORT@"
threads: int = 8
timeout: int = 120
