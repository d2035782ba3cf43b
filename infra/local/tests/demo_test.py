"""The demo as a test: it passes as it is, also with CDK and as in an account, and the audit catches each sabotage. Needs the built functions
and the template of `cdk synth`.

Not named test_*.py: it takes some minutes and a build, so `make test-all` runs it by name (`python -m tests.demo_test`).
"""

import json
import os
import subprocess
import sys
import unittest
from concurrent.futures import ThreadPoolExecutor

from bootstrap import HERE, ROOT, TARGET
from demo import TEMPLATES
from stack import HTTP_TIMEOUT
from up import running

from .unreliable import Stale

BINARIES = os.environ.get("BINARIES") or str(TARGET / "debug")
SECONDS = 1800  # only against a hang; the demo itself ends when it makes no progress
# Other programs read these.
KEYS = """orders events_written events_published duplicate_publishes deliveries duplicates_absorbed quarantined dead_letters
effects_expected effects_applied lost double_applied unexplained mistakes
publish_lag_p50_ms publish_lag_p99_ms effect_lag_p50_ms effect_lag_p99_ms timers_fired timers_cancelled permission_checks permissions_denied folded
stack"""


def demo(sabotage: str, **variables: str) -> tuple[int, dict, str]:
    done = subprocess.run(
        [sys.executable, str(HERE / "demo.py"), "--binaries", BINARIES],
        env=os.environ | {"ORDERS": "60", "SABOTAGE": sabotage, "KEEP": "", "STACK": "", "ACCOUNT": ""} | variables,
        capture_output=True,
        text=True,
        timeout=SECONDS,
    )
    text = done.stdout + done.stderr
    last = done.stdout.strip().splitlines()[-1:]
    return done.returncode, json.loads(last[0]) if last and last[0].startswith("{") else {}, text


def findings_of_doctor() -> list[dict]:
    """What `oncebox doctor` finds in the CDK example."""
    with running("--template", str(ROOT / TEMPLATES["cdk"]), "--binaries", BINARIES) as system:
        for queue in system.queues.values():  # which have shorter timeouts than in the template, so that the demo is fast
            system.aws["sqs"].set_queue_attributes(QueueUrl=queue, Attributes={"VisibilityTimeout": str(6 * HTTP_TIMEOUT)})
        environment = {"AWS_ENDPOINT_URL": system.endpoint, "AWS_REGION": system.region, "ONCEBOX_STACK": "oncebox",
                       "AWS_ACCESS_KEY_ID": system.operator_access_key_id, "AWS_SECRET_ACCESS_KEY": system.secret_access_key}
        done = subprocess.run([f"{BINARIES}/oncebox", "doctor", "--json"], env=os.environ | environment, capture_output=True, text=True)
        return json.loads(done.stdout)["findings"]


def demo_in_account() -> tuple[tuple[int, dict, str], dict, dict, set]:
    """The emulator is the account, which has a stack of the same template already. Returns also what had a name before and after.

    CloudFormation's first answers after each creation, update and deletion are stale.
    """
    with running("--binaries", BINARIES) as other, Stale(other.endpoint) as stale:
        before = names(other.aws)
        done = demo("", ACCOUNT="1", YES="1", ORDERS="20", QUIET_SECONDS="2", REPORT=os.devnull, AWS_ENDPOINT_URL=other.endpoint, AWS_REGION=other.region,
                    AWS_ACCESS_KEY_ID=other.access_key_id, AWS_SECRET_ACCESS_KEY=other.secret_access_key, AWS_ENDPOINT_URL_CLOUDFORMATION=stale.endpoint)
        return done, before, names(other.aws), set(stale.served)


def names(aws: dict) -> dict[str, list[str]]:
    return {
        "stacks": sorted(each["StackName"] for each in aws["cloudformation"].describe_stacks()["Stacks"]),
        "functions": sorted(each["FunctionName"] for each in aws["lambda"].list_functions()["Functions"]),
        "tables": sorted(aws["dynamodb"].list_tables()["TableNames"]),
        "queues": sorted(aws["sqs"].list_queues()["QueueUrls"]),
        "topics": sorted(each["TopicArn"] for each in aws["sns"].list_topics()["Topics"]),
        "buckets": sorted(each["Name"] for each in aws["s3"].list_buckets()["Buckets"]),
        "alarms": sorted(each["AlarmName"] for each in aws["cloudwatch"].describe_alarms(MaxRecords=100)["MetricAlarms"]),
        "logs": sorted(each["logGroupName"] for each in aws["logs"].describe_log_groups()["logGroups"]),
    }


class Demo(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        # In parallel, because each run mostly waits for retries.
        with ThreadPoolExecutor(4) as pool:
            account, findings = pool.submit(demo_in_account), pool.submit(findings_of_doctor)
            cdk = pool.submit(demo, "", STACK="cdk", ORDERS="20")
            cls.runs = dict(zip(("", "no-inbox", "ack-first"), pool.map(demo, ("", "no-inbox", "ack-first"))))
        cls.account, cls.findings, cls.cdk = account.result(), findings.result(), cdk.result()

    def test_in_an_account_everything_is_removed_and_other_stacks_stay(self):
        (status, keys, text), before, after, stale = self.account
        self.assertEqual(status, 0, text)
        self.assertEqual((keys["orders"], keys["lost"], keys["double_applied"]), (20, 0, 0))
        self.assertIn("runs in account 000000000000", text)
        self.assertIn("ok      a timer fires and reaches its consumer", text)
        self.assertEqual(after, before)
        self.assertEqual(stale, {"CreateStack", "UpdateStack", "DeleteStack"})

    def test_the_stack_of_cdk_works_too(self):
        status, keys, text = self.cdk
        self.assertEqual(status, 0, text)
        self.assertEqual((keys["orders"], keys["lost"], keys["double_applied"]), (20, 0, 0))
        self.assertEqual(self.findings, [])

    def test_nothing_is_lost_and_nothing_applied_twice(self):
        status, keys, text = self.runs[""]
        self.assertEqual(status, 0, text)
        self.assertEqual(list(keys), KEYS.split())
        self.assertEqual((keys["orders"], keys["lost"], keys["double_applied"]), (60, 0, 0))
        self.assertEqual((keys["effects_applied"], keys["mistakes"]), (keys["effects_expected"], 0))
        self.assertEqual(keys["events_published"], keys["events_written"])
        self.assertGreater(keys["duplicates_absorbed"], 0)
        self.assertGreater(keys["duplicate_publishes"], 0)
        self.assertGreater(keys["timers_fired"], 0)
        self.assertGreater(keys["folded"], 0)
        for what in ("publish", "effect"):
            self.assertLess(0, keys[f"{what}_lag_p50_ms"], text)
            self.assertLessEqual(keys[f"{what}_lag_p50_ms"], keys[f"{what}_lag_p99_ms"], text)

    def test_the_report_fits_a_screen_and_explains_the_quarantine(self):
        _, _, text = self.runs[""]
        report = text[text.index("Injected faults") : text.index('{"orders"')]
        self.assertLessEqual(len(report.splitlines()), 24, report)
        self.assertIn("10  malformed: the demo sent bodies that are not JSON", report)
        self.assertIn("KEEP=1 make demo", report)

    def test_permissions_are_checked_and_none_is_missing(self):
        for _, keys, text in (self.runs[""], self.cdk):
            self.assertGreater(keys["permission_checks"], 0, text)
            self.assertEqual(keys["permissions_denied"], 0, text)

    def test_without_the_inbox_effects_are_doubled_and_the_audit_says_so(self):
        status, keys, text = self.runs["no-inbox"]
        self.assertEqual(status, 1, text)
        self.assertGreater(keys["double_applied"], 0, text)
        # Effects are doubled, and nothing else is wrong.
        self.assertEqual((keys["lost"], keys["unexplained"]), (0, 0), text)

    def test_with_the_ack_before_the_commit_effects_are_lost_and_the_audit_says_so(self):
        status, keys, text = self.runs["ack-first"]
        self.assertEqual(status, 1, text)
        self.assertGreater(keys["lost"], 0, text)


if __name__ == "__main__":
    unittest.main()
