"""A provider without idempotency keys, which captures a payment for each request that it accepts."""

import json
import threading
from collections import defaultdict
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer


class PaymentProvider(ThreadingHTTPServer):
    """Answers with `status`. The first part of a request's path names its shop."""

    def __init__(self):
        super().__init__(("127.0.0.1", 0), Capture)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.status = HTTPStatus.OK
        self.captured, self.refused = defaultdict(list), defaultdict(list)  # the orders of each shop

    def __enter__(self):
        threading.Thread(target=self.serve_forever, daemon=True).start()
        return self

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()


class Capture(BaseHTTPRequestHandler):
    def do_POST(self):
        status, payment = self.server.status, json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        orders = self.server.captured if status == HTTPStatus.OK else self.server.refused
        orders[self.path.split("/")[1]].append(payment["order_id"])
        self.send_response_only(status)
        self.send_header("Content-Length", 0)
        self.end_headers()
