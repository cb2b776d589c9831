"""An HTTP server that answers each RPC from a script, and records the requests."""

import json
import struct
import threading
from collections import defaultdict
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

# Steps that are not responses: close the connection, or stay silent until the node stops.
DROP, HANG = object(), object()


class FakeNode(ThreadingHTTPServer):
    """`script` maps a method to its steps. The last step repeats, and the default is `{}`.

    A step is a response, an error (it has a `code`), an HTTP status, or the list of a stream's
    messages, after which the connection is closed. A response or an error sends its `sessionHeader`
    as the session token.
    """

    def __init__(self, **script: list[Any]) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.script = script
        self.requests: dict[str, list[Any]] = defaultdict(list)
        self.session_headers: dict[str, list[str | None]] = defaultdict(list)
        self.stopped = threading.Event()
        self.address = f"127.0.0.1:{self.server_port}"
        self.url = f"http://{self.address}"
        threading.Thread(target=self.serve_forever, args=[0.01]).start()

    def stop(self) -> None:
        self.stopped.set()
        self.shutdown()
        self.server_close()


class Handler(BaseHTTPRequestHandler):
    server: FakeNode

    def do_POST(self) -> None:
        method = self.path.rpartition("/")[2]
        body = self.rfile.read(int(self.headers["content-length"]))
        is_stream = "connect" in self.headers["content-type"]
        self.server.requests[method].append(json.loads(body[5:] if is_stream else body))
        self.server.session_headers[method].append(self.headers["antiphon-session"])
        steps = self.server.script.get(method, [{}])
        step = steps.pop(0) if len(steps) > 1 else steps[0]
        if step is HANG:
            self.server.stopped.wait()
        elif isinstance(step, int):
            self.send_error(step)
        elif isinstance(step, list):
            self.respond(200, "application/connect+json")
            self.stream(step)
        elif step is not DROP:
            status = 400 if "code" in step else 200
            self.respond(status, "application/json", step.get("sessionHeader"))
            self.wfile.write(json.dumps(step).encode())

    def respond(self, status: int, content_type: str, session: str | None = None) -> None:
        self.send_response(status)
        self.send_header("content-type", content_type)
        if session:
            self.send_header("antiphon-session", session)
        self.end_headers()

    def stream(self, messages: list[Any]) -> None:
        for message in messages:
            if message is HANG:
                self.server.stopped.wait()
                return
            body = json.dumps(message).encode()
            frame = struct.pack(">BI", 2 if "error" in message else 0, len(body)) + body
            self.wfile.write(frame[:7])
            self.wfile.write(frame[7:])

    def log_message(self, format: str, *args: Any) -> None:
        pass
