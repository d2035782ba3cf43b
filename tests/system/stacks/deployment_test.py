"""The nested applications with the real relay and sweeper, on the emulator. `make test-all` runs this by name, because it needs a build."""

import contextlib
import io
import json
import os
import re
import shutil
import tempfile
import time
import unittest
import zipfile
from pathlib import Path

from account import PROBES
from account_check import probes
from account_check.probes_of_attributes import Escapes
from account_check.probes_of_dead_letters import DeadLetters
from bootstrap import LOCAL, TARGET
from oncebox_dev import stack as stacks
from oncebox_dev.binaries import Binaries
from oncebox_dev.clients import clients, depth, invoke
from oncebox_dev.emulator import Emulator
from oncebox_dev.stack import Names
from oncebox_dev.template import Template
from stack import deploy, remove
from up import PARAMETERS

from system.stacks.test_applications import STARTER, TEMPLATE, second_consumer, with_parameters, with_resources

BINARIES = Path(os.environ.get("BINARIES") or TARGET / "debug")


class Deployment(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.aws = clients(cls.enterClassContext(Emulator(LOCAL)).endpoint)

    def test_each_probe_passes_and_wrong_policies_fail_theirs(self):
        names = deploy(self.aws, "probes", PROBES, BINARIES, PARAMETERS, [])
        with contextlib.redirect_stdout(io.StringIO()) as printed:
            probes.run(self.aws, names)
        self.assertEqual(re.findall(r"(?m)^\w+", printed.getvalue()), ["ok"] * 10)

        role = self.aws["lambda"].get_function_configuration(FunctionName=names.functions["probe"])["Role"].rpartition("/")[2]
        wide = '{"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Action": "dynamodb:*", "Resource": "*"}]}'
        self.aws["iam"].put_role_policy(RoleName=role, PolicyName="wide", PolicyDocument=wide)
        for each in self.aws["sns"].list_subscriptions_by_topic(TopicArn=names.topics["events"])["Subscriptions"]:
            self.aws["sns"].unsubscribe(SubscriptionArn=each["SubscriptionArn"])
        with contextlib.redirect_stdout(io.StringIO()) as printed, self.assertRaisesRegex(RuntimeError, "7 of the probes failed"):
            probes.run(self.aws, names, patience=0)
        self.assertIn("FAILED  a transaction with another consumer's inbox row is denied: it was allowed", printed.getvalue())
        self.assertEqual([probes.verdict(problem) for _, problem in Escapes(self.aws, names, 0).results()], ["FAILED", "noted"])

    def test_the_probes_of_dead_letters_notice_a_refused_move_and_leave_no_queue(self):
        aws = clients(self.aws["sqs"].meta.endpoint_url)
        self.assertEqual([problem for _, problem in DeadLetters(aws, Names("moved"), 60).results()], ["", ""])
        aws["sqs"].meta.events.register("provide-client-params.*.StartMessageMoveTask", lambda params, **_: params.update(SourceArn="x"))
        self.assertEqual([probes.verdict(problem) for _, problem in DeadLetters(aws, Names("refused"), 60).results()], ["ok", "FAILED"])
        for stack in ("moved", "refused"):
            remove(aws, stack)
            self.assertEqual(aws["sqs"].list_queues(QueueNamePrefix=stack).get("QueueUrls", []), [])

    def test_the_clean_up_continues_after_a_queue_that_is_listed_but_gone_and_after_an_error(self):
        aws = clients(self.aws["sqs"].meta.endpoint_url)
        gone, left = (aws["sqs"].create_queue(QueueName=f"removed-{name}")["QueueUrl"] for name in ("gone", "left"))
        aws["sqs"].delete_queue(QueueUrl=gone)
        aws["s3"].create_bucket(Bucket="removed")
        aws["sqs"].meta.events.register("after-call.sqs.ListQueues", lambda parsed, **_: parsed["QueueUrls"].insert(0, gone))
        # The deletion of the stack fails before it is sent.
        aws["cloudformation"].meta.events.register("provide-client-params.*.DeleteStack", lambda params, **_: params.clear())
        [problem] = remove(aws, "removed")
        self.assertIn("StackName", problem)
        self.assertNotIn(left, self.aws["sqs"].list_queues().get("QueueUrls", []))
        self.assertNotIn("removed", [each["Name"] for each in aws["s3"].list_buckets()["Buckets"]])

    def project(self) -> Path:
        folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        shutil.copytree(STARTER / "oncebox", folder / "oncebox")
        for name in ("outbox-relay", "outbox-sweeper"):
            (folder / name).symlink_to(BINARIES / name)
        for name in ("place-order", "charge-order", "ship-order"):  # without code, so their messages stay in the queues
            (folder / name).mkdir()
            with zipfile.ZipFile(folder / name / "bootstrap.zip", "w") as archive:
                archive.writestr("bootstrap", "")
        return folder

    def test_in_development_a_fifo_topic_gets_its_events_within_two_minutes_after_a_failed_publish(self) -> None:
        folder, aws = self.project(), clients(self.enterContext(Emulator(LOCAL, is_development=True)).endpoint)
        (folder / "template.yaml").write_text(TEMPLATE.replace("Fifo: 'false'", "Fifo: 'true'"))
        names = stacks.deploy(aws, "ordered", Template.read(folder / "template.yaml"), Binaries(folder, folder / "zips"), PARAMETERS)
        table = names.tables["outbox"]

        def commit() -> None:
            put = probes.event_row(table, "OrderPlaced", "Order", created_at={"N": str(int(time.time() * 1000))})
            sk = put["Item"]["sk"]["S"]
            put["Item"] |= {"commit_position": {"S": f"{sk}.00"}, "pending": put["Item"]["pk"]}
            rows = json.dumps([{"sk": sk, "route": "Order", "type": "OrderPlaced"}])
            head = {"pk": put["Item"]["pk"], "sk": {"S": "#head"}, "rows": {"S": rows}, "published_at": put["Item"]["created_at"]}
            aws["dynamodb"].transact_write_items(TransactItems=[{"Put": put}, {"Put": {"TableName": table, "Item": head}}])

        def wait_until_rows_have(attribute: str) -> None:
            deadline = time.monotonic() + 120
            while not all(attribute in row for row in aws["dynamodb"].scan(TableName=table)["Items"] if "body" in row):
                self.assertLess(time.monotonic(), deadline, f"a row has no {attribute}")
                time.sleep(0.2)

        role = aws["lambda"].get_function_configuration(FunctionName=names.functions["outbox-relay"])["Role"].rpartition("/")[2]
        denial = json.dumps({"Version": "2012-10-17", "Statement": [{"Effect": "Deny", "Action": "sns:*", "Resource": "*"}]})
        aws["iam"].put_role_policy(RoleName=role, PolicyName="outage", PolicyDocument=denial)
        commit()
        wait_until_rows_have("stream_position")
        self.assertTrue(any("pending" in row for row in aws["dynamodb"].scan(TableName=table)["Items"]))
        commit()
        aws["iam"].delete_role_policy(RoleName=role, PolicyName="outage")
        wait_until_rows_have("published_at")

    def test_events_of_two_consumers_that_emit_to_each_other_wait_until_both_have_subscribed(self):
        folder = self.project()

        def apply(operation, text):
            (folder / "template.yaml").write_text(text)
            return operation(self.aws, "mutual", Template.read(folder / "template.yaml"), Binaries(folder, folder / "zips"), PARAMETERS)

        def sweep(names):
            with contextlib.suppress(RuntimeError):  # a sweep that cannot publish can fail
                invoke(self.aws, names.functions["outbox-sweeper"], {})
            return sum("published_at" not in row for row in self.aws["dynamodb"].scan(TableName=names.tables["outbox"])["Items"])

        first = with_parameters(TEMPLATE, "EventTypes: Shipped\n        Emits: Order")
        second = with_parameters(second_consumer("how-to/consumer.md"), "EventTypes: Charged\n        Emits: Order")
        # The stack in the middle of its creation or deletion: one consumer is live, and the other has no subscription.
        names = apply(stacks.deploy, re.sub(r"(?s)\n  Publishing:\n.*?Outputs.Publishers", "", first).replace("DependsOn: Publishing", ""))
        for event_type in ("Charged", "Shipped"):
            self.aws["dynamodb"].put_item(**probes.event_row(names.tables["outbox"], event_type, "Order"))
        self.assertEqual(sweep(names), 2)

        whole = with_resources(first, second).replace("[ChargeOrder]", "[ChargeOrder, ShipOrder]")
        names = apply(stacks.update, whole.replace("  ChargeOrderFunction:\n", "  ChargeOrderFunction:\n    DependsOn: ShipOrder\n"))
        self.assertEqual(sweep(names), 0)
        for queue in ("charge-order", "ship-order"):
            self.assertGreater(depth(self.aws, names.queues[queue]), 0, queue)


if __name__ == "__main__":
    unittest.main()
