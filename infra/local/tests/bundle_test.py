"""`make check-bundle`: runs the bundle of `make bundle` as a stranger does. It installs Python packages, so it needs their registry."""

import hashlib
import json
import os
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

from account_check.report import FILE, VERSION
from bootstrap import LOCAL, ROOT
from oncebox_dev.clients import clients
from oncebox_dev.emulator import ACCESS_KEY_ID, ACCOUNT, SECRET_ACCESS_KEY, Emulator, variables

from .demo_test import SECONDS, names
from .sign_in import SignIn
from .unreliable import Unreliable

BUNDLE = ROOT / "target" / "packages" / f"oncebox-check-{VERSION}.zip"
PROBES = 37
# Seconds of refused connections after the first request that matches. The longest gap begins while the payment provider is down.
GAPS = {"^PUT /[^/ ]+/": 10, "Action=CreateStack": 10, "account-0012.*quantity": 60, "/mail/ledger": 10, "GetRecords": 10,
        "Action=DeleteStack": 10}


def logged_in(folder):
    """Writes the files of `aws login`, with the emulator's keys. Returns the variables that choose them."""
    session = f"arn:aws:iam::{ACCOUNT}:root"
    keys = {"accessKeyId": ACCESS_KEY_ID, "secretAccessKey": SECRET_ACCESS_KEY, "sessionToken": "test", "accountId": ACCOUNT}
    token = {"accessToken": keys | {"expiresAt": "2999-01-01T00:00:00Z"}, "refreshToken": "", "dpopKey": "", "clientId": ""}
    (folder / f"{hashlib.sha256(session.encode()).hexdigest()}.json").write_text(json.dumps(token))
    (folder / "config").write_text(f"[default]\nlogin_session = {session}\n")
    return {"AWS_CONFIG_FILE": str(folder / "config"), "AWS_LOGIN_CACHE_DIRECTORY": str(folder), "AWS_ACCESS_KEY_ID": ""}


class Bundle(unittest.TestCase):
    def setUp(self):
        self.endpoint = self.enterContext(Emulator(LOCAL)).endpoint

    def test_one_command_asks_probes_audits_cleans_up_and_reports(self):
        self.check(self.endpoint)

    def test_lost_answers_and_a_minute_of_refused_connections_change_nothing(self):
        network = self.enterContext(Unreliable(self.endpoint, GAPS))
        self.check(network.endpoint)
        self.assertEqual(network.gaps, {})
        self.assertLessEqual({"CreateStack", "UpdateStack", "ReceiveMessage", "TransactWriteItems"}, network.lost)

    def check(self, endpoint):
        self.assertTrue(BUNDLE.exists(), "run `make bundle` first")
        folder, tools = (Path(self.enterContext(tempfile.TemporaryDirectory())) for _ in range(2))
        (tools / "python3").symlink_to(Path(sys.executable).resolve())
        aws = clients(self.endpoint)
        before = names(aws)
        environment = {name: value for name, value in os.environ.items() if name not in ("PYTHONPATH", "YES", "REPORT")}
        environment |= variables(endpoint) | logged_in(tools) | {"PATH": str(tools), "ORDERS": "20", "QUIET_SECONDS": "2"}

        def run(answer):
            return subprocess.run(["python3", BUNDLE], cwd=folder, env=environment, input=answer, text=True, stdout=subprocess.PIPE,
                                  stderr=subprocess.STDOUT, timeout=SECONDS)

        declined = run("\n")
        self.assertRegex(declined.stdout, r"(?s)USD.*Continue\?.*nothing was created")
        self.assertEqual((declined.returncode, (folder / FILE).exists()), (2, False))

        done = run("y\n")
        self.assertEqual(done.returncode, 0, done.stdout)
        self.assertRegex(done.stdout, r"(?s)Nothing lost.*a switch to FIFO rolls back")
        report = (folder / FILE).read_text()
        print(report)
        self.assertEqual((report.count("| ok |"), done.stdout.count("\nok      ")), (PROBES, PROBES))
        for part in ("| Result | passed |", "Nothing lost, nothing applied twice.", "| orders | 20 |", "Everything was deleted."):
            self.assertIn(part, report)
        self.assertRegex(report, r"\| the topic( \| [1-9]\d*){3} \|\n\| the effect of billing( \| [1-9]\d*){3} \|")
        self.assertNotRegex(report, rf"{ACCOUNT}|arn:|://")
        self.assertEqual(names(aws), before)


class SignInFromBundle(SignIn, unittest.TestCase):
    command = (Path(sys.executable).resolve(), BUNDLE)

    @classmethod
    def setUpClass(cls):
        cls.folder = cls.enterClassContext(tempfile.TemporaryDirectory())


if __name__ == "__main__":
    unittest.main()
