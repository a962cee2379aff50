"""Runs a web server, and appends each POST to a file as one line of JSON."""

import http.server
import json
import socketserver
import ssl
import sys

address, port, path, scheme, *statuses = sys.argv[1:]


class Recorder(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        record = {
            "status": int(statuses.pop(0)) if statuses else 200,
            "path": self.path,
            "authorization": self.headers["Authorization"],
            "body": json.loads(self.rfile.read(int(self.headers["Content-Length"]))),
        }
        with open(path, "a") as file:
            print(json.dumps(record), file=file)
        self.send_response(record["status"])
        self.end_headers()


# HTTPServer would look up the name of its address.
server = socketserver.TCPServer((address, int(port)), Recorder)
if scheme == "https":
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain("server.pem", "server.key")
    server.socket = context.wrap_socket(server.socket, server_side=True)
server.serve_forever()
