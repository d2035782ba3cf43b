"""The service of `make check-repairs`, which knows the effects that it should have."""

import json
import os
import runpy
from itertools import accumulate
from unittest import mock

from bootstrap import ROOT
from oncebox_dev.emulator import variables

from system.helpers.services import STARTER, Service, count, replaced

# The orders of BLOCKED are quarantined while its balance is a text. A shop with a filter refuses those of REFUSED.
USUAL, BLOCKED, REFUSED = "a-1", "a-2", "a-3"


class Shop(Service):
    """The starter with changes of its template. Each incident returns the entity that an operator would trace."""

    def __init__(self, emulator, name, is_fifo, *changes):
        self.template = replaced((STARTER / "template.yaml").read_text(), ("Fifo: 'false'", f"Fifo: '{json.dumps(is_fifo)}'"), *changes)
        super().__init__(emulator, name, self.template)
        self.is_fifo = is_fifo
        self.wanted = set()
        self.numbered = {}  # the orders of each entity that has several, by their sequence

    def order(self, order, account=USUAL):
        if account != REFUSED:
            self.wanted.add(order)
        return self.place(order, account)

    def emit(self, entity, account=USUAL, amount=100, event_type="OrderPlaced"):
        """Writes the next event of an entity as a producer in Python does, with a random id. Returns its id and its order."""
        orders = self.numbered.setdefault(entity, [])
        orders.append(f"{entity}/{len(orders) + 1}")
        self.wanted.add(orders[-1])
        with mock.patch.dict(os.environ, variables(self.emulator.endpoint), OUTBOX_TABLE=self.names.tables["outbox"]):
            outbox_row = runpy.run_path(ROOT / "examples" / "python" / "producer.py")["outbox_row"]
            data = {"order_id": orders[-1], "account_id": account, "amount_cents": amount}
            put = outbox_row(event_type, "Order", entity, len(orders), data)
        self.aws["dynamodb"].put_item(**put)
        return put["Item"]["sk"]["S"], orders[-1]

    def set_blocked_account(self, **attributes):
        self.aws["dynamodb"].put_item(TableName=self.names.tables["accounts"], Item={"account_id": {"S": BLOCKED}, **attributes})

    def quarantine(self, *arguments):
        done = self.oncebox("quarantine", *arguments)
        assert done.returncode in ((0, 1) if arguments[0] == "list" else (0,)), done.stdout + done.stderr
        self.settle()
        return done.stdout

    def expect_in_quarantine(self, messages):
        self.settle()
        assert len(self.quarantined()) == messages, self.quarantined()

    def lost(self, name, orders):
        with self.losing("charge-order", self):
            return [self.order(f"{name}-{number}") for number in range(orders)][0]

    def lost_in_sequence(self, entity, events=6):
        with self.losing("charge-order", self):
            for _ in range(events):
                self.emit(entity)
        return f"Order#{entity}"

    def booked_by_hand_and_discarded(self, entity):
        """The entity also loses its next event, so a replay of the entity meets the discarded one."""
        self.set_blocked_account(balance_cents={"S": "blocked"})
        event, order = self.emit(entity, BLOCKED, 5000)
        self.expect_in_quarantine(1)
        self.set_blocked_account(balance_cents={"N": "-5000"}, last_order={"S": order})
        self.quarantine("discard", event, "--yes")
        return self.lost_in_sequence(entity, 1)

    def corrected_and_redriven(self, entity):
        event, _ = self.emit(entity, amount="a hundred")
        self.expect_in_quarantine(1)
        [row] = (row for row in self.rows("outbox") if row["sk"] == event)
        (self.folder / "corrected.json").write_text(replaced(row["body"], ('"a hundred"', "100")))
        self.quarantine("edit", event, "--file", str(self.folder / "corrected.json"), "--yes")
        self.quarantine("redrive", event, "--yes")
        return f"Order#{entity}"

    def out_of_order(self, effects):
        """Counts the events that were first applied after a later one of their entity."""
        late = 0
        for orders in self.numbered.values():
            positions = [orders.index(each) for each in dict.fromkeys(effects) if each in orders]
            late += sum(position < highest for position, highest in zip(positions, accumulate(positions, max), strict=True))
            if positions != sorted(positions):
                print(f"{self.name} has applied {', '.join(orders[each] for each in positions)}")
        return late

    def count(self, before):
        """Compares the effects with the wanted ones, and with those before the repair."""
        after = self.effects()
        figures = count(self.wanted, before, after)
        # The original of a corrected event is quarantined again if a replay sends it.
        figures.update(unwanted=len(self.quarantined()), out_of_order=self.out_of_order(after) if self.is_fifo else 0)
        return figures
