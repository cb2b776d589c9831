"""A webhook receiver that verifies each delivery and prints its event.

Usage: WEBHOOK_SECRET=whsec_... python webhook_receiver.py PORT
"""

import os
import sys
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from antiphon import webhooks

SECRET = os.environ["WEBHOOK_SECRET"]


class Receiver(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers.get("content-length", 0)))
        try:
            event = webhooks.verify(SECRET, body, self.headers)
        except webhooks.VerificationError as error:
            self.send_error(400, explain=str(error))
            return
        # An event can arrive twice. A real receiver stores `event.id` and skips known IDs.
        sys.stdout.write(f"{event.type} {event.subject}\n")
        sys.stdout.flush()
        self.send_response(204)
        self.end_headers()


with ThreadingHTTPServer(("127.0.0.1", int(sys.argv[1])), Receiver) as server:
    print(f"listening on port {server.server_port}", flush=True)
    server.serve_forever()
