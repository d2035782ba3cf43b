"""What `--skip` says about timers that handlers set meanwhile."""

import io
import json
import re
import time
import unittest
from contextlib import redirect_stdout
from unittest import mock

from oncebox_dev.skip import Skip, milliseconds
from oncebox_dev.stack import Names


def timer(event_id, after):
    due_at = int(time.time() * 1000) + milliseconds(after)
    return {"pk": "Customer#c", "sk": "due", "event_type": "Due", "event_id": event_id, "due_at": due_at, "body": json.dumps({"time": ""})}


class Limit(unittest.TestCase):
    def skipped(self, *scans, by="70d"):
        aws = mock.MagicMock()
        settings = {"SWEEP": "timers", "TIMERS_TABLE": "timers", "OUTBOX_TABLE": "outbox"}
        aws["lambda"].get_function_configuration.return_value = {"FunctionName": "timers", "Environment": {"Variables": settings}}
        with mock.patch.multiple(Skip, _settle=mock.DEFAULT, _scan=mock.Mock(side_effect=scans)), redirect_stdout(io.StringIO()) as output:
            Skip(aws, Names("shop", functions={"timers": "timers"})).ahead(milliseconds(by))
        return output.getvalue()

    def test_fixed_dates_are_mentioned_only_if_a_timer_that_was_set_during_the_skip_still_waits(self):
        self.assertRegex(self.skipped([timer("1", "30d")], [timer("2", "60d")]), "(?s)fired: 1. Still waiting: 1.*fixed date")
        self.assertNotIn("fixed date", self.skipped([timer("1", "30d")], []))
        self.assertNotIn("fixed date", self.skipped([timer("1", "90d")]))

    def test_a_week_has_three_ticks_of_a_job_that_sets_the_next_days_date(self):
        days = [[timer(str(day), f"{day}d")] for day in range(1, 9)]
        output = self.skipped(*days, by="7d")
        self.assertEqual(re.findall(r"after (\w+):", output), ["24h", "3d", "6d"])
        self.assertIn("Timers that fired: 3. Still waiting: 1.", output)
