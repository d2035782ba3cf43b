"""The warnings of `make dev` about handlers and filters. tickets_test.py has a real function."""

import unittest
from dataclasses import replace

from oncebox_dev.checks.agreement import Filter, Receiver, compare, unusable


def of_types(conditions, is_own):
    return Filter({"event_type": conditions} if conditions else {}, "MessageAttributes", is_own)


def found(*filters, has_decoders=False, knows_senders=True):
    answer = {"handlers": ["Paid", "Placed"], "ignored": ["Viewed"], "has_decoders": has_decoders}
    return [each.partition(",")[0] for each in compare(Receiver("billing", answer, list(filters), knows_senders))]


def consumer(name, handler, conditions=None, topic="shop", **answer):
    answer = {"handlers": [handler], "ignored": [], "retries_others": True, "has_decoders": False} | answer
    return Receiver(name, answer, [replace(of_types(conditions, True), source=topic)], True)


def remedies(*consumers):
    return [each.partition("; ")[2] for each in compare(consumers[0], consumers)]


class Agreement(unittest.TestCase):
    def test_a_typo_is_named_from_both_sides(self):
        self.assertEqual(found(of_types(["Paid", "Place"], True)), ["has a handler for Placed", "subscribes to Place"])
        for condition in ({"prefix": "Pl"}, {"suffix": "ced"}, {"anything-but": "Paid"}, {"anything-but": ["Paid", "Viewed"]}):
            self.assertEqual(found(of_types([condition], True)), ["has a handler for Paid"])

    def test_filters_that_deliver_every_handler_have_no_warning(self):
        for conditions in (["Paid", "Placed", "Viewed"], [{"wildcard": "P*"}], None):
            self.assertEqual(found(of_types(conditions, True)), [])

    def test_a_handler_can_be_for_another_sender(self):
        own = of_types(["Placed"], True)
        self.assertEqual(found(own, of_types(["Paid"], False), has_decoders=True), [])
        self.assertEqual(found(own, of_types(["payment.succeeded"], False), has_decoders=True), [])
        self.assertEqual(found(own, has_decoders=True), [])
        self.assertEqual(found(own, knows_senders=False), [])
        typo = of_types(["Placed", "Payd"], False)
        self.assertEqual(found(own, typo, has_decoders=True), ["has a handler for Paid", "subscribes to Payd"])

    def test_a_consumer_that_would_retry_the_type_of_another_is_named_with_the_line_to_add(self):
        audit, billing, but_paid = consumer("audit", "Placed"), consumer("billing", "Paid"), [{"anything-but": ["Paid"]}]
        for each in (audit, consumer("audit", "Placed", [{"anything-but": ["Viewed"]}])):
            self.assertEqual(remedies(each, billing), ['add .ignore(["Paid"]) to its wiring function, or handlers'])
        for consumers in (
            (consumer("audit", "Paid"), billing),
            (consumer("audit", "Placed", ignored=["Paid"]), billing),
            (consumer("audit", "Placed", retries_others=False), billing),
            (consumer("audit", "Placed", but_paid), billing),
            (consumer("audit", "Placed", [{"wildcard": "Pl*"}]), billing),
            (consumer("audit", "Placed", topic="ledger"), billing),
            (audit, consumer("billing", "Paid", has_decoders=True)),
            (audit, consumer("billing", "Paid", but_paid)),
        ):
            self.assertEqual(remedies(*consumers), [], consumers)

    def test_a_handler_whose_type_another_consumer_applies_is_first_to_be_removed(self):
        for other, start in (("Paid", "^if billing does the same work, remove this handler"), ("Placed", "^add it")):
            [remedy] = remedies(consumer("audit", "Paid", [{"prefix": "X"}]), consumer("billing", other))
            self.assertRegex(remedy, start)

    def test_a_wrong_key_is_named_where_an_outbox_publishes(self):
        for is_own, is_imported, reads_only_outboxes, count in (
            (True, False, False, 1),
            (False, True, True, 1),
            (False, True, False, 0),
            (False, False, True, 0),
        ):
            filters = [Filter({"type": ["Placed"]}, "MessageAttributes", is_own, is_imported)]
            warnings = list(unusable(filters, reads_only_outboxes))
            self.assertEqual([each.partition("; ")[2] for each in warnings], ['use the key "event_type"'] * count)
            self.assertEqual(list(unusable(filters, reads_only_outboxes, printed=" ".join(warnings))), [])
