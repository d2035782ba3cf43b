"""Compares what happened with what should have happened. It shares no code with the functions.

The rules of the system, written here once more: an order debits its account and reserves its stock. It is rejected if it asks for
more than there is. A reserved order is captured, or declined if it costs too much for the payment provider. A captured order is
mailed. A rejected or declined order is credited back, and the stock of a declined one is released.

A reservation sets a timer, which the result of the payment cancels. If its event is committed first, the article counts an overdue payment.
If billing keeps totals, they have the number, the sum and the largest of all debits.
"""

import math
from collections import Counter, defaultdict
from dataclasses import dataclass, field

from auditor.observe import CONSUMERS, Observed

LAST_EVENT = {"REJECTED": ("StockRejected", 2), "DECLINED": ("PaymentDeclined", 3), "PAID": ("PaymentCaptured", 3)}
CLOCK_MARGIN_MS = 1000  # between the clocks of two functions, or of a function and a queue


@dataclass
class Tally:
    """The effects of one consumer."""

    expected: int = 0
    found: int = 0
    lost: list[str] = field(default_factory=list)
    doubled: list[str] = field(default_factory=list)

    def count(self, what: str, expected: int, found: int) -> None:
        self.expected += expected
        self.found += found
        self.lost += [f"{what}: expected {expected}, found {found}"] * max(0, expected - found)
        self.doubled += [f"{what}: expected {expected}, found {found}"] * max(0, found - expected)

    def wrong(self, what: str) -> None:
        """The sum does not fit the number of effects, so one is missing and another happened twice."""
        self.lost.append(what)
        self.doubled.append(what)


@dataclass
class Findings:
    tallies: dict[str, Tally]
    lost: list[str]
    doubled: list[str]
    unexplained: list[str]  # contradictions, and whatever should not be there
    keys: dict[str, int]

    @property
    def clean(self) -> bool:
        return not (self.lost or self.doubled or self.unexplained)


def audit(seen: Observed, malformed: int = 0, declined_from_cents: float = math.inf, timeout_seconds: int | None = None,
          has_totals: bool = False) -> Findings:
    """`malformed` is the number of unreadable messages that were sent. The payment provider declines amounts of
    `declined_from_cents` or more. Without `timeout_seconds`, it is not checked when timers fired, and whether they were cancelled."""
    return Audit(seen, declined_from_cents).findings(malformed, timeout_seconds, has_totals)


class Audit:
    def __init__(self, seen: Observed, declined_from_cents: float):
        self.seen = seen
        self.tallies = {consumer: Tally() for consumer in CONSUMERS}
        self.unexplained: list[str] = []
        self.written = {event.event_id: event for event in seen.written}
        # By order:
        self.events, self.captures, self.mails = defaultdict(list), defaultdict(list), defaultdict(list)
        for event in seen.written:
            self.events[event.order_id].append(event)
        for calls, of in ((seen.captures, self.captures), (seen.mails, self.mails)):
            for call in calls:
                of[call["body"].get("order_id")].append(call)
        self.ends = {order_id: self.end(order, declined_from_cents) for order_id, order in seen.orders.items()}

    def end(self, order: dict, declined_from_cents: float) -> str:
        """The status that an order should end with."""
        if order["quantity"] > self.seen.stock[order["sku"]]["opening"]:
            return "REJECTED"
        return "DECLINED" if order["amount_cents"] >= declined_from_cents else "PAID"

    def expect(self, holds: bool, otherwise: str) -> None:
        if not holds:
            self.unexplained.append(otherwise)

    def findings(self, malformed: int, timeout_seconds: int | None, has_totals: bool) -> Findings:
        seen, tallies = self.seen, self.tallies.values()
        for order_id in {*self.events, *self.captures, *self.mails} - {*seen.orders}:
            self.expect(False, f"there are events or calls of order {order_id}, which does not exist")
        for order_id, order in seen.orders.items():
            self.order(order_id, order)
        for sku, stock in seen.stock.items():
            self.stock(sku, stock)
        if has_totals:
            self.totals()
        timers = self.timers(timeout_seconds)
        self.outbox()
        self.quarantine(malformed)
        published = {event.event_id for event in seen.published}
        lost = [f"order {each}: accepted, and not stored" for each in seen.accepted if each not in seen.orders]
        for event in self.written.values():
            if event.event_id not in published:
                lost.append(
                    f"order {event.order_id}: {event.event_type} {event.event_id} was written and not published"
                )
        lost += [line for tally in tallies for line in tally.lost]
        doubled = [line for tally in tallies for line in tally.doubled]
        logged = sum(seen.logged.values(), Counter())
        keys = {
            "orders": len(seen.accepted),
            "events_written": len(seen.written),
            "events_published": len(published),
            "duplicate_publishes": len(seen.published) - len(published),
            "deliveries": logged["delivered"],
            "duplicates_absorbed": logged["duplicate"],
            "quarantined": len(seen.quarantined),
            "dead_letters": seen.dead_letters,
            "effects_expected": sum(tally.expected for tally in tallies),
            "effects_applied": sum(tally.found for tally in tallies),
            "lost": len(lost),
            "double_applied": len(doubled),
            "unexplained": len(self.unexplained),
            "mistakes": seen.mistakes.total(),
        }
        effect_lags = [lag for lags in seen.lags.values() for lag in lags]
        for name, lags in (("publish", publish_lags(seen)), ("effect", effect_lags)):
            keys |= {f"{name}_lag_p{percent}_ms": percentile(lags, percent) for percent in (50, 99) if lags}
        return Findings(self.tallies, lost, doubled, self.unexplained, keys | timers)

    def order(self, order_id: str, order: dict) -> None:
        """Every effect of one order."""
        name, end = f"order {order_id}", self.ends[order_id]
        paid, rejected, declined = (int(end == each) for each in ("PAID", "REJECTED", "DECLINED"))
        ids = defaultdict(list)
        for event in self.events[order_id]:
            ids[event.event_type].append(event.event_id)
        account, price = self.seen.accounts[order["account_id"]], self.seen.stock[order["sku"]]["price_cents"]
        self.account(name, order["amount_cents"], rejected + declined, account)
        self.expect(account["owned_by"] == order["placed_by"], f"{name}: it charges the account of another client")
        self.expect(order["amount_cents"] == price * order["quantity"], f"{name}: its amount does not fit the price")

        # Inventory writes its event in the same transaction as the stock.
        inventory = self.tallies["inventory"]
        inventory.count(f"{name}: reservation of {order['sku']}", 1 - rejected, len(ids["StockReserved"]))
        inventory.count(f"{name}: rejection by inventory", rejected, len(ids["StockRejected"]))

        captures = self.captures[order_id]
        self.expect(
            all(call["authorized"] for call in captures + self.mails[order_id]), f"{name}: a provider got no credentials"
        )
        work = Counter(call["work"] for call in captures)
        payment = self.tallies["payment"]
        payment.count(f"{name}: capture by the payment provider", paid, work["done"])
        payment.count(f"{name}: decline by payment", declined, len(ids["PaymentDeclined"]))
        self.expect(
            work["done"] or not ids["PaymentCaptured"], f"{name}: PaymentCaptured, and the provider has not captured"
        )
        self.expect(
            work["declined"] or not ids["PaymentDeclined"],
            f"{name}: PaymentDeclined, and the provider has not declined",
        )
        self.expect(not (paid and work["declined"]), f"{name}: the provider declined an amount that it accepts")
        self.expect(not work["mismatch"], f"{name}: its idempotency key was sent again with another body")
        self.expect(
            len({call["key"] for call in captures}) <= len(ids["StockReserved"]),
            f"{name}: one StockReserved was captured with several idempotency keys",
        )
        self.expect(
            all(
                call["body"].get(field) == order[field] for call in captures for field in ("account_id", "amount_cents")
            ),
            f"{name}: the capture is not for the order's amount from its account",
        )

        mails = sum(call["work"] == "done" for call in self.mails[order_id])
        # A mail with an unknown outcome is in quarantine, and was sent once or not at all.
        unknown = ("notification", "unknown", order_id) in (
            (case["owner"], case["reason"], case["aggregate_id"]) for case in self.seen.quarantined
        )
        self.tallies["notification"].count(f"{name}: mail", 0 if unknown and mails == 0 else paid, mails)

        last_event, version = LAST_EVENT[end]
        row = self.seen.statuses.get(order_id, {})
        event_id = row.get("event_id", "").rpartition("#")[2]  # after the source
        right = (row.get("status"), row.get("version"), [event_id]) == (end, version, ids[last_event])
        self.tallies["order-projection"].count(f"{name}: projection of {last_event} (row is {row})", 1, int(right))

        self.expect(
            len(ids["OrderPlaced"]) == 1, f"{name}: {len(ids['OrderPlaced'])} OrderPlaced in the outbox instead of one"
        )
        sequences = sorted(event.sequence for event in self.events[order_id] if event.event_type != "PaymentOverdue")
        self.expect(
            sequences == list(range(1, len(sequences) + 1)), f"{name}: its events have the sequences {sequences}"
        )

    def account(self, name: str, cents: int, credit: int, account: dict) -> None:
        """The balance and the number of entries show how often an order was debited and credited. No other order uses the
        account."""
        billing, account_id = self.tallies["billing"], account["account_id"]
        orders = sum(order["account_id"] == account_id for order in self.seen.orders.values())
        self.expect(orders == 1, f"account {account_id} has {orders} orders, so its balance does not tell them apart")
        net, rest = divmod(account["opening"] - account["balance_cents"], cents)
        debits, odd = divmod(account["entries"] + net, 2)
        credits = account["entries"] - debits
        if rest or odd or debits < 0 or credits < 0:
            billing.count(f"{name}: entries of {account_id}", 1 + credit, account["entries"])
            billing.wrong(f"{name}: the balance of {account_id} does not fit its entries")
        else:
            billing.count(f"{name}: debit of {account_id}", 1, debits)
            billing.count(f"{name}: credit of {account_id}", credit, credits)

    def totals(self) -> None:
        """Every order reads this item and puts it back, so a lost update shows here."""
        billing, totals = self.tallies["billing"], self.seen.totals
        amounts = [order["amount_cents"] for order in self.seen.orders.values()]
        billing.count("totals: orders", len(amounts), totals.get("orders", 0))
        found = totals.get("charged_cents", 0), totals.get("largest_cents", 0)
        if totals.get("orders", 0) == len(amounts) and found != (sum(amounts), max(amounts, default=0)):
            billing.wrong("totals: the number of orders is right and their amounts are not")

    def stock(self, sku: str, stock: dict) -> None:
        """The pieces must add up. A release writes no event, so it is an entry without one."""
        orders = {order_id: order["quantity"] for order_id, order in self.seen.orders.items() if order["sku"] == sku}
        reserved = [
            orders[order_id]
            for order_id in orders
            for event in self.events[order_id]
            if event.event_type == "StockReserved"
        ]
        released = [orders[order_id] for order_id in orders if self.ends[order_id] == "DECLINED"]
        inventory = self.tallies["inventory"]
        inventory.count(f"stock {sku}: releases of declined orders", len(released), stock["entries"] - len(reserved))
        taken = stock["opening"] - stock["available"]
        if stock["entries"] == len(reserved) + len(released) and taken != sum(reserved) - sum(released):
            inventory.wrong(f"stock {sku}: the entries are right and what is left is not")
        wanted = sum(orders[order_id] for order_id in orders if self.ends[order_id] != "REJECTED")
        self.expect(
            wanted <= stock["opening"],
            f"stock {sku}: {wanted} wanted of {stock['opening']}, so who is rejected depends on the order of arrival",
        )

    def timers(self, timeout_seconds: int | None) -> dict[str, int]:
        """A stream keeps no order between items, so times decide. A row is made before its commit, and published after it. A timer had
        therefore been cancelled if the payment's result was published before the timer's row was made."""
        inventory, overdue, cancelled = self.tallies["inventory"], Counter(), 0
        published_at = first_copies(self.seen)
        for order_id, order in self.seen.orders.items():
            of = lambda *types: [event for event in self.events[order_id] if event.event_type in types]
            results, firings = of("PaymentCaptured", "PaymentDeclined"), of("PaymentOverdue")
            reserved_at = min((event.at for event in of("StockReserved")), default=math.inf)
            cancelled_by = min((published_at.get(event.event_id, math.inf) for event in results), default=math.inf)
            for event in firings if timeout_seconds else ():
                due = reserved_at + timeout_seconds * 1000
                self.expect(event.at >= due - CLOCK_MARGIN_MS, f"order {order_id}: its timer fired early")
                self.expect(event.at <= cancelled_by + CLOCK_MARGIN_MS, f"order {order_id}: its timer fired after it was cancelled")
            is_cancelled, fired = bool(results), len(firings)
            inventory.doubled += [f"order {order_id}: its timer fired {fired} times"] * (fired - 1)
            dropped = sum(event.event_id in self.seen.cancelled for event in firings)
            self.expect(is_cancelled or not dropped, f"order {order_id}: the event of its timer was dropped without a cancel")
            overdue[order["sku"]] += fired - dropped
            cancelled += is_cancelled and fired == dropped
        for sku, stock in self.seen.stock.items():
            inventory.count(f"stock {sku}: overdue payments", overdue[sku], stock.get("overdue", 0))
        if not timeout_seconds:
            return {}
        for row in self.seen.timers:
            self.expect(False, f"the timer of {row['pk']} has neither fired nor been cancelled")
        return {"timers_fired": overdue.total(), "timers_cancelled": cancelled}

    def outbox(self) -> None:
        seen = self.seen
        for row in seen.outbox:
            self.expect(False, f"outbox row {row['pk']} {row['sk']} is not published")
        self.expect(len(self.written) == len(seen.written), "two outbox rows have the same id")
        for copy in seen.published:
            row = self.written.get(copy.event_id)
            self.expect(row, f"event {copy.event_id} ({copy.event_type}) was published and never written to the outbox")
            self.expect(
                not row or row.body == copy.body, f"event {copy.event_id}: the published body is not that of its row"
            )

    def quarantine(self, malformed: int) -> None:
        """Messages that cannot succeed must be in quarantine, with a reason."""
        seen = self.seen
        for case in seen.quarantined:
            self.expect(
                case["reason"] and case["detail"],
                f"a quarantined message of {case['owner']} has no reason: {case['pk']}",
            )
        cases = sum(case["reason"] != "unknown" for case in seen.quarantined)
        self.expect(cases >= malformed, f"{malformed} messages cannot succeed, and only {cases} are in quarantine")
        self.expect(
            not seen.dead_letters, f"{seen.dead_letters} messages are on a dead-letter queue, which shows no reason"
        )


def first_copies(seen: Observed) -> dict[str, int]:
    """When each event first arrived behind the topic."""
    first: dict[str, int] = {}
    for copy in seen.published:
        first[copy.event_id] = min(copy.at, first.get(copy.event_id, copy.at))
    return first


def publish_lags(seen: Observed) -> list[float]:
    """Milliseconds from the outbox row to the first copy behind the topic."""
    first = first_copies(seen)
    return [first[event.event_id] - event.at for event in seen.written if event.event_id in first]


def percentile(values: list[float], percent: int) -> int:
    """By nearest rank: one of the measured values."""
    return round(sorted(values)[max(0, math.ceil(len(values) * percent / 100) - 1)])
