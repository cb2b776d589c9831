"""Accepts webhooks on ports 80 and 443 of every address, and prints where each came from and went to."""

import ssl
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer


class Handler(BaseHTTPRequestHandler):
    def do_POST(self):
        self.rfile.read(int(self.headers["Content-Length"]))
        source, destination = self.client_address[0], self.connection.getsockname()[0]
        credentials = self.headers.get("Proxy-Authorization", "")
        print(source, "->", destination, self.headers["Host"], credentials, flush=True)
        self.send_response(204)
        self.end_headers()

    def log_message(self, *_):
        pass


context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
context.load_cert_chain("cert.pem", "key.pem")
secure = ThreadingHTTPServer(("", 443), Handler)
secure.socket = context.wrap_socket(secure.socket, server_side=True)
threading.Thread(target=secure.serve_forever, daemon=True).start()
ThreadingHTTPServer(("", 80), Handler).serve_forever()
