"""Two ways in which an operator's read of a topic fails."""

import json
import threading
from contextlib import closing, contextmanager
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import unquote

from oncebox_dev.permissions import Decisions

THROTTLED = b"<ErrorResponse><Error><Type>Sender</Type><Code>Throttling</Code><Message>Rate exceeded</Message></Error></ErrorResponse>"


@contextmanager
def denied(service, topic):
    """Denies a service's operator the topic inside of this block. Yields a list, which has these denials after the block."""
    decisions, denials = Decisions(service.emulator.permission_log), []
    decisions.read()
    policy = {"RoleName": service.role, "PolicyName": "deny-topic"}
    document = {"Version": "2012-10-17", "Statement": [{"Effect": "Deny", "Action": "sns:*", "Resource": topic}]}
    service.aws["iam"].put_role_policy(**policy, PolicyDocument=json.dumps(document))
    yield denials
    service.aws["iam"].delete_role_policy(**policy)
    denials.extend(each for each in decisions.read() if topic in each)
    assert denials, f"no read of {topic} was denied"


@contextmanager
def throttled(emulator, topic):
    """Yields an endpoint for SNS, which throttles the requests about one topic and passes the others to the emulator."""
    with ThreadingHTTPServer(("127.0.0.1", 0), Throttle) as server:
        server.emulator, server.topic, server.has_throttled = emulator.endpoint.removeprefix("http://"), topic, False
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()
    assert server.has_throttled, f"no read of {topic} was throttled"


class Throttle(BaseHTTPRequestHandler):
    def do_POST(self):
        body = self.rfile.read(int(self.headers["Content-Length"]))
        if self.server.topic in unquote(body):
            status, answer, self.server.has_throttled = 400, THROTTLED, True
        else:
            with closing(HTTPConnection(self.server.emulator)) as emulator:
                emulator.request("POST", self.path, body, dict(self.headers))
                response = emulator.getresponse()
                status, answer = response.status, response.read()
        self.send_response_only(status)
        self.send_header("Content-Length", len(answer))
        self.end_headers()
        self.wfile.write(answer)
