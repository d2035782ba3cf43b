"""`make check-providers`: a consumer calls a real nginx over TLS, and nginx's log shows what has arrived.

The last line counts the `calls` that should arrive, those that arrived `changed`, and those that were `refused`.
It also counts the invalid segments that the consumer has `withheld`.
"""

import json
import os
import socket
import ssl
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager
from http.client import HTTPSConnection
from pathlib import Path
from typing import NamedTuple
from urllib.parse import parse_qsl

from bootstrap import TARGET
from tools import conda

NGINX = "nginx=1.31.1"
HOST = "127.0.0.1"
VALUES = ("ann+shop@example.com", "AT&T", "faq?", "ORDER#7", "a/b", "a\\b", "50% off", "%2e%2e", "...", "a=b;c", " Zoë 東京 ", "a\nb")
INVALID_SEGMENTS = ("", ".", "..", "../users/7")


class Call(NamedTuple):
    """An input of tests/support/examples/caller.rs."""

    method: str
    route: str
    place: str = "nowhere"
    value: str = ""

    def arrived_as(self, request: dict[str, str]) -> bool:
        pairs = [("value", self.value)]
        return (
            request["method"] == self.method
            and request["path"] == f"/v1{self.route}" + (f"/{self.value}" if self.place == "segment" else "")
            and parse_qsl(request["query"], keep_blank_values=True) == (pairs if self.place == "query" else [])
            and parse_qsl(request["body"], keep_blank_values=True) == (pairs if self.place == "form" else [])
            and request["agent"].partition("/")[0] == (self.value if self.place.startswith("agent") else "oncebox")
        )


VALID = [
    *(Call("DELETE", "/documents", "segment", value) for value in VALUES),
    *(Call("GET", "/customers", "query", value) for value in VALUES + INVALID_SEGMENTS),
    *(Call("POST", "/forms", "form", value) for value in VALUES + INVALID_SEGMENTS),
    *(Call("GET", "/needs-agent", place, "shop") for place in ("nowhere", "agent", "agent_of_credentials")),
    *(Call(method, "/needs-length") for method in ("POST", "PUT", "PATCH")),
]
INVALID = [Call("DELETE", "/documents", "segment", value) for value in INVALID_SEGMENTS]


def create_certificates(openssl: Path, folder: Path) -> None:
    """Writes a certificate authority, and the server's certificate that it has signed."""
    signed = f"-CA ca.pem -CAkey ca.key -addext subjectAltName=IP:{HOST} -addext basicConstraints=CA:FALSE"
    for name, options in (("ca", "-addext keyUsage=keyCertSign"), ("server", signed)):
        arguments = f"req -x509 -newkey rsa:2048 -noenc -subj /CN={name} -keyout {name}.key -out {name}.pem {options}"
        subprocess.run([openssl, *arguments.split()], cwd=folder, check=True, capture_output=True)


@contextmanager
def serving(nginx: Path, folder: Path) -> Iterator[int]:
    """Runs nginx, and yields its port."""
    with socket.create_server((HOST, 0)) as free:
        port = free.getsockname()[1]
    (folder / "nginx.conf").write_text(Path(__file__).with_name("nginx.conf").read_text().replace("PORT", str(port)))
    # As root, nginx would look for the group "nobody", which Debian lacks.
    settings = "error_log stderr;" + (" user root;" if os.geteuid() == 0 else "")
    with subprocess.Popen([nginx, "-p", folder, "-c", "nginx.conf", "-e", "stderr", "-g", settings]) as server:
        try:
            # nginx writes this file after it has opened its port.
            while not (folder / "nginx.pid").exists():
                if server.poll() is not None:
                    sys.exit("nginx did not start; its error is above")
                time.sleep(0.05)
            yield port
        finally:
            server.terminate()


def deliver(calls: list[Call], port: int, **variables: str) -> list[dict[str, str]]:
    """Returns the consumer's verdict and error for each call."""
    command = [str(TARGET / "debug" / "examples" / "caller"), f"https://{HOST}:{port}/v1"]
    lines = "\n".join(json.dumps(call._asdict()) for call in calls)
    return [json.loads(line) for line in subprocess.check_output(command, input=lines, text=True, env=os.environ | variables).splitlines()]


def check_strictness(port: int, authority: Path) -> None:
    """Checks that a call fails without the headers and without the authority, so that its success proves something."""
    for route, status in (("needs-agent", 403), ("needs-length", 411)):
        with closing(HTTPSConnection(HOST, port, context=ssl.create_default_context(cafile=authority))) as connection:
            connection.putrequest("POST", f"/v1/{route}")
            connection.endheaders()
            if connection.getresponse().status != status:
                sys.exit(f"{route} must answer a request without headers with status {status}; correct nginx.conf")
    [untrusted] = deliver(VALID[:1], port)
    if untrusted["verdict"] != "transient":
        sys.exit(f"a call to a server with an unknown certificate must be retried, but its result is {untrusted}")


def main() -> int:
    installed = conda.install("nginx", NGINX)
    if installed is None:
        sys.exit(f"install micromamba, which then gets {NGINX}")

    with tempfile.TemporaryDirectory() as temporary:
        folder = Path(temporary)
        create_certificates(installed / "bin" / "openssl", folder)
        with serving(installed / "sbin" / "nginx", folder) as port:
            check_strictness(port, folder / "ca.pem")
            results = deliver(VALID + INVALID, port, SSL_CERT_FILE=str(folder / "ca.pem"))
        log = [json.loads(line) for line in (folder / "arrived.log").read_bytes().splitlines()]

    counts = {"calls": len(VALID), "changed": 0, "refused": 0, "withheld": 0}
    for number, (call, result) in enumerate(zip(VALID + INVALID, results, strict=True)):
        arrived = [request for request in log if request["call"] == f"call-{number}"]
        if call in INVALID and not arrived and result["verdict"] == "permanent":
            counts["withheld"] += 1
        elif result["verdict"] != "applied":
            counts["refused"] += 1
            print(f"{call} failed: {result['error']}")
        elif call in INVALID or len(arrived) != 1 or not call.arrived_as(arrived[0]):
            counts["changed"] += 1
            print(f"{call} arrived as {arrived}")
    print(json.dumps(counts))
    return int(counts["changed"] + counts["refused"] > 0)


if __name__ == "__main__":
    sys.exit(main())
