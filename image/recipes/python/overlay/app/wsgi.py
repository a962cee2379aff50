"""The application of a service without `files`."""

from wsgiref.types import StartResponse, WSGIEnvironment


def application(_environ: WSGIEnvironment, start_response: StartResponse) -> list[bytes]:
    start_response("200 OK", [("Content-Type", "text/plain")])
    return [b"@NAME@ runs. Put your application into `files`, and name its module in `arguments`.\n"]
