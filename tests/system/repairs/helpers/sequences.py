"""The part of `make check-repairs` that follows "Book a sequence" of the runbook, for a handler with `Upsert::next`."""

import json
import shlex
import subprocess
from collections import Counter

from auditor.observe import _stream

from system.helpers import manual
from system.helpers.services import replaced, wait_until
from system.repairs.helpers.shop import Shop

HEADING = "Book a sequence"
CENTS = 450
# Each entity has an account with its name, and the orders ENTITY/1 to ENTITY/4.
ENTITIES = ("swapped", "first", "skipped")
REJECTED = "REJECTED: swapped/2 first/1 skipped/2 skipped/3"


class ShopWithSequences(Shop):
    def __init__(self, emulator, name):
        handlers = ("CONSUMER_NAME: charge-order", f"CONSUMER_NAME: charge-order, HANDLERS: charge-in-sequence, {REJECTED}")
        super().__init__(emulator, name, False, ("Binary: charge-order", "Binary: movable-handlers"), handlers)
        self.events, self.figures = {}, Counter()

    def effects(self):
        """Leaves out the writes that keep the balance, and only advance an account."""
        balances, orders = {}, []
        for record in _stream(self.aws, self.names.tables["accounts"]):
            image = record["dynamodb"]["NewImage"]
            if balances.get(image["account_id"]["S"]) != image["balance_cents"]:
                orders.append(image["last_order"]["S"])
            balances[image["account_id"]["S"]] = image["balance_cents"]
        return orders

    def wait_for_quarantine(self, messages):
        """The queue does not become empty, because later events wait in it."""
        wait_until(lambda: len(self.quarantined()) == messages, f"{messages} messages are in quarantine")

    def have_incidents(self):
        for entity in ENTITIES * 4:
            event, order = self.emit(entity, entity, CENTS)
            self.events[order] = event
        self.wait_for_quarantine(4)
        self.quarantine_retried("swapped/3")

        self.book_in_the_wrong_order()
        self.follow_runbook("first/1")
        self.wanted.remove("skipped/2")
        self.follow_runbook("skipped/2", later=["skipped/3"])
        self.expect_in_quarantine(0)

    def quarantine_retried(self, order):
        """Follows the advice for an event that is retried. The new handler accepts every other order."""
        refused = self.oncebox("quarantine", "discard", self.events[order], "--final", "--yes")
        assert refused.returncode == 2 and "#discard-an-event-that-is-still-retried" in refused.stderr, refused.stderr
        assert "HandlerError::permanent" in manual.section("Discard an event that is still retried")
        self.deploy(replaced(self.template, (REJECTED, f"REJECTED: {order}")))
        self.wait_for_quarantine(5)

    def book_in_the_wrong_order(self):
        self.discard("swapped/3")
        self.expect_no_update(self.describe("swapped/3"))
        self.redrive(["swapped/2"])
        self.book(self.describe("swapped/3"))

    def follow_runbook(self, order, later=()):
        orders, described = self.numbered[order.partition("/")[0]], []
        steps = {
            "earlier events": lambda: self.wait_for_effects(orders[: orders.index(order)]),
            "Save the body": lambda: self.discard(order),
            "Describe the item": lambda: described.append(self.describe(order)),
            "Run this update": lambda: self.book(*described),
            "Redrive the later events": lambda: self.redrive(later),
        }
        manual.follow(HEADING, steps)

    def wait_for_effects(self, orders):
        wait_until(lambda: set(orders) <= set(self.effects()), f"{orders} are applied")

    def redrive(self, orders):
        for order in orders:
            assert self.oncebox("quarantine", "redrive", self.events[order], "--yes").returncode == 0
        self.wait_for_effects(orders)

    def discard(self, order):
        commands = replaced(manual.sample("Discard a message", "sh"), ("EVENT_ID", self.events[order]), ("billing", "charge-order"))
        show, discard = (shlex.split(line.partition(">>")[0])[1:] for line in commands.splitlines())
        [saved] = json.loads(self.oncebox(*show).stdout)["messages"]
        sequence = int(json.loads(saved["body"])["sequence"])
        done = self.oncebox(*discard, "--yes")
        assert done.returncode == 0 and f"sequence {sequence}," in done.stderr and "#book-a-sequence" in done.stderr, done.stderr

    def describe(self, order):
        """Returns the runbook's variables with the values of an order."""
        entity, sequence = order.split("/")
        changes = ("a-1", entity), ("o-3", order), ("=3", f"={sequence}"), ("=accounts", f"={self.names.tables['accounts']}")
        return replaced(manual.samples(HEADING, "sh")[0], *changes) + ("" if order in self.wanted else "booking= names= values=\n")

    def update(self, variables):
        """Pastes the update into a shell, and returns whether its condition held. boto3 sends it, so the check needs no AWS CLI."""
        script = "aws() { printf '%s\\0' \"$@\"; }\n" + variables + manual.samples(HEADING, "sh")[1]
        service, operation, *options = subprocess.check_output(["sh", "-euc", script], text=True).split("\0")[:-1]
        request = {
            name.title().replace("-", ""): json.loads(value) if value.startswith("{") else value
            for name, value in zip(options[::2], options[1::2], strict=True)
        }
        try:
            getattr(self.aws[service], operation.replace("-", "_"))(**request)
        except self.aws[service].exceptions.ConditionalCheckFailedException:
            return False
        return True

    def expect_no_update(self, variables):
        self.wait_for_effects(["swapped/1", "skipped/1"])
        before = self.rows("accounts")
        assert not self.update(variables) and self.rows("accounts") == before, "the update has passed an earlier event"
        print("In the wrong order, the update has failed and changed nothing.", flush=True)

    def book(self, variables):
        assert self.update(variables), "the update has failed"
        assert not self.update(variables), "a repeated update has booked again"
        self.figures.update(sequences_booked=1)

    def repair_and_count(self):
        """Sends a copy of every event, which must change nothing."""
        before = self.effects()
        self.wait_for_usual_delay()
        self.figures.update(false_alarms=int(self.oncebox("reconcile").returncode != 0))
        self.figures.update(lost=len(self.wanted - set(before)), out_of_order=self.out_of_order(before))
        self.deploy(replaced(self.template, (REJECTED, "REJECTED: none")))
        self.figures += self.run_replays([("replay", "--consumer", "charge-order", "--stack", self.name)])
        self.settle()

        assert sum(row["balance_cents"] for row in self.rows("accounts")) == -CENTS * len(self.effects())
        return self.figures + self.count(before)
