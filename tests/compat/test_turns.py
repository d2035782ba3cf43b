"""The binaries of the oldest and the newest release take turns with today's on the emulator, in a stack from the oldest template.
A release without timers also runs in today's stack."""

import sys
import time
import unittest
from pathlib import Path

from build import OUT, ROOT, binaries_of, binaries_of_today, sources
from releases import BEFORE_TIMERS, NEWEST, OLDEST, in_between

sys.path += [str(ROOT / "infra" / "local"), str(ROOT / "infra" / "dev")]
import faults  # noqa: E402
import orders  # noqa: E402
import timeouts  # noqa: E402
from auditor.audit import audit  # noqa: E402
from auditor.observe import AuditQueue, observe, read_log, scan, unpublished  # noqa: E402
from oncebox_dev.binaries import Binaries  # noqa: E402
from oncebox_dev.clients import depth, invoke  # noqa: E402
from oncebox_dev.permissions import Decisions  # noqa: E402
from up import running  # noqa: E402

ORDERS_PER_TURN = 5


class Turns(unittest.TestCase):
    def test_nothing_is_lost_or_applied_twice_forward_and_back(self):
        oldest, newest, today = binaries_of(OLDEST), binaries_of(NEWEST), binaries_of_today()
        template = sources(OLDEST) / "infra" / "template.yaml"
        started = running("--providers", f"--binaries={oldest}", f"--template={template}", "--parameter=SweepAfterSeconds=5")
        self.system = system = self.enterContext(started)
        self.permissions = Decisions(Path(system.permission_log))
        # An upgrade from each release, and a rollback to each.
        deployments = [today, newest, today, oldest]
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

    @in_between
    def test_a_release_without_timers_runs_beside_waiting_ones(self):
        old, today = binaries_of(BEFORE_TIMERS), binaries_of_today()
        settings = ["--env=inventory:PAYMENT_TIMEOUT_SECONDS=86400", f"--env={timeouts.FIRING}:TIMERS_LOOK_AHEAD_SECONDS=0"]
        started = running("--providers", f"--binaries={today}", "--parameter=SweepAfterSeconds=5", "--longest-retry-delay=6", *settings)
        self.system = system = self.enterContext(started)
        self.permissions = Decisions(Path(system.permission_log))
        planned = orders.plan(orders.FEWEST)[:5]
        orders.seed(system, planned)
        published = AuditQueue(system, "orders")
        replaced = system.functions.keys() - {timeouts.FIRING}

        def waiting():
            return sorted(scan(system.aws, system.tables["timers"]), key=lambda row: row["pk"])

        def overdue():
            published.read()
            return {event.event_id for event in published.events if event.event_type == "PaymentOverdue"}

        self.enable(["payment"], False)
        accepted = [orders.place(system, order) for order in planned[:3]]
        self.wait_until_empty({"inventory": system.queues["inventory"]})
        timers = waiting()
        self.assertEqual(len(timers), 3)

        # The old code neither sets nor cancels a timer, and its relay and sweeper do not see those that wait.
        self.deploy(old, replaced)
        self.enable(["payment"], True)
        accepted += [orders.place(system, order) for order in planned[3:]]
        invoke(system.aws, system.functions["outbox-sweeper"], {})
        timeouts.fire(system)
        self.wait_until_empty(system.queues)
        self.assertEqual((waiting(), overdue()), (timers, set()))

        # Two become due. The old relay publishes their events, and the old consumers keep them until they have a handler.
        for row in timers[:2]:
            key = {name: {"S": row[name]} for name in ("pk", "sk")}
            system.aws["dynamodb"].update_item(TableName=system.tables["timers"], Key=key, UpdateExpression="SET due_at = created_at")
        timeouts.fire(system)
        self.wait_until_empty({})
        self.assertEqual((waiting(), overdue()), (timers[2:], {row["event_id"] for row in timers[:2]}))
        self.wait_for_log("inventory", "PaymentOverdue")
        self.deploy(today, replaced)
        self.wait_until_empty(system.queues)

        published.read()
        seen = observe(system, accepted, published.events)
        findings = audit(seen)
        self.assertEqual((findings.lost, findings.doubled, findings.unexplained), ([], [], []))
        self.assertEqual((sum(stock.get("overdue", 0) for stock in seen.stock.values()), waiting()), (2, timers[2:]))

    def wait_for_log(self, function, text):
        for _ in range(1000):
            if any(text in line for line in read_log(self.system.aws, self.system.functions[function])):
                return
            time.sleep(0.3)
        self.fail(f"{function} has not logged {text}; see {self.system.log}")

    def deploy(self, binaries, names=None):
        client, packages = self.system.aws["lambda"], Binaries(binaries, OUT / "packages" / binaries.name)
        for name in names or self.system.functions:
            function = self.system.functions[name]
            before = client.get_function_configuration(FunctionName=function)["CodeSha256"]
            after = client.update_function_code(FunctionName=function, ZipFile=packages.zip(name).read_bytes())["CodeSha256"]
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
