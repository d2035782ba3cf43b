"""The metrics that the emulator records for an invocation."""

import json
import unittest
from unittest.mock import patch

from ministack.services import cloudwatch, lambda_svc
from oncebox_dev.server import metrics

DIRECTIVE = {"Namespace": "shop", "Dimensions": [["consumer"]], "Metrics": [{"Name": "Applied"}, {"Name": "Lag"}]}
LINE = json.dumps({"_aws": {"CloudWatchMetrics": [DIRECTIVE]}, "consumer": "billing", "Applied": 2, "Lag": [5, 7]})


class Metrics(unittest.TestCase):
    def recorded(self, result):
        self.enterContext(patch.object(lambda_svc, "_execute_function", lambda *_: result))
        self.enterContext(patch.object(lambda_svc, "_emit_lambda_metrics", lambda_svc._emit_lambda_metrics))
        record = self.enterContext(patch.object(cloudwatch, "record_metric"))
        metrics.install()
        self.assertIs(lambda_svc._execute_function({"config": {"FunctionName": "charge"}}, {}), result)
        return [(*call.args[:3], call.args[4]) for call in record.call_args_list]

    def test_metric_lines_become_metrics_and_other_lines_are_text(self):
        found = self.recorded({"log": f'starting\n{{"_aws": 1}}\n"_aws" is text\n{LINE}'})
        expected = [("shop", name, value, {"consumer": "billing"}) for name, value in (("Applied", 2), ("Lag", 5), ("Lag", 7))]
        self.assertEqual([each for each in found if each[0] == "shop"], expected)

    def test_a_crash_is_an_error_of_lambda(self):
        self.assertIn(("AWS/Lambda", "Errors", 1, {"FunctionName": "charge"}), self.recorded({"error": True, "log": None}))
