"""What `--skip` says about timers that handlers set meanwhile."""

import io
import json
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
    def skipped(self, *scans):
        aws = mock.MagicMock()
        settings = {"SWEEP": "timers", "TIMERS_TABLE": "timers", "OUTBOX_TABLE": "outbox"}
        aws["lambda"].get_function_configuration.return_value = {"FunctionName": "timers", "Environment": {"Variables": settings}}
        with mock.patch.multiple(Skip, _settle=mock.DEFAULT, _scan=mock.Mock(side_effect=scans)), redirect_stdout(io.StringIO()) as output:
            Skip(aws, Names("shop", functions={"timers": "timers"})).ahead(milliseconds("70d"))
        return output.getvalue()

    def test_fixed_dates_are_mentioned_only_if_a_timer_that_was_set_during_the_skip_still_waits(self):
        self.assertRegex(self.skipped([timer("1", "30d")], [timer("2", "60d")]), "(?s)fired: 1. Still waiting: 1.*fixed date")
        self.assertNotIn("fixed date", self.skipped([timer("1", "30d")], []))
        self.assertNotIn("fixed date", self.skipped([timer("1", "90d")]))
