"""`make bench` names each CPU ratio above its limit. These tests replace its builds and its measurements."""

import contextlib
import io
import json
import os
import unittest
from unittest import mock

import bench

ROWS = {batch: bench.title_of(*batch) for batch in bench.BATCHES}


def printed(ratios, base="", status=0):
    """Returns the sentences below the table, and the JSON's list. In the rows without a given ratio, oncebox is far below its limit."""
    names = [base, "oncebox"] if base else ["hand-written", "oncebox", "Python"]

    def measure(programs, work, _seconds):
        cpu = {"oncebox": ratios.get(ROWS[work[:3]], 0.1), "Python": 36}
        return [{"cpu_us_per_event": cpu.get(name, 1), "events_per_second": 1, "calls": 1, "peak": 1, "first": 1} for name in programs]

    with (
        mock.patch.dict(os.environ, BASE=base, QUICK="", WRITE=""),
        mock.patch.multiple(bench, build=mock.DEFAULT, contestants=lambda _: {name: name for name in names}, measure=measure),
        mock.patch.object(bench, "sizes", return_value=""),
        contextlib.redirect_stderr(io.StringIO()),
        contextlib.redirect_stdout(io.StringIO()) as output,
    ):
        try:
            ended = bench.main() or 0
        except SystemExit as stop:
            ended = stop.code
    assert ended == status, f"the exit status is {ended}"
    *sentences, last = output.getvalue().rpartition("\n\n")[2].splitlines()
    return sentences, json.loads(last)["above_limit"]


class Limits(unittest.TestCase):
    def test_each_ratio_above_its_limit_is_named(self):
        sentences, _ = printed({"consumer, 100": 1.49, "consumer, 100, one item": 0.52, "relay, 100": 1.11})
        named = ["  consumer, 100: 1.49 (limit 1.4)", "  consumer, 100, one item: 0.52 (limit 0.5)", "  relay, 100: 1.11 (limit 1.1)"]
        self.assertEqual(sentences[1:-1], named)
        self.assertIn("depend on the processor", sentences[-1])

    def test_a_ratio_at_its_limit_or_without_one_is_not_named(self):
        result = printed({"consumer, 10": 1.4, "consumer, 10, redelivered": 1.7})
        self.assertEqual(result, (["No CPU ratio to hand-written code is above its limit."], []))

    def test_beside_another_commit_every_row_has_the_same_limit_and_fails_above_it(self):
        ratios = {"consumer, 10": 1.05, "consumer, 100, one item": 1}
        self.assertEqual(printed(ratios, base="main")[1], [])

        sentences, above = printed(ratios | {"consumer, 10, redelivered": 1.051}, base="main", status=1)
        self.assertEqual(sentences, ["These CPU ratios to main are above their limits:", "  consumer, 10, redelivered: 1.051 (limit 1.05)"])
        self.assertEqual(above, [{"row": "consumer, 10, redelivered", "ratio": 1.051, "limit": 1.05}])
