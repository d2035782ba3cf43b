"""A bad network in front of the emulator, and a CloudFormation that is only eventually consistent."""

import re
import threading
import time
from contextlib import closing, suppress
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qsl


class Unreliable:
    """Loses the first answer to each kind of request. `gaps` has patterns of requests, and seconds of refused connections after each."""

    def __init__(self, emulator, gaps):
        self.emulator, self.gaps, self.lost = emulator.removeprefix("http://"), dict(gaps), set()
        self._lock = threading.Lock()
        self._listen(port=0, after_seconds=0)
        self.endpoint = f"http://127.0.0.1:{self._server.server_port}"

    def __enter__(self):
        return self

    def __exit__(self, *_):
        with self._lock:
            self._close()

    def loses(self, request, answer):
        """Decides about a request that the emulator has carried out."""
        if pattern := next((each for each in list(self.gaps) if re.search(each, request)), None):
            threading.Thread(target=self._refuse, args=[self.gaps.pop(pattern, 0)]).start()
        operation = re.search(r"(?:Action=|Target=\w+\.)(\w+)", request)
        kind = operation[1] if operation else re.sub(r"[0-9a-f]{64}", "", request.partition(" Target=")[0])
        # The functions reach the providers and each other through this address too, but not through the user's network.
        is_from_function = "/_aws/" in kind and not kind.endswith(("/ledger", "/behave"))
        if is_from_function or (kind == "ReceiveMessage" and b"MessageId" not in answer):
            return False
        is_first = kind not in self.lost
        self.lost.add(kind)
        return is_first or bool(pattern)

    def _refuse(self, seconds):
        with self._lock:
            self._close()
            self._listen(self._server.server_port, seconds)

    def _listen(self, port, after_seconds):
        self._server = ThreadingHTTPServer(("127.0.0.1", port), Forward, bind_and_activate=False)
        self._server.network = self
        self._server.server_bind()  # which keeps the port during the gap
        time.sleep(after_seconds)
        self._server.server_activate()
        threading.Thread(target=self._server.serve_forever, args=[0.02], daemon=True).start()

    def _close(self):
        self._server.shutdown()
        self._server.server_close()


class Forward(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def forward(self):
        network, self.close_connection = self.server.network, True
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        with closing(HTTPConnection(network.emulator)) as emulator:
            emulator.request(self.command, self.path, body, dict(self.headers))
            response = emulator.getresponse()
            answer = response.read()
        is_lost = network.loses(f"{self.command} {self.path} Target={self.headers.get('X-Amz-Target')} {body[:10_000]}", answer)
        if is_lost and not answer:
            return

        self.send_response_only(response.status)
        headers = {name.lower(): value for name, value in response.getheaders() if name.lower() != "transfer-encoding"}
        for header in (headers | {"content-length": len(answer), "connection": "close"}).items():
            self.send_header(*header)
        with suppress(ConnectionError):  # the demo kills functions during their calls
            self.end_headers()
            self.wfile.write(answer[:-1] if is_lost else answer)

    do_GET = do_PUT = do_POST = do_DELETE = forward


class Stale:
    """An endpoint for CloudFormation alone. After each creation, update and deletion, some reads of that stack get the earlier answer.

    `pattern` says which of the next reads of each kind are stale. `served` has the operation before each stale answer.
    """

    READS = ("DescribeStacks", "DescribeStackEvents")

    def __init__(self, emulator, pattern=(True,)):
        self.emulator, self.pattern, self.served, self._waiting = emulator.removeprefix("http://"), pattern, [], {}
        self._server = ThreadingHTTPServer(("127.0.0.1", 0), Lag)
        self._server.cloudformation = self
        self.endpoint = f"http://127.0.0.1:{self._server.server_port}"

    def __enter__(self):
        threading.Thread(target=self._server.serve_forever, args=[0.02], daemon=True).start()
        return self

    def __exit__(self, *_):
        self._server.shutdown()
        self._server.server_close()

    def answer(self, body, headers):
        request = dict(parse_qsl(body))
        action, stack = request["Action"], re.sub(r"arn:.*:stack/(.+)/.+", r"\1", request.get("StackName", ""))
        if action in ("CreateStack", "UpdateStack", "DeleteStack"):
            for read in self.READS:
                earlier = self._send(f"Action={read}&StackName={stack}", headers)
                self._waiting[read, stack] = [(action, earlier) if is_stale else None for is_stale in self.pattern]
        elif (waiting := self._waiting.get((action, stack))) and "NextToken" not in request and (stale := waiting.pop(0)):
            self.served.append(stale[0])
            return stale[1]
        return self._send(body, headers)

    def _send(self, body, headers):
        with closing(HTTPConnection(self.emulator)) as emulator:
            emulator.request("POST", "/", body, {name: headers[name] for name in ("Authorization", "Content-Type")})
            response = emulator.getresponse()
            return response.status, response.read()


class Lag(BaseHTTPRequestHandler):
    def do_POST(self):
        status, answer = self.server.cloudformation.answer(self.rfile.read(int(self.headers["Content-Length"])).decode(), self.headers)
        self.send_response_only(status)
        self.send_header("Content-Length", len(answer))
        self.end_headers()
        self.wfile.write(answer)
