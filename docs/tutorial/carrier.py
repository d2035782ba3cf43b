"""A fake carrier for the tutorial. It books one shipment for each idempotency key, and fails the first response on purpose."""

import json
import sys
from http.server import BaseHTTPRequestHandler, HTTPServer

TRACKING_NUMBERS: dict[str, str] = {}


class Carrier(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        order_id = json.loads(self.rfile.read(int(self.headers["Content-Length"])))["order_id"]
        key = self.headers["Idempotency-Key"]
        if key in TRACKING_NUMBERS:
            print(f"recognised a retry for {order_id}", flush=True)
            self.answer(200, {"tracking_number": TRACKING_NUMBERS[key]})
        else:
            TRACKING_NUMBERS[key] = f"T-{len(TRACKING_NUMBERS) + 1}"
            print(f"booked a shipment for {order_id}", flush=True)
            self.answer(503, {})

    def answer(self, status: int, content: dict[str, str]) -> None:
        body = json.dumps(content).encode()
        self.send_response_only(status)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


if __name__ == "__main__":
    HTTPServer(("127.0.0.1", int(sys.argv[1])), Carrier).serve_forever()
