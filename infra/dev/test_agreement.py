"""The warnings of `make dev` about handlers and filters. tickets_test.py has a real function."""

import unittest

from oncebox_dev.checks.agreement import Filter, compare


def found(*filters, has_decoders=False, knows_senders=True):
    answer = {"handlers": ["Paid", "Placed"], "ignored": ["Viewed"], "has_decoders": has_decoders}
    return [each.partition(",")[0] for each in compare(answer, list(filters), knows_senders)]


class Agreement(unittest.TestCase):
    def test_a_typo_is_named_from_both_sides(self):
        self.assertEqual(found(Filter(["Paid", "Place"], True)), ["has a handler for Placed", "subscribes to Place"])
        for condition in ({"prefix": "Pl"}, {"suffix": "ced"}, {"anything-but": "Paid"}, {"anything-but": ["Paid", "Viewed"]}):
            self.assertEqual(found(Filter([condition], True)), ["has a handler for Paid"])

    def test_filters_that_deliver_every_handler_have_no_warning(self):
        for conditions in (["Paid", "Placed", "Viewed"], [{"wildcard": "P*"}], None):
            self.assertEqual(found(Filter(conditions, True)), [])

    def test_a_handler_can_be_for_another_sender(self):
        own = Filter(["Placed"], True)
        self.assertEqual(found(own, Filter(["Paid"], False), has_decoders=True), [])
        self.assertEqual(found(own, Filter(["payment.succeeded"], False), has_decoders=True), [])
        self.assertEqual(found(own, has_decoders=True), [])
        self.assertEqual(found(own, knows_senders=False), [])
        typo = Filter(["Placed", "Payd"], False)
        self.assertEqual(found(own, typo, has_decoders=True), ["has a handler for Paid", "subscribes to Payd"])
