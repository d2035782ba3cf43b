"""The shop and its subscriber, with what their deployers and operators do in several recipes."""

import json
import re
import shlex
import time
import zipfile
from collections import Counter
from dataclasses import dataclass

from bootstrap import TARGET
from oncebox_dev.binaries import Binaries
from oncebox_dev.clients import depth

from system.changes.helpers.traffic import PLACED, REFUNDED, Traffic
from system.helpers import manual
from system.helpers.services import (
    MOST_ROUNDS,
    STARTER,
    USUAL_DELAY_SECONDS,
    Service,
    first_losses,
    of_consumer,
    printed_replays,
    replaced,
    wait_until,
)
from tests.starter_test import samples

BOTH = f"EventTypes: {PLACED}, {REFUNDED}"
ORDERS, REFUNDS, NO_EVENTS = (f"EventTypes: {each}" for each in (PLACED, REFUNDED, "NeverSent"))
IMPORT = "Topic: { Fn::ImportValue: !Sub '${ShopStack}-topic' }"
SETTING = "REPLAY_WINDOW_DAYS: '7'\n"


class Scripts(Binaries):
    def zip(self, name):
        """A package only starts the built binary, so that an update of a stack uploads little."""
        binary = self.folder / (name if name.startswith("outbox-") else "examples/changing")
        assert binary.exists(), f"{binary} is not built; leave out NO_BUILD"
        with zipfile.ZipFile(self.cache / f"{name}.zip", "w") as archive:
            archive.writestr(zipfile.ZipInfo("bootstrap"), f"#!/bin/sh\nexec {shlex.quote(str(binary))}\n")
        return self.cache / f"{name}.zip"


class Stack(Service):
    """A subclass has `template()`, and the `shop` whose events it gets."""

    def __init__(self, emulator, name):
        self.binaries = Scripts(TARGET / "debug", emulator.folder)
        self.figures = Counter()
        self.retried = []
        self.optional, self.unwanted = (lambda _: False), (lambda _: False)  # every other event must be applied
        super().__init__(emulator, name, self.template())

    def update(self, **changes):
        vars(self).update(changes)
        with self.shop.traffic.dense():
            self.deploy(self.template())

    def has_logged(self, *words):
        logs = self.aws["logs"].get_paginator("filter_log_events")
        groups = (f"/aws/lambda/{self.names.functions[name]}" for name in self.consumers)
        lines = (line for group in groups for line in logs.paginate(logGroupName=group, filterPattern=f'"{words[0]}"').search("events"))
        return any(all(word in line["message"] for word in words) for line in lines)

    def fix_errors(self):
        for event in self.retried:
            key = {"account_id": {"S": event.order}}
            zero = {"UpdateExpression": "ADD times :zero", "ExpressionAttributeValues": {":zero": {"N": "0"}}}
            self.aws["dynamodb"].update_item(TableName=self.names.tables["accounts"], Key=key, **zero)

    def settle(self):
        """An event whose handler is gone stays in its queue."""

        def is_settled():
            messages = sum(depth(self.aws, url) for url in self.names.queues.values())
            return not messages or messages <= sum(self.has_logged(event.id, "has no handler") for event in self.retried)

        self.shop.wait_until_published()
        wait_until(is_settled, f"the queues of {self.name} are empty")

    def reconcile(self, waits=True):
        """Runs the printed replays. The operator fixes an error only when `reconcile` has reported something."""
        time.sleep(USUAL_DELAY_SECONDS * waits)
        for _ in range(MOST_ROUNDS):
            status, answer = self.ask("reconcile")
            if status == 0:
                return
            self.figures.update(self.run_replays(first_losses(answer) + printed_replays("\n".join(answer["next"]))))
            self.fix_errors()
            self.settle()
        self.figures.update(unreconciled=1)

    def replay(self, *arguments):
        self.figures.update(self.run_replays([(*arguments, "--stack", self.name)]))

    def wait_until_empty(self, consumer, columns=None):
        """The operator sees only these columns, and fixes an error only if they show it."""

        def is_empty():
            _, status = self.ask("status")
            quarantine = {"quarantine": sum(status["quarantine"].get(consumer, {}).values())}
            rows = [row | quarantine for row in status["consumers"] if row["name"] == consumer]
            assert rows, status
            shown = {column for column in columns or manual.columns_of_an_empty_consumer() for row in rows if row[column]}
            if "in_progress" in shown:
                self.fix_errors()
            time.sleep(3 if shown else 0)
            return not shown

        self.shop.wait_until_published()
        wait_until(is_empty, f"{consumer} is empty")

    def bookings(self):
        return Counter({row["account_id"]: row["times"] for row in self.rows("accounts")})

    def count(self):
        """Counts the losses, then sends every kept event again, and counts what was applied too often."""
        events, booked = self.shop.traffic.events, self.bookings()
        lost = [each.order for each in events if not (booked[each.order] or self.optional(each) or self.unwanted(each))]
        for consumer in () if lost else self.consumers:
            self.replay("replay", "--consumer", consumer, "--outbox", self.shop.names.tables["outbox"])
        self.settle()

        booked = self.bookings()
        wrong = {
            "lost": lost,
            "double_applied": [order for order, times in booked.items() if times > 1],
            "unwanted": [each.order for each in events if booked[each.order] and self.unwanted(each)],
            "quarantined": [row["pk"] for row in self.quarantined()],
        }
        print(f"{self.name}: {json.dumps(wrong)}")
        return self.figures + Counter({name: len(orders) for name, orders in wrong.items()}, applied=booked.total())


@dataclass(frozen=True)
class Consumer:
    handlers: str  # of tests/support/examples/changing.rs
    subscription: str  # parameters of consumer.yaml
    suffix: str = ""  # of its application's logical id


class Shop(Stack):
    """The starter with other consumers, which all book into one table."""

    def __init__(self, emulator, consumers, is_fifo):
        self.shop, self.consumers, self.is_fifo, self.moment = self, consumers, is_fifo, manual.EXAMPLE_TIME
        super().__init__(emulator, "shop")
        self.traffic, self.stacks = Traffic(self), [self]

    def template(self):
        starter = (STARTER / "template.yaml").read_text()
        model = re.search(r"(?s)  ChargeOrderFunction:\n.*?\n\n", starter)[0]
        resources = (
            replaced(
                model,
                ("CONSUMER_NAME:", f"HANDLERS: {each.handlers}, CONSUMER_NAME:"),
                of_consumer(each.subscription.replace("\n", "\n        ")),
                ("ChargeOrder:", f"ChargeOrder{each.suffix}:"),
                ("ChargeOrder", name.title()),
                ("charge-order", name),
            )
            for name, each in self.consumers.items()
        )
        return replaced(
            re.sub(r"  ChargeOrderFunction: \{.*\n", "", starter),
            (model, "".join(resources)),
            ("[ChargeOrder]", json.dumps([name.title() + each.suffix for name, each in self.consumers.items()])),
            ("Fifo: 'false'", f"Fifo: '{json.dumps(self.is_fifo)}'"),
            (SETTING, f"{SETTING}        REFUNDS_MOVE_AT: '{self.moment}'\n"),
        )

    def change(self, **consumers):
        """Deploys the shop with these consumers changed. `None` removes one."""
        self.update(consumers={name: each for name, each in (self.consumers | consumers).items() if each})

    def topic(self):
        return self.names.topics["events"] + ".fifo" * self.is_fifo

    def send_retried_refund(self):
        """Returns when the refund has failed in every stack. It keeps failing there until `fix_errors`."""
        event = self.traffic.send(REFUNDED, "retried")
        for stack in self.stacks:
            stack.retried.append(event)
        wait_until(lambda: all(stack.has_logged(event.id, "transient") for stack in self.stacks), f"{event.order} is retried")

    def lose_refund(self, consumer):
        self.traffic.stop()
        with self.losing(consumer, self):
            event = self.traffic.send(REFUNDED, "purged")
        assert not self.bookings()[event.order]
        self.traffic.start()


class Ledger(Stack):
    """The subscriber of examples/ledger/README.md."""

    consumers = ("book-order",)

    def __init__(self, shop):
        self.shop, self.subscription, self.resources = shop, IMPORT, ""
        super().__init__(shop.emulator, "ledger")
        self.allow_outbox_of(shop)
        shop.stacks.append(self)

    def template(self):
        [page] = (each for each in samples("../examples/ledger/README.md", "yaml") if "BookOrderFunction:" in each)
        return replaced(
            page,
            (IMPORT, self.subscription),
            (ORDERS, BOTH),
            (SETTING, f"{SETTING}          HANDLERS: charge refund\n          REFUNDS_MOVE_AT: '{self.shop.moment}'\n"),
            ("\nResources:\n", f"\nResources:\n{self.resources}"),
        )
