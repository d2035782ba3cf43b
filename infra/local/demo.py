#!/usr/bin/env python3
"""`make demo`: sends orders through the whole system, injects faults, then audits the result. The last line is one JSON object.

Variables: ORDERS=200, KEEP=1 (leave the system running, with CLI and page), SABOTAGE=no-inbox|ack-first (break billing, to see the audit fail),
STACK=cdk|terraform (instead of infra/template.yaml), STACK=localstack (that template on LocalStack, without Docker),
ACCOUNT=1 (use your AWS account, delete everything at the end, and write oncebox-report.md or REPORT=FILE),
OUTAGE=120 (seconds without the payment provider, 5 by default), PICTURE=FILE (take a picture of the page).
Exit status: 0 all is well; 1 the audit or a probe found something; 2 the demo could not run; 3 the system stopped making progress, or lacks a permission.
"""

import argparse
import itertools
import json
import os
import shlex
import signal
import subprocess
import sys
import time
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor, wait
from pathlib import Path

import bootstrap

if __name__ == "__main__":
    bootstrap.enter()

from rich.console import Console  # noqa: E402 - the environment is entered above

import account  # noqa: E402
import demo_build  # noqa: E402
import faults  # noqa: E402
import folding  # noqa: E402
import orders  # noqa: E402
import report  # noqa: E402
import timeouts  # noqa: E402
from account_check.report import Report  # noqa: E402
from auditor.audit import audit  # noqa: E402
from auditor.observe import AuditQueue, observe, unpublished  # noqa: E402
from botocore.exceptions import BotoCoreError, ClientError  # noqa: E402
from oncebox_dev.clients import depth  # noqa: E402
from oncebox_dev.permissions import Decisions  # noqa: E402
from progress import PATIENCE_SECONDS, Progress  # noqa: E402
from stack import HTTP_TIMEOUT  # noqa: E402
from up import BINARIES, running, stop_kept  # noqa: E402

ROOT = "iam:arn:aws:iam::000000000000:root"  # who signs the requests of KEPT
TEMPLATES = {"sam": "infra/template.yaml", "cdk": "infra/cdk/cdk.out/oncebox.template.json", "terraform": "infra/terraform/examples/complete",
             "localstack": "infra/template.yaml"}
# LocalStack needs more processor time. On a busy machine, most invocations would miss the demo's usual timeouts.
LOCALSTACK_TIMEOUT, LOCALSTACK_QUIET_SECONDS = 15, 10
CLIENTS = 2  # that place orders at the same time
SLOW_ORDER_SECONDS, LONGEST_PAUSE_SECONDS = 0.5, 10
LOOK_SECONDS = 0.5  # between two looks at the queues
# Without FIFO, the emulator forgets the stream records that the relay reports as failed, so the sweeper has to publish them soon.
SWEEP_AFTER = "20"
KEPT = """
Everything is still running. Look at it and repair it on the page:

  {page}

Or in the terminal, under the operator's role:

  export AWS_ENDPOINT_URL={endpoint} AWS_REGION={region} AWS_DEFAULT_REGION={region} ONCEBOX_SYSTEM=oncebox
  export AWS_ACCESS_KEY_ID={operator_access_key_id} AWS_SECRET_ACCESS_KEY={secret_access_key}
  export PATH={binaries}:"$PATH"
  oncebox status
  oncebox quarantine list
  oncebox replay --dry-run

The log of the emulator is {log}. End everything with `make demo-stop`.
"""
KEPT_API = """\
Place an order, then see what happens to it with `oncebox trace ORDER_ID`:

  curl -s --aws-sigv4 aws:amz:{region}:execute-api --user {access_key_id}:{secret_access_key} \\
    '{endpoint}/_aws/execute-api/{api}/$default/orders' -H 'content-type: application/json' -H 'idempotency-key: first' \\
    -d '{{"account_id":"account-of-root","sku":"sku-01","quantity":1,"price_cents":225}}'
"""


def main(binaries: Path | None) -> int:
    if os.environ.get("ACCOUNT") != "1":
        return demonstrate(binaries, None)
    with account.reported() as account_report:
        return demonstrate(binaries, account_report) or int(account_report.has_failures)


def demonstrate(binaries: Path | None, account_report: Report | None) -> int:
    """Runs in an account if it gets a report, and otherwise on an emulator."""
    planned = orders.plan(int(os.environ.get("ORDERS") or 200))
    sabotage, keep = os.environ.get("SABOTAGE") or "", os.environ.get("KEEP") == "1"
    if sabotage not in ("", *faults.SABOTAGE):
        raise RuntimeError(f"SABOTAGE={sabotage}: choose one of {', '.join(faults.SABOTAGE)}")
    stack = os.environ.get("STACK") or "sam"
    if stack not in TEMPLATES:
        raise RuntimeError(f"STACK={stack}: choose one of {', '.join(TEMPLATES)}")
    outage = faults.outage_seconds(os.environ.get("OUTAGE", ""))
    variables = faults.variables(sabotage) + timeouts.VARIABLES + [("billing", "KEEP_TOTALS", "true")]
    if account_report:
        if keep or stack != "sam":
            raise RuntimeError("KEEP=1 and STACK need the emulator; leave out ACCOUNT=1")
        place = account.running(binaries, {"SweepAfterSeconds": SWEEP_AFTER}, variables, account_report)
    else:
        if stack == "cdk":
            subprocess.run(["make", TEMPLATES[stack]], cwd=bootstrap.ROOT, stdout=sys.stderr, check=True)
        if not binaries:
            demo_build.build(demo_build.options_of_demo())
        files = ("--template", str(bootstrap.ROOT / TEMPLATES[stack]), "--binaries", str(binaries or BINARIES))
        settings = [f"--env={function}:{name}={value}" for function, name, value in variables]
        # Each failure doubles the delay of a message, so the whole run would wait for the one that met the most faults.
        settings += [f"--longest-retry-delay={max(2, outage // 4)}"]
        if stack == "localstack":
            names = (f"{kind}{what}TimeoutSeconds" for kind in ("", "Http") for what in ("Function", "Visibility"))
            settings += ["--localstack", *(f"--parameter={name}={LOCALSTACK_TIMEOUT}" for name in names)]
        if keep and stack != "cdk":
            settings += ["--parameter", "OutboxKeepDays=7"]  # for `oncebox replay`
        settings += ["--page"] if demo_build.has_page() else []
        place = running("--providers", "--parameter", f"SweepAfterSeconds={SWEEP_AFTER}", *settings, *files, keep=keep)
    with place as system:
        if stack == "localstack":
            system.quiet_seconds = LOCALSTACK_QUIET_SECONDS  # its SNS delivers after it has answered
        if hasattr(system, "page"):
            print(f"Watch the run in a browser: {system.page}", flush=True)
        if picture := os.environ.get("PICTURE"):
            # The plot begins when the page is opened, and the picture is taken when the input ends.
            camera = ["node", str(bootstrap.ROOT / "infra/cli/browser/picture.js"), system.page, picture]
            camera = subprocess.Popen(camera, stdin=subprocess.PIPE)
        run = Run(system, planned, sabotage, outage)
        status, keys = run.audited(account_report)
        if picture:
            camera.communicate(timeout=60)
        if sabotage:
            print(f"SABOTAGE={sabotage} was on: the audit is meant to fail.")
        if keep:
            orders.create_account(system, "account-of-root", ROOT)
            for queue in system.queues.values():  # as in the templates, so that `oncebox doctor` finds nothing
                visibility = {"VisibilityTimeout": str(6 * (LOCALSTACK_TIMEOUT if stack == "localstack" else HTTP_TIMEOUT))}
                system.aws["sqs"].set_queue_attributes(QueueUrl=queue, Attributes=visibility)
            print(KEPT.format(**vars(system), binaries=shlex.quote(str((binaries or BINARIES).resolve()))))
            if stack != "localstack":  # which has no HTTP API
                print(KEPT_API.format_map(vars(system)))
        elif not account_report:
            print("`KEEP=1 make demo` also builds the CLI, and leaves the system running with its web page.")
    print(json.dumps(keys | {"stack": stack}), flush=True)
    return status


class Run:
    """One run of the orders through the system."""

    def __init__(self, system, planned: list[dict], sabotage: str, outage_seconds: int):
        self.system, self.planned = system, planned
        self.copies = sabotage != "ack-first"  # whether events are published and delivered more than once
        self.outage, self.has_outage = faults.Outage(system, outage_seconds), outage_seconds > 0 and not sabotage
        self.audit_queue = AuditQueue(system, "orders")
        # In an account, AWS checks the permissions and does not count them.
        self.decisions = Decisions(Path(system.permission_log)) if hasattr(system, "permission_log") else None
        self.placed: list[Future] = []
        self.events_before_outage: int | None = None
        self.folded: int | None = None
        self.published, self.late, self.sent_again = itertools.count(), [], 0

    def audited(self, account_report: Report | None = None) -> tuple[int, dict[str, int]]:
        """Returns the exit status and the figures."""
        began = time.monotonic()
        orders.seed(self.system, self.planned)
        faults.tell_providers(self.system, orders.DECLINED_FROM_CENTS)
        malformed = faults.send_malformed(self.system)
        left = self.place_orders()
        self.audit_queue.read()
        done = [each for each in self.placed if not each.cancelled()]
        accepted = [each.result() for each in done if not each.exception()]
        seen = observe(self.system, accepted, self.audit_queue.events)
        findings = audit(seen, malformed, orders.DECLINED_FROM_CENTS, timeouts.SECONDS, has_totals=True)

        injected = {"malformed messages": malformed} | faults.by_providers(seen.captures, seen.mails)
        complaints = [f"order not accepted: {each.exception()}" for each in done if each.exception()]
        if self.has_outage:
            injected |= {"seconds without the payment provider": self.outage.seconds}
        kills = faults.kills(self.system) if self.copies else {}
        if self.copies:
            injected |= {"duplicate deliveries": self.sent_again, "functions killed after a publish, a call or a commit": sum(kills.values())}
            needed = ("duplicates_absorbed", "duplicate_publishes")
            complaints += [f"{key} is 0" for key in needed if findings.keys[key] == 0]
        complaints += seen.mistakes
        complaints += [f"this fault never happened: {fault}" for fault, times in (injected | kills).items() if times == 0]
        if self.decisions:
            self.decisions.read()
            findings.keys.update(permission_checks=self.decisions.checks, permissions_denied=len(self.decisions.denials))
            complaints = [*dict.fromkeys(self.decisions.denials), *complaints]
        if self.folded is not None:
            findings.keys["folded"] = self.folded
            complaints += [] if self.folded else ["no two reservations of one article shared a transaction"]
        if left:
            complaints.insert(0, left)
        if account_report:
            account_report.audited(seen, findings, injected, complaints)
        report.show(seen, findings, injected, complaints)
        print(f"{len(accepted)} orders in {time.monotonic() - began:.0f} s, the wait for the last retry included.")
        return 3 if left else 0 if findings.clean and not complaints else 1, findings.keys

    def place_orders(self) -> str:
        """Places the orders and waits for their effects. Returns what is left if the system is stuck."""
        pool = ThreadPoolExecutor(CLIENTS)
        try:
            with Console(stderr=True).status("") as status:
                place = lambda planned: [pool.submit(self.place, order) for order in planned]
                # Half of the orders arrive during the outage, after the other faults.
                first = max(orders.SAME_SKU, len(self.planned) // 2) if self.has_outage else len(self.planned)
                if self.decisions:  # only the emulator tells which requests it got
                    with folding.paused_inventory(self.system):
                        self.placed = place(self.planned[: orders.SAME_SKU])
                        wait(self.placed)
                    self.folded = folding.count(self.system)
                self.placed += place(self.planned[len(self.placed) : first])
                left = self.wait_until_quiet(status)
                if self.has_outage and not left:
                    self.outage.begin()
                    self.events_before_outage = len(self.audit_queue.events)
                    self.placed += place(self.planned[first:])
                    left = self.wait_until_quiet(status)
                self.sent_again += sum(faults.send_again(self.system, event) for event in self.late)
                return left or self.wait_until_quiet(status)
        finally:
            pool.shutdown(cancel_futures=True)

    def place(self, order: dict) -> str:
        """Pauses after a slow order. Each causes many more requests, and on an overloaded emulator every function times out."""
        began = time.monotonic()
        order_id = orders.place(self.system, order)
        late = max(0, time.monotonic() - began - SLOW_ORDER_SECONDS)
        time.sleep(min(4 * late, LONGEST_PAUSE_SECONDS))
        return order_id

    def wait_until_quiet(self, status) -> str:
        """Waits until all orders are placed and nothing moves any more. Returns what is left if the system is stuck."""
        progress, quiet = Progress(), 0
        # In a row, because a message may move between two queues while they are read.
        while quiet * LOOK_SECONDS < self.system.quiet_seconds:
            self.deliver_again(self.audit_queue.read())
            counts = {f"messages for {name}": depth(self.system.aws, url) for name, url in self.system.queues.items()}
            counts["outbox rows"] = len(unpublished(self.system))
            counts["events to audit"] = depth(self.system.aws, self.audit_queue.url)
            counts["orders to place"] = sum(not each.done() for each in self.placed)
            counts["timers to fire"] = self.fire_timers()
            counts["seconds without the payment provider"] = self.outage.seconds_left(hold=counts["timers to fire"] > 0)
            left = ", ".join(f"{count} {what}" for what, count in counts.items() if count)
            status.update(f"{len(self.audit_queue.events)} events published; {left or 'nothing'} left")
            if left and progress.is_stuck(left):
                return f"no progress for {PATIENCE_SECONDS // 60} minutes: {left}"
            if self.decisions and self.decisions.read():
                return f"stopped for a missing permission, with {left or 'nothing'} left"
            quiet = 0 if left else quiet + 1
            time.sleep(LOOK_SECONDS)
        return ""

    def fire_timers(self) -> int:
        """Lets payments become overdue during the outage. Returns how many timers have yet to fire."""
        if (start := self.events_before_outage) is None:
            return 0
        if awaited := timeouts.awaited(self.audit_queue.events[:start], self.audit_queue.events[start:]):
            timeouts.fire(self.system)
        return awaited

    def deliver_again(self, events: list) -> None:
        """One event in eight at once, and one in eight at the end, when its effects were committed long ago."""
        for event in events if self.copies else ():
            number = next(self.published) % 8
            if number == 3:
                self.sent_again += faults.send_again(self.system, event)
            elif number == 7:
                self.late.append(event)


def exit_status(run: Callable[[], int | None]) -> int | None:
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))  # so that the system is stopped
    try:
        return run()
    except (RuntimeError, OSError, ValueError, subprocess.CalledProcessError, BotoCoreError, ClientError) as failure:
        print(f"the demo could not run: {failure}", file=sys.stderr)
        return 2
    except KeyboardInterrupt:
        return 130


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--binaries", type=Path, help="folder with built functions, instead of building them")
    parser.add_argument("--stop", action="store_true", help="end what KEEP=1 has left running")
    options = parser.parse_args()
    sys.exit(exit_status(stop_kept if options.stop else lambda: main(options.binaries)))
