"""The auditor must be able to fail: a world where all is right, and then each way in which it can be wrong."""

import dataclasses
import itertools
import unittest
from collections import Counter

import orders
from auditor.audit import audit, percentile, publish_lags
from auditor.observe import Event, Observed, reports, summarize

PRICE = 10
DECLINED_FROM = 40
KINDS = {
    "PAID": ["OrderPlaced", "StockReserved", "PaymentCaptured"],
    "REJECTED": ["OrderPlaced", "StockRejected"],
    "DECLINED": ["OrderPlaced", "StockReserved", "PaymentDeclined"],
}


def world() -> Observed:
    """Four orders that are paid, one that is rejected and one that is declined."""
    seen = Observed()
    placed = [
        ("o0", 1, "PAID"),
        ("o1", 2, "PAID"),
        ("o2", 3, "PAID"),
        ("big", 99, "REJECTED"),
        ("poor", 4, "DECLINED"),
        ("o3", 1, "PAID"),
    ]
    for order_id, quantity, end in placed:
        account, credited, cents = f"of-{order_id}", end != "PAID", quantity * PRICE
        seen.accepted.append(order_id)
        seen.orders[order_id] = {
            "order_id": order_id,
            "account_id": account,
            "sku": "s",
            "quantity": quantity,
            "amount_cents": cents,
            "placed_by": "a client",
        }
        seen.accounts[account] = {
            "account_id": account,
            "owned_by": "a client",
            "opening": 10_000,
            "balance_cents": 10_000 - cents * (not credited),
            "entries": 1 + credited,
        }
        for sequence, kind in enumerate(KINDS[end], 1):
            event_id = f"{order_id}/{kind}"
            seen.written.append(Event(event_id, kind, order_id, f'{{"id":"{event_id}"}}', sequence))
        seen.statuses[order_id] = {"status": end, "version": sequence, "event_id": event_id}
        if end != "REJECTED":
            body = {"order_id": order_id, "account_id": account, "amount_cents": cents}
            work = "done" if end == "PAID" else "declined"
            call = {"key": f"payment#{order_id}/StockReserved", "body": body, "authorized": True, "work": work}
            # Before this call, the provider failed without doing the work; after it, the provider repeated its first
            # response.
            seen.captures += [call | {"work": "none"}, call, call | {"work": "repeated"}]
        if end == "PAID":
            seen.mails += [mail(order_id, "none"), mail(order_id)]
    seen.published = seen.written + seen.written[:2]
    seen.stock["s"] = {"price_cents": PRICE, "opening": 50, "available": 50 - 1 - 2 - 3 - 1, "entries": 6}
    seen.quarantined = [case("billing", "malformed", "")]
    seen.logged["billing"] = Counter(delivered=9, duplicate=3)
    return seen


def mail(order_id: str, work: str = "done") -> dict:
    return {"key": None, "body": {"order_id": order_id}, "authorized": True, "work": work}


def case(owner: str, reason: str, order_id: str) -> dict:
    return {"pk": f"{owner}#e", "owner": owner, "reason": reason, "detail": "a sentence", "aggregate_id": order_id}


def done(seen: Observed, order_id: str) -> dict:
    """The request to the payment provider that did the work."""
    return next(
        call for call in seen.captures if call["body"]["order_id"] == order_id and call["work"] in ("done", "declined")
    )


class Auditor(unittest.TestCase):
    def setUp(self):
        self.seen = world()

    def check(self, lost: int = 0, doubled: int = 0, unexplained: int = 0, names: str = ""):
        """Audits `self.seen`, then makes a new world."""
        found = audit(self.seen, malformed=1, declined_from_cents=DECLINED_FROM)
        text = "\n".join(found.lost + found.doubled + found.unexplained)
        self.assertEqual(
            (lost, doubled, unexplained), (len(found.lost), len(found.doubled), len(found.unexplained)), text
        )
        self.assertEqual(found.clean, not (lost or doubled or unexplained))
        self.assertIn(names, text)
        self.seen = world()
        return found

    def test_a_right_world_is_clean(self):
        keys = self.check().keys
        # Billing 6 and 2; inventory 6 and a release; payment 4 and a decline; 4 mails; 6 statuses.
        self.assertEqual(keys["effects_expected"], 8 + 7 + 5 + 4 + 6)
        self.assertEqual(keys["effects_applied"], 30)
        self.assertEqual((keys["events_written"], keys["events_published"], keys["duplicate_publishes"]), (17, 17, 2))
        self.assertEqual((keys["deliveries"], keys["duplicates_absorbed"], keys["quarantined"]), (9, 3, 1))
        self.assertTrue(all(isinstance(value, int) for value in keys.values()))

    def test_timers(self):
        def problems(*fired: int, counted: int | None = None, waiting: tuple = (), paid: int = 9000) -> str:
            """The first order's timer fires at these times, and its payment is published at `paid`. The stream has any order."""
            seen = world()
            events = [Event(f"overdue-{at}", "PaymentOverdue", "o0", "{}", at=at) for at in fired]
            seen.published = [dataclasses.replace(each, at=paid) for each in seen.published] + events
            seen.stock["s"]["overdue"], seen.timers = len(fired) if counted is None else counted, list(waiting)
            others, texts = seen.written[3:], set()
            for stream in itertools.permutations(seen.written[:3] + events):
                seen.written = [*stream, *others]
                found = audit(seen, 1, DECLINED_FROM, timeout_seconds=4)
                self.assertEqual((found.keys["timers_fired"], found.keys["timers_cancelled"]), (len(fired), 5 - bool(fired)))
                texts.add("\n".join(found.lost + found.doubled + found.unexplained))
            self.assertEqual(len(texts), 1, texts)
            return texts.pop()

        self.assertEqual((problems(), problems(4000)), ("", ""))
        self.assertIn("fired early", problems(2999))
        self.assertIn("after it was cancelled", problems(4000, paid=2999))
        self.assertIn("fired 2 times", problems(4000, 4001))
        self.assertIn("overdue payments: expected 1, found 0", problems(4000, counted=0))
        self.assertIn("overdue payments: expected 1, found 2", problems(4000, counted=2))
        self.assertIn("neither fired nor been cancelled", problems(waiting=({"pk": "Order#o0"},)))

    def test_the_event_of_a_timer_that_was_cancelled_after_it_had_fired_has_no_effect(self):
        for counted, doubled in ((0, 0), (1, 1)):
            seen, event = world(), Event("overdue", "PaymentOverdue", "o0", "{}", at=4000)
            seen.published = [*(dataclasses.replace(each, at=9000) for each in seen.published), event]
            seen.written, seen.cancelled, seen.stock["s"]["overdue"] = [*seen.written, event], {"overdue"}, counted
            found = audit(seen, 1, DECLINED_FROM, timeout_seconds=4)
            self.assertEqual((found.lost, len(found.doubled), found.unexplained, found.keys["timers_cancelled"]), ([], doubled, [], 5))

    def test_totals(self):
        right = {"orders": 6, "charged_cents": 1100, "largest_cents": 990}
        for totals, expected in (
            (right, (0, 0)),
            ({}, (6, 0)),
            (right | {"orders": 5}, (1, 0)),
            (right | {"orders": 7}, (0, 1)),
            (right | {"charged_cents": 1090}, (1, 1)),
            (right | {"largest_cents": 40}, (1, 1)),
        ):
            self.seen.totals = totals
            found = audit(self.seen, 1, DECLINED_FROM, has_totals=True)
            self.assertEqual((len(found.lost), len(found.doubled)), expected, totals)

    def test_debits(self):
        for entries, balance, counts, names in (
            (0, 10_000, {"lost": 1}, "order o1: debit of of-o1: expected 1, found 0"),
            (3, 9_940, {"doubled": 2}, "order o1: debit of of-o1: expected 1, found 3"),
            (3, 9_980, {"doubled": 2}, "order o1: credit of of-o1: expected 0, found 1"),
            (1, 9_970, {"lost": 1, "doubled": 1}, "does not fit its entries"),
            (2, 9_980, {"lost": 1, "doubled": 2}, "does not fit its entries"),
        ):
            self.seen.accounts["of-o1"] |= {"entries": entries, "balance_cents": balance}
            self.check(**counts, names=names)

    def test_credits(self):
        for order_id, cents in (("big", 990), ("poor", DECLINED_FROM)):
            self.seen.accounts[f"of-{order_id}"] |= {"entries": 1, "balance_cents": 10_000 - cents}
            self.check(lost=1, names=f"order {order_id}: credit")
            self.seen.accounts[f"of-{order_id}"] |= {"entries": 3, "balance_cents": 10_000 + cents}
            self.check(doubled=1, names=f"order {order_id}: credit")
            # A debit with its credit leaves no trace in the balance.
            self.seen.accounts[f"of-{order_id}"] |= {"entries": 4}
            self.check(doubled=2, names=f"order {order_id}: credit")

    def test_an_order_for_somebody_else_or_at_another_price(self):
        self.seen.accounts["of-o1"]["owned_by"] = "another client"
        self.check(unexplained=1, names="order o1: it charges the account of another client")
        self.seen.stock["s"]["price_cents"] += 1
        self.check(unexplained=6, names="order o1: its amount does not fit the price")

    def test_a_request_without_credentials(self):
        for calls in ("captures", "mails"):
            getattr(self.seen, calls)[0]["authorized"] = False
            self.check(unexplained=1, names="order o0: a provider got no credentials")

    def test_an_account_with_two_orders(self):
        self.seen.orders["o1"] |= {"account_id": "of-o0"}
        for call in self.seen.captures:
            call["body"] |= {"account_id": self.seen.orders[call["body"]["order_id"]]["account_id"]}
        self.assertIn("account of-o0 has 2 orders", "\n".join(audit(self.seen).unexplained))

    def test_reservations(self):
        second = Event("again", "StockReserved", "o2", "{}", 2)
        self.seen.written.append(second)
        self.seen.published.append(second)
        self.seen.stock["s"] |= {"available": self.seen.stock["s"]["available"] - 3, "entries": 7}
        self.check(doubled=1, unexplained=1, names="order o2: reservation")

    def test_stock(self):
        for entries, available, counts, names in (
            (8, 0, {"doubled": 2}, "releases"),
            (4, 0, {"lost": 2}, "releases"),
            (5, -4, {"lost": 1}, "releases"),
            (7, 4, {"doubled": 1}, "releases"),
            (6, 1, {"lost": 1, "doubled": 1}, "what is left is not"),
        ):
            self.seen.stock["s"] |= {"entries": entries, "available": self.seen.stock["s"]["available"] + available}
            self.check(**counts, names=f"stock s: {names}" if names == "releases" else names)

    def test_captures(self):
        done(self.seen, "o1")["work"] = "none"
        self.check(lost=1, unexplained=1, names="order o1: capture by the payment provider: expected 1, found 0")
        self.seen.captures.append(done(self.seen, "o1"))
        self.check(doubled=1, names="order o1: capture by the payment provider: expected 1, found 2")
        done(self.seen, "poor")["work"] = "done"
        self.check(doubled=1, unexplained=1, names="PaymentDeclined, and the provider has not declined")
        done(self.seen, "o0")["work"] = "declined"
        self.check(lost=1, unexplained=2, names="order o0: the provider declined an amount that it accepts")

    def test_captures_of_something_else_than_the_order(self):
        for change, names in (
            ({"amount_cents": 11}, "order o1: the capture is not for"),
            ({"account_id": "b"}, "order o1: the capture is not for"),
        ):
            done(self.seen, "o1")["body"] = done(self.seen, "o1")["body"] | change
            self.check(unexplained=1, names=names)
        done(self.seen, "o1")["key"] = "made-up"
        self.check(unexplained=1, names="order o1: one StockReserved was captured with several")
        self.seen.captures.append(mail("o9"))
        self.check(unexplained=1, names="order o9, which does not exist")
        self.seen.captures.append(done(self.seen, "o1") | {"work": "mismatch"})
        self.check(unexplained=1, names="order o1: its idempotency key was sent again with another body")

    def test_mails(self):
        self.seen.mails.remove(mail("o2"))
        self.check(lost=1, names="order o2: mail")
        for order_id in ("o2", "poor", "big"):
            self.seen.mails.append(mail(order_id))
            self.check(doubled=1, names=f"order {order_id}: mail")

    def test_a_mail_with_an_unknown_outcome_is_in_quarantine_and_not_lost(self):
        for sent, doubled in ((0, 0), (1, 0), (2, 1)):
            self.seen.mails.remove(mail("o2"))
            self.seen.mails += [mail("o2")] * sent
            self.seen.quarantined.append(case("notification", "unknown", "o2"))
            keys = self.check(doubled=doubled).keys
            self.assertEqual((keys["quarantined"], keys["effects_expected"]), (2, 29 + min(sent, 1)))
        for owner, reason in (("payment", "unknown"), ("notification", "exhausted")):
            self.seen.mails.remove(mail("o2"))
            self.seen.quarantined.append(case(owner, reason, "o2"))
            self.check(lost=1, names="order o2: mail")

    def test_an_order_no_consumer_has_heard_of(self):
        seen = self.seen
        seen.written, seen.published = (
            [event for event in events if event.order_id != "o1"] for events in (seen.written, seen.published)
        )
        seen.captures, seen.mails = (
            [call for call in calls if call["body"]["order_id"] != "o1"] for calls in (seen.captures, seen.mails)
        )
        del seen.statuses["o1"]
        seen.accounts["of-o1"] |= {"balance_cents": 10_000, "entries": 0}
        seen.stock["s"] |= {"available": seen.stock["s"]["available"] + 2, "entries": 5}
        self.check(lost=5, unexplained=1, names="0 OrderPlaced in the outbox")

    def test_a_reserved_order_that_should_have_been_rejected(self):
        self.seen.written = [
            dataclasses.replace(event, event_type="StockReserved") if event.event_id == "big/StockRejected" else event
            for event in self.seen.written
        ]
        self.seen.stock["s"] |= {"available": self.seen.stock["s"]["available"] - 99, "entries": 7}
        self.check(lost=2, doubled=1, names="order big: rejection by inventory")

    def test_a_status_that_is_missing_old_or_wrong(self):
        for change in (
            {"status": "RESERVED", "version": 2, "event_id": "o0/StockReserved"},
            {"status": "DECLINED"},
            {"event_id": "another event"},
            None,
        ):
            if change:
                self.seen.statuses["o0"] |= change
            else:
                del self.seen.statuses["o0"]
            self.check(lost=1, names="order o0: projection")

    def test_an_event_that_was_not_published(self):
        self.seen.published = [copy for copy in self.seen.published if copy.event_id != "o1/StockReserved"]
        keys = self.check(lost=1, names="StockReserved o1/StockReserved was written and not published").keys
        self.assertEqual((keys["events_published"], keys["duplicate_publishes"]), (16, 2))

    def test_sequences_with_a_gap_a_double_or_from_zero(self):
        for at, sequence in ((0, 0), (1, 3), (1, 1), (2, 4)):
            self.seen.written[at] = dataclasses.replace(self.seen.written[at], sequence=sequence)
            self.check(unexplained=1, names="order o0: its events have the sequences")

    def test_events_that_should_not_be_there(self):
        self.seen.published.append(Event("phantom", "OrderPlaced", "o9", "{}"))
        self.check(unexplained=1, names="phantom")
        self.seen.published[0] = dataclasses.replace(self.seen.published[0], body="{}")
        self.check(unexplained=1, names="the published body")
        ghost = Event("ghost", "OrderPlaced", "never", "{}", 1)
        self.seen.written.append(ghost)
        self.seen.published.append(ghost)
        self.check(unexplained=1, names="order never, which does not exist")
        self.seen.outbox = [{"pk": "Order#o1", "sk": "id"}]
        self.check(unexplained=1, names="Order#o1 id")

    def test_an_accepted_order_that_is_not_there(self):
        self.seen.accepted.append("vanished")
        self.check(lost=1, names="order vanished: accepted")

    def test_quarantine(self):
        self.seen.quarantined = []
        self.check(unexplained=1, names="1 messages cannot succeed, and only 0 are in quarantine")
        # A mail with an unknown outcome is not the missing message.
        self.seen.quarantined = [case("notification", "unknown", "o2")]
        self.check(unexplained=1, names="only 0 are in quarantine")
        self.seen.quarantined[0]["detail"] = ""
        self.check(unexplained=1, names="has no reason")
        self.seen.dead_letters = 2
        self.check(unexplained=1, names="dead-letter queue")

    def test_stock_that_is_not_enough_for_all(self):
        self.seen.stock["s"] |= {"opening": 10, "available": 10 - 7}
        self.check(unexplained=1, names="depends on the order")


class Figures(unittest.TestCase):
    def test_publish_lag_is_that_of_the_first_copy(self):
        row = lambda event_id, at: Event(event_id, "OrderPlaced", "o", "{}", 1, at)
        written = [row("a", 1000), row("b", 2000), row("not published", 3000)]
        self.assertEqual(
            publish_lags(Observed(written=written, published=[row("a", 1010), row("a", 1900), row("b", 2400)])),
            [10, 400],
        )

    def test_percentiles_are_values_that_were_measured(self):
        for count, p50, p99 in ((1, 1, 1), (2, 1, 2), (3, 2, 3), (100, 50, 99), (101, 51, 100), (1000, 500, 990)):
            values = list(range(count, 0, -1))
            self.assertEqual((percentile(values, 50), percentile(values, 99)), (p50, p99), count)

    def test_log_lines(self):
        logged, lags = summarize(
            [
                "START RequestId: 1",
                "{",
                '{"message":"batch done","BatchSize":7,"Applied":4,"Duplicate":3,"EventToCommitTime":[1.5,20]}',
                '{"message":"batch done","EventToCommitTime":[300]}',
                '{"message":"else","EventToCommitTime":[9]}',
            ]
        )
        self.assertEqual((logged["delivered"], logged["duplicate"], lags), (7, 3, [1.5, 20, 300]))

    def test_reports_are_counted_also_without_their_metric(self):
        lines = ["START", "7", '{"mistake":"body-cut"}', '{"mistake":"body-cut","Mistakes":3}', '{"mistake":"guard-dropped"}', "{}"]
        self.assertEqual(reports(lines), {"body-cut": 3, "guard-dropped": 1})


class Plan(unittest.TestCase):
    def test_every_run_has_every_kind_of_order(self):
        for count in (orders.FEWEST, 200, 1000):
            planned = orders.plan(count)
            self.assertEqual(len({order["account_id"] for order in planned}), count)
            rejected = [order for order in planned if order["quantity"] > orders.STOCK]
            declined = [order for order in planned if order["sku"] == orders.GOLD]
            self.assertTrue(len(rejected) >= 2 <= len(declined))
            self.assertLess(sum(order["quantity"] for order in planned if order not in rejected), orders.STOCK)


if __name__ == "__main__":
    unittest.main()
