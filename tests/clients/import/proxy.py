"""A loopback proxy that injects faults between the importer and a store."""

import threading
from collections.abc import Callable
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from stores import Response, Store

# Gets the method and the URL as one text, and a function that forwards the request. `None` closes the connection.
Fault = Callable[[str, Callable[[], Response]], Response | None]


def forward_all(_request: str, forward: Callable[[], Response]) -> Response:
    return forward()


def refusal(status: int, code: str) -> Response:
    return Response(status, {}, f"<Error><Code>{code}</Code><Message>injected</Message></Error>".encode())


class Server(ThreadingHTTPServer):
    request_queue_size = 256


class Proxy(Store):
    def __init__(self, target: Store) -> None:
        self.fault: Fault = forward_all
        self.methods: set[str] = set()
        proxy = self

        class Handler(BaseHTTPRequestHandler):
            def relay(self) -> None:
                proxy.methods.add(self.command)
                body = self.rfile.read(length := int(self.headers.get("content-length", 0)))
                if len(body) < length:
                    return
                headers = {name: value.encode("latin-1") for name, value in self.headers.items()}
                request = f"{self.command} {self.path}"
                if response := proxy.fault(request, lambda: target.send(self.command, self.path, body, headers)):
                    self.send_response_only(response.status)
                    for name in response.headers.keys() - {"transfer-encoding"}:
                        self.send_header(name, response.headers[name])
                    with suppress(ConnectionError):
                        self.end_headers()
                        self.wfile.write(response.body)

            do_GET = do_HEAD = do_PUT = do_POST = do_DELETE = relay

        server = Server(("127.0.0.1", 0), Handler)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        super().__init__(server.server_port)
