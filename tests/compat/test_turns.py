"""The binaries of the newest release take turns with today's on the emulator.

The run begins with the stack and the binaries of the oldest release. With QUICK=1 it begins with the newest, and builds only that.
"""

import os
import sys
import time
import unittest
from pathlib import Path

from build import OUT, ROOT, binaries_of, binaries_of_today, sources
from releases import NEWEST, OLDEST

sys.path += [str(ROOT / "infra" / "local"), str(ROOT / "infra" / "dev")]
import faults  # noqa: E402
import orders  # noqa: E402
import timeouts  # noqa: E402
from auditor.audit import audit  # noqa: E402
from auditor.observe import AuditQueue, observe, unpublished  # noqa: E402
from oncebox_dev.binaries import Binaries  # noqa: E402
from oncebox_dev.clients import depth, invoke  # noqa: E402
from oncebox_dev.permissions import Decisions  # noqa: E402
from up import running  # noqa: E402

ORDERS_PER_TURN = 5
START = NEWEST if os.environ.get("QUICK") == "1" else OLDEST


class Turns(unittest.TestCase):
    def test_nothing_is_lost_or_applied_twice_forward_and_back(self):
        first, newest, today = binaries_of(START), binaries_of(NEWEST), binaries_of_today()
        template = sources(START) / "infra" / "template.yaml"
        started = running("--providers", f"--binaries={first}", f"--template={template}", "--parameter=SweepAfterSeconds=5")
        self.system = system = self.enterContext(started)
        self.permissions = Decisions(Path(system.permission_log))
        # An upgrade, a rollback, and the upgrade again.
        deployments = [today, newest, today]
        planned = orders.plan(ORDERS_PER_TURN * len(deployments))
        orders.seed(system, planned)
        published, accepted, copies = AuditQueue(system, "orders"), [], 0

        def place(count):
            accepted.extend(orders.place(system, order) for order in planned[len(accepted) :][:count])

        for binaries in deployments:
            place(ORDERS_PER_TURN - 2)
            self.wait_until_empty(system.queues)
            # The next version finds one order in the queues, one in the outbox, and a copy of every event so far.
            self.enable(system.queues, False)
            place(1)
            self.wait_until_empty({})
            self.enable(["outbox-relay"], False)
            place(1)
            published.read()
            copies += sum(faults.send_again(system, event) for event in published.events)
            self.deploy(binaries)
            self.enable(system.functions, True)
            self.assertEqual([orders.place(system, order) for order in planned[: len(accepted)]], accepted)
        self.wait_until_empty(system.queues)

        published.read()
        findings = audit(observe(system, accepted, published.events))
        effects = sum(tally.found for tally in findings.tallies.values())
        print(f"\n{len(deployments)} deployments, {len(accepted)} orders, {effects} effects, {copies} copies: ", end="")
        print(f"{len(findings.lost)} lost, {len(findings.doubled)} applied twice")
        self.assertEqual((findings.lost, findings.doubled, findings.unexplained), ([], [], []))
        self.assertGreater(findings.keys["duplicates_absorbed"], 0)

    def deploy(self, binaries):
        client, packages = self.system.aws["lambda"], Binaries(binaries, OUT / "packages" / binaries.name)
        for name in self.system.functions:
            function = self.system.functions[name]
            before = client.get_function_configuration(FunctionName=function)["CodeSha256"]
            package = packages.zip("outbox-sweeper" if name == timeouts.FIRING else name)
            after = client.update_function_code(FunctionName=function, ZipFile=package.read_bytes())["CodeSha256"]
            self.assertNotEqual(before, after)

    def enable(self, names, enabled):
        client = self.system.aws["lambda"]
        for name in names:
            for mapping in client.list_event_source_mappings(FunctionName=self.system.functions[name])["EventSourceMappings"]:
                client.update_event_source_mapping(UUID=mapping["UUID"], Enabled=enabled)

    def wait_until_empty(self, queues):
        """Waits for the outbox and these queues. It looks several times, because a message can move while they are read."""
        empty = 0
        for _ in range(1000):
            # Without this permission, a consumer reads the rows of redelivered messages one by one.
            self.assertEqual([each for each in self.permissions.read() if "dynamodb:BatchGetItem" not in each], [])
            if rows := unpublished(self.system):
                invoke(self.system.aws, self.system.functions["outbox-sweeper"], {})
            waiting = [name for name, url in queues.items() if depth(self.system.aws, url)]
            empty = 0 if rows or waiting else empty + 1
            if empty == 3:
                return
            time.sleep(0.3)
        self.fail(f"{len(rows)} outbox rows and the messages of {waiting} are not processed; see {self.system.log}")
