"""The webhooks example under the runner of `make dev`, with a receiver that verifies by the Python library of Standard Webhooks.

Not named test_*.py, because it needs the built functions and that library: `make check-webhooks` runs it by name.
"""

import json
import os
import queue
import re
import shutil
import subprocess
import tempfile
import threading
import time
import urllib.request
import uuid
from datetime import UTC, datetime, timedelta
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from oncebox_dev.emulator import http
from standardwebhooks import Webhook, WebhookVerificationError
from test_dev import HERE, PATIENCE_SECONDS, Running

EXAMPLE = HERE.parents[1] / "examples" / "webhooks"
BINARIES = Path(os.environ.get("BINARIES") or HERE.parents[1] / "target" / "debug")


def sample(language, word):
    blocks = re.findall(rf"(?ms)^```{language}\n(.*?)^```", (EXAMPLE / "README.md").read_text())
    return next(block for block in blocks if word in block)


class Receiver(BaseHTTPRequestHandler):
    def do_POST(self):
        body = self.rfile.read(int(self.headers["content-length"]))
        status = self.server.status
        self.server.received.put((body, dict(self.headers)))
        self.send_response(status)
        self.send_header("retry-after", str(5 * 3600))
        self.send_header("content-length", "0")
        self.end_headers()

    def log_message(self, *_):
        pass


class Webhooks(Running):
    @classmethod
    def setUpClass(cls):
        cls.folder = Path(cls.enterClassContext(tempfile.TemporaryDirectory()))
        shutil.copytree(EXAMPLE, cls.folder, dirs_exist_ok=True)
        cls.receiver = cls.enterClassContext(ThreadingHTTPServer(("127.0.0.1", 0), Receiver))
        cls.receiver.received = queue.Queue()
        threading.Thread(target=cls.receiver.serve_forever, daemon=True).start()
        cls.addClassCleanup(cls.receiver.shutdown)
        cls.start(BINARIES, "--binaries", BINARIES)
        cls.url = re.search(r"ANY (\S+)/\{proxy\+\}", cls.greeting)[1]

    def api(self, method, path):
        headers = {"authorization": "Bearer acme.local-only", "idempotency-key": str(uuid.uuid4())}
        with http.open(urllib.request.Request(self.url + path, headers=headers, method=method)) as response:
            return json.loads(response.read() or "null")

    def register(self):
        command = sample("sh", "curl").replace("127.0.0.1:18080", f"127.0.0.1:{self.receiver.server_port}")
        done = subprocess.run(["bash", "-c", command], env=self.environment | {"url": self.url}, capture_output=True, check=True)
        return "/endpoints/" + json.loads(done.stdout)["endpoint_id"]

    def deliver(self, status, **attributes):
        """Sends the README's event, and returns the request that the receiver has answered with `status`."""
        self.receiver.status = status
        event = json.loads(sample("json", "specversion")) | {"id": str(uuid.uuid4())} | attributes
        self.assertEqual(self.run_command("--send", "sender", "-", text=json.dumps(event)).returncode, 0)
        return self.receiver.received.get(timeout=PATIENCE_SECONDS)

    def newest(self, endpoint):
        return self.api("GET", f"{endpoint}/deliveries")["items"][0]

    def skip(self, duration):
        done = self.run_command("--skip", duration)
        self.assertEqual(done.returncode, 0, done.stderr)

    def test_every_delivery_verifies(self):
        endpoint = self.register()
        first = self.api("GET", endpoint)["secret"]
        request = self.deliver(204)
        self.assertEqual(Webhook(first).verify(*request)["data"], json.loads(sample("json", "specversion"))["data"])
        with self.assertRaises(WebhookVerificationError):
            Webhook(first).verify(request[0].replace(b"450", b"451"), request[1])

        # `--skip` fires timers without moving the clock, so this event is five hours old from the start.
        happened_at = (datetime.now(UTC) - timedelta(hours=5)).replace(microsecond=0)
        refused = self.deliver(503, time=happened_at.isoformat())
        self.eventually(lambda: self.newest(endpoint)["attempts"])
        self.api("POST", f"{endpoint}/rotate")
        second = self.api("GET", endpoint)["secret"]
        with self.assertRaises(WebhookVerificationError):
            Webhook(second).verify(*refused)

        self.receiver.status = 204
        self.skip("4h")
        self.assertTrue(self.receiver.received.empty())
        self.eventually(lambda: time.time() > int(refused[1]["webhook-timestamp"]) + 1)
        self.skip("1h")
        retry = self.receiver.received.get(timeout=PATIENCE_SECONDS)
        for secret in first, second:
            self.assertEqual(datetime.fromisoformat(Webhook(secret).verify(*retry)["timestamp"]), happened_at)
        self.assertEqual((retry[0], retry[1]["webhook-id"]), (refused[0], refused[1]["webhook-id"]))
        self.assertGreater(int(retry[1]["webhook-timestamp"]), int(refused[1]["webhook-timestamp"]))

        self.eventually(lambda: self.newest(endpoint)["status"] == "delivered")
        newest = self.newest(endpoint)
        self.assertEqual([attempt["outcome"] for attempt in newest["attempts"]], [{"status": 503}, {"status": 204}])
        self.api("POST", f"{endpoint}/deliveries/{newest['delivery_id']}/resend")
        again = self.receiver.received.get(timeout=PATIENCE_SECONDS)
        Webhook(second).verify(*again)
        self.assertEqual(again[1]["webhook-id"], refused[1]["webhook-id"])

        self.deliver(410)
        self.eventually(lambda: not self.api("GET", endpoint)["is_enabled"])
        self.printed("EndpointDisabled")
        self.api("DELETE", endpoint)
        self.assertEqual(self.api("GET", "/endpoints"), [])

        log = self.log.read_text()
        self.assertNotRegex(log, rf"whsec_|127.0.0.1:{self.receiver.server_port}\b|warning|will be retried|quarantined")
