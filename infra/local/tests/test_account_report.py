"""The report of a run in an account can be published."""

import tempfile
import unittest
from pathlib import Path
from unittest import mock

from account_check.probes_of_lists import Lists
from account_check.probes_of_updates import Fifo
from account_check.report import Report


class Redaction(unittest.TestCase):
    def setUp(self):
        self.report = Report(Path(self.enterContext(tempfile.TemporaryDirectory())) / "report.md")

    def test_errors_keep_their_cause_and_lose_what_identifies_an_account_or_a_payload(self):
        self.report.hide("Admin_1f", "jane")
        for text, expected in {
            "User: arn:aws:sts::123456789012:assumed-role/A/b is not authorized": "User: ARN is not authorized",
            'Could not connect to "https://sqs.eu-west-1.amazonaws.com/123456789012/q"': 'Could not connect to "URL"',
            "bucket cdk-assets-123456789012-eu-west-1 | denied": "bucket cdk-assets-ACCOUNT-eu-west-1 / denied",
            "order not accepted: {'sku': 'x'}: 500\nnext line": "order not accepted: PAYLOAD; next line",
            "order 0194f1c2-7a10-7c3e-9d55-123456789012: debit of account-0007": "order ID: debit of ID",
            "key ASIAEXAMPLEEXAMPLE12 of jane@example.com from 192.0.2.1": "key KEY of ADDRESS from ADDRESS",
            "the role Admin_1f of jane cannot be found": "the role NAME of NAME cannot be found",
            f"Encoded authorization failure message: {'a1_-' * 50}": "Encoded authorization failure message: TOKEN",
        }.items():
            self.assertEqual(self.report.redacted(text), expected)

    def test_only_the_known_fault_of_long_fifo_names_is_no_failure(self):
        for reason, verdict in (("The name of a FIFO queue can only include alphanumeric characters", "known"), ("denied", "FAILED")):
            with mock.patch.object(Fifo, "_outcome", return_value=("UPDATE_ROLLBACK_COMPLETE", [f"Queue: {reason}"])):
                self.report.probe("long names", Fifo({}, None, 0, Path(), {})._long_names())
            self.assertIn(f"| long names | {verdict}: ", self.report.text())
            self.assertEqual(self.report.has_failures, verdict == "FAILED")

    def test_only_a_double_booking_fails_the_probes_of_lists(self):
        for doubled in (0, 1):
            answer = {"races": 20, "missed": 2, "refused": 3, "doubled": doubled}
            with mock.patch.object(Lists, "_ask", return_value=answer), mock.patch.object(Lists, "_request", return_value=""):
                for result in Lists({}, mock.Mock(tables={"rows": "rows"}), 0).results():
                    self.report.probe(*result)
            self.assertRegex(self.report.text(), r"noted: 6 of 60 lists missed .* refused before 9 of 60")
            self.assertEqual(self.report.has_failures, bool(doubled))

    def test_only_the_order_of_the_commits_passes_the_probe_of_overlapping_commits(self):
        for moves, problem in (([0, 1, 1, 2, 0], ""), ([0, 2, 1], "in the order [0, 2, 1]"), ([0, 1], "1 of 3 events did not arrive")):
            dynamodb = mock.Mock(**{"query.return_value": {"Items": [{"move": {"N": str(move)}} for move in moves]}})
            with mock.patch.object(Fifo, "_ask", return_value={"moves": 3}):
                found = Fifo({"dynamodb": dynamodb}, mock.Mock(tables={"rows": "rows"}), 0, Path(), {})._overlapping_commits()
            self.assertTrue(problem in found and bool(found) == bool(problem), found)

    def test_later_runs_keep_the_earlier_reports(self):
        names = ("report-1.md", "report-2.md", "report.md")
        for name in names:
            report = Report(self.report.file)
            report.fail(name)
            report.cleaned_up([])
        for name in names:
            self.assertIn(name, self.report.file.with_name(name).read_text())

    def test_a_run_that_is_killed_or_leaves_something_has_not_passed(self):
        self.report.begin()
        self.report.probe("a claim", "")
        self.assertRegex(self.report.file.read_text(), r"(?s)Result \| unfinished.*a claim \| ok.*It has not finished")
        self.report.cleaned_up(["arn:aws:s3:::bucket is not empty"])
        self.assertRegex(self.report.file.read_text(), r"(?s)Result \| failed.*\* ARN is not empty")
