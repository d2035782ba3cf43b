"""The commands of docs/getting-started.md, which create a project from templates/starter, and the recipes of a webhook and a daily job.

Not named test_*.py, because it needs the built functions and compiles the project: `make test-all` runs it by name.
"""

import hmac
import json
import os
import re
import shutil
import signal
import subprocess
import threading
import time
import unittest
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime, timedelta
from pathlib import Path

from bootstrap import ROOT, TARGET
from oncebox_dev.emulator import ACCESS_KEY_ID, REGION, SECRET_ACCESS_KEY
from oncebox_dev.skip import milliseconds

SECONDS = 400  # only against a hang
# The commands run in this workspace, which has the packages of the repository and the new project. Cargo therefore chooses the same
# features for the AWS SDK as in `make build`, and does not compile it again.
WORKSPACE = ROOT / "target" / "starter"
# Without `--workspace`, Cargo would choose the features for the project alone.
CARGO_TEST = "cargo test --offline --workspace --test orders"
GETTING_STARTED, WEBHOOK, TIMERS = "getting-started.md", "how-to/webhook.md", "how-to/timers.md"
DAILY_JOB = """#![allow(dead_code)]
use axum::extract::{Json, Path, State};
use axum::response::Response;
use jiff::Timestamp;
use jiff::civil::{Date, Time};
use oncebox::prelude::*;
use serde::{Deserialize, Serialize};

fn main() {
    oncebox::run(|env| env.consumer("charge-order", env.table("ACCOUNTS_TABLE", ["id"])).on(tick).ignore(["ReportDue"]))
}
"""


def create_workspace(project: Path = WORKSPACE / "shop") -> None:
    workspace = project.parent
    shutil.rmtree(workspace, ignore_errors=True)
    copy = workspace / "oncebox"
    copy.mkdir(parents=True)
    for path in ROOT.iterdir():
        if path.name not in ("Cargo.toml", "Cargo.lock", "target"):
            (copy / path.name).symlink_to(path)
    manifest = (ROOT / "Cargo.toml").read_text()
    lists = re.compile(r"^(?:default-)?members = \[.*?\]", re.MULTILINE | re.DOTALL)
    manifest = lists.sub(lambda found: re.sub(r'"(.+?)"', r'"oncebox/\1"', found[0]), manifest)
    manifest = manifest.replace('path = "', 'path = "oncebox/').replace("members = [", f'members = ["{project.name}", ', 1)
    (workspace / "Cargo.toml").write_text(manifest)
    # With Clippy as the compiler, a newer manifest would compile the library again for each test.
    shutil.copystat(ROOT / "Cargo.toml", workspace / "Cargo.toml")
    shutil.copy(ROOT / "Cargo.lock", workspace)
    (workspace / "rustfmt.toml").touch()  # else the format of this repository applies to the project


def install_runner(project: Path) -> None:
    """Uses the runner of this clone. `make check-install` tests the installation with pip, which needs a network."""
    runner = project / ".local" / "runner" / "bin" / "oncebox-dev"
    runner.parent.mkdir(parents=True)
    runner.write_text('#!/bin/sh\nexec python3 ../oncebox/infra/local/dev.py "$@"\n')
    runner.chmod(0o755)


def samples(page: str, language: str) -> list[str]:
    return re.findall(rf"^```{language}\n(.*?)^```", (ROOT / "docs" / page).read_text(), re.MULTILINE | re.DOTALL)


def insert_below(file: Path, heading: str, lines: str) -> None:
    before, after = file.read_text().split(f"\n{heading}\n")
    file.write_text(f"{before}\n{heading}\n{lines}{after}")


def add_webhook(project: Path) -> None:
    [dependencies], [template] = samples(WEBHOOK, "toml"), samples(WEBHOOK, "yaml")
    insert_below(project / "Cargo.toml", "[dependencies]", dependencies)
    handler, route, *_ = samples(WEBHOOK, "rust")
    library = project / "src/lib.rs"
    library.write_text(library.read_text().replace(".on(charge)", ".on(charge).on(credit)") + "\n" + handler)
    (project / "src/bin/webhook.rs").write_text(route)
    for section, lines in re.findall(r"^(\w+:)\n((?: .*\n)+)", template, re.MULTILINE):
        insert_below(project / "template.yaml", section, lines)


def add_daily_job(project: Path, first: datetime) -> None:
    """Lets the page's job replace the starter's consumer, and use its table."""
    [job] = [code for code in samples(TIMERS, "rust") if "struct Job" in code]
    insert_below(project / "Cargo.toml", "[dependencies]", 'jiff = { version = "1", features = ["serde", "tzdb-bundle-always"] }\n')
    (project / "src/bin/charge-order.rs").write_text(DAILY_JOB + job)
    template = (project / "template.yaml").read_text().replace("Timers: 'false'", "Timers: 'true'")
    template = template.replace("  Name: charge-order\n", "  Name: charge-order\n        Emits: Job\n")
    before, accounts = template.split("\n  AccountsTable:\n")
    (project / "template.yaml").write_text(f"{before}\n  AccountsTable:\n{accounts.replace('account_id', 'id')}")
    row = {"id": "j", "next_day": f"{first:%F}", "time": f"{first:%T}", "zone": "UTC", "is_active": True}
    (project / "seed.json").write_text(json.dumps({"accounts": [row]}))


def charge(event_id: str, charge_id: str, amount: int, **more: object) -> bytes:
    """Returns a body that changes if it is parsed and written again."""
    data = {"object": {"id": charge_id, "customer": "a-1", "amount": amount, "name": "Zoë"}}
    event = {"id": event_id, "type": "charge.succeeded", "created": int(time.time()), "data": data, **more}
    return json.dumps(event, indent=3, ensure_ascii=False).encode() + b"\r\n"


def signature(body: bytes, secret: str = "local-secret") -> str:
    return hmac.new(secret.encode(), body, "sha256").hexdigest()


def post(url: str, body: bytes, *headers: str) -> int:
    command = ["curl", url, "-s", "-o", os.devnull, "-w", "%{http_code}", "--data-binary", "@-", *(f"-H{each}" for each in headers)]
    return int(subprocess.check_output(command, input=body))


class NewProject(unittest.TestCase):
    def setUp(self):
        # The project's relay and sweeper have the names of ours, so only the intermediate files are shared.
        self.environment = os.environ | {"CARGO_BUILD_BUILD_DIR": str(TARGET), "CARGO_TARGET_DIR": str(WORKSPACE / "target"),
                                         "BINARIES": str(WORKSPACE / "target" / "debug")}
        self.project = WORKSPACE / "shop"
        create_workspace()
        self.shell(re.sub(r"(?m)^url=.*", "url=../oncebox", samples(GETTING_STARTED, "sh")[0]), WORKSPACE)
        install_runner(self.project)

    def shell(self, script: str, folder: Path | None = None) -> str:
        done = subprocess.run(["bash", "-ec", script], cwd=folder or self.project, env=self.environment, stdout=subprocess.PIPE,
                              stderr=subprocess.STDOUT, text=True)
        self.assertEqual(done.returncode, 0, done.stdout)
        return done.stdout

    def start(self, command: str) -> None:
        """Runs `make dev` until the end of the test."""
        self.running = subprocess.Popen(["bash", "-ec", command], cwd=self.project, env=self.environment, stdout=subprocess.PIPE,
                                        text=True, start_new_session=True)
        stop = lambda: os.killpg(self.running.pid, signal.SIGTERM)
        timer = threading.Timer(SECONDS, stop)
        timer.start()
        for step in (self.running.stdout.close, lambda: self.running.wait(60), stop, timer.cancel):  # the last one runs first
            self.addCleanup(step)

    def operate(self, text: str, command: str) -> dict:
        """Returns what the operator's tool finds in the system whose address is in the text."""
        address = re.search(r"http://[\d.:]+", text)[0]
        variables = {"AWS_ENDPOINT_URL": address, "AWS_REGION": REGION, "AWS_ACCESS_KEY_ID": ACCESS_KEY_ID,
                     "AWS_SECRET_ACCESS_KEY": SECRET_ACCESS_KEY}
        found = subprocess.run([TARGET / "debug" / "oncebox", command, "--json"], env=variables, stdout=subprocess.PIPE)
        return json.loads(found.stdout)

    def read(self, text: str) -> str:
        """Returns the next line of `make dev` with this text."""
        skipped = []
        for line in self.running.stdout:
            if text in line:
                return line
            skipped.append(line)
        self.fail(f"`make dev` ended without {text!r}:\n{''.join(skipped)}")


class Starter(NewProject):
    def test_the_commands_of_getting_started(self):
        _, run, test = samples(GETTING_STARTED, "sh")
        self.assertEqual(test, "cargo test\n")
        self.shell(f"cargo fmt --check && {CARGO_TEST}")

        self.start(run)
        command = self.read("curl") + self.read("idempotency-key") + self.read("order_id")
        self.shell(command)
        self.assertEqual(self.read("emitted") + self.running.stdout.readline(), samples(GETTING_STARTED, "text")[1])
        consumer = self.operate(command, "status")["consumers"][0]
        self.assertEqual((consumer["name"], consumer["dead_letters"]), ("charge-order", 0))

    def test_the_webhook_applies_each_signed_event_once_and_no_other(self):
        add_webhook(self.project)
        commands, curl = samples(WEBHOOK, "sh")
        lint, run = commands.splitlines()
        self.shell(f"cargo fmt && {CARGO_TEST} --no-run")
        self.assertNotIn("template.yaml:", self.shell(lint))
        settings = "AWS_REGION=none AWS_ACCESS_KEY_ID=none AWS_SECRET_ACCESS_KEY=none AWS_EC2_METADATA_DISABLED=true WEBHOOK_SECRET="
        self.assertIn("WEBHOOK_SECRET is not set", self.shell(f'! {settings} "$BINARIES/webhook"'))

        self.start(run)
        url = re.search(r"http://\S+", self.read("webhook"))[0]
        self.shell(f"url={url}\n{curl}")
        self.assertEqual([self.read("charge-order ")], samples(WEBHOOK, "text"))
        self.shell(f"url={url}\n{curl}")

        unsigned = charge("evt-2", "ch-2", 7000)
        of_other_body = signature(charge("evt-2", "ch-2", 70))
        wrong = ("not hex", signature(unsigned)[:2], signature(unsigned, ""), signature(unsigned, "other"), of_other_body)
        for headers in ([], ["x-signature;"], *([f"x-signature: {each}"] for each in wrong)):  # curl sends `name;` without a value
            self.assertEqual(post(url, unsigned, *headers), 401, headers)

        # The next verdict and the balance show that none of those was committed. Lambda encodes a body of this type in base64.
        first, again = charge("evt-3", "ch-3", 5, pending_webhooks=2), charge("evt-3", "ch-3", 5, pending_webhooks=1)
        copies = [
            (first, f"X-SIGNATURE: {signature(first).upper()}", "content-type: application/octet-stream"),
            (again, f"x-signature: {signature(again)}", "content-type: application/json"),
        ]
        with ThreadPoolExecutor() as pool:
            self.assertEqual(list(pool.map(lambda copy: post(url, *copy), copies)), [200, 200])
        self.assertRegex(self.read("charge-order "), "ch-3  applied, then duplicate .* 1250 -> 1255$")

        # Another event for that charge and another type credit nothing, and another charge of its amount is credited.
        for body in (charge("evt-4", "ch-3", 5), charge("evt-5", "ch-5", 9, type="charge.failed"), charge("evt-6", "ch-4", 5)):
            self.assertEqual(post(url, body, f"x-signature: {signature(body)}", "content-type: application/json"), 200)
        self.assertRegex(self.read("charge-order "), "ch-4  applied, then duplicate .* 1255 -> 1260$")
        self.assertEqual(self.operate(url, "doctor")["findings"], [])

    def test_skipping_a_week_fires_the_ticks_of_the_daily_job_that_the_manual_names(self):
        self.assertIn("`make skip BY=7d` therefore fires three ticks, after 1, 3 and 6 days", (ROOT / "docs/how-to/install.md").read_text())
        first = datetime.now(UTC) + timedelta(days=1)
        add_daily_job(self.project, first)
        self.shell(f"{CARGO_TEST} --no-run")
        self.start("make dev")
        self.read("curl")

        # An outdated tick makes the job set its timer.
        outdated = {"id": "j", "due": "2020-01-01T00:00:00Z"}
        event = {"specversion": "1.0", "id": "e-1", "source": "test", "type": "JobTick", "data": outdated}
        (self.project / "tick.json").write_text(json.dumps(event))
        self.shell("make send TO=charge-order FILE=tick.json")
        self.read("applied")

        skipped = self.shell("make skip BY=7d")
        self.assertIn("Timers that fired: 3. Still waiting: 1.", skipped)
        self.assertEqual([round(milliseconds(after) / 86_400_000) for after in re.findall(r"after (.*): JobTick", skipped)], [1, 3, 6])
        for day in range(3):
            self.assertRegex(self.read("next_day"), f"{first + timedelta(day):%F}.* -> .*{first + timedelta(day + 1):%F}")


if __name__ == "__main__":
    unittest.main()
