"""Plans the consumer of examples/ledger/README.md, which has no outbox, with a FIFO topic of another account."""

import json
import re
import tempfile
import unittest
from pathlib import Path

from bootstrap import LOCAL, ROOT
from oncebox_dev.emulator import Emulator
from tools.terraform import FOLDER, Configuration, errors

[SAMPLE] = re.findall(r"^```hcl\n(.*?)^```", (ROOT / "examples/ledger/README.md").read_text(), re.MULTILINE | re.DOTALL)
TOPIC = "arn:aws:sns:us-east-1:111122223333:shop-events.fifo"
STANDARD_TOPIC = TOPIC.removesuffix(".fifo")
# What the page leaves to its reader.
REST = """
variable "shop_topic_arn" {}
variable "operator_role_arn" { default = "arn:aws:iam::000000000000:role/operator" }

module "tables" {
  source = "git::URL//infra/terraform/modules/tables?ref=REV"
  name   = "ledger"
}

resource "aws_sns_topic" "alarms" {}

resource "aws_lambda_function" "book_order" {
  function_name = "book-order"
  role          = "arn:aws:iam::000000000000:role/book-order"
  runtime       = "provided.al2023"
  handler       = "bootstrap"
  timeout       = 5
  s3_bucket     = "code"
  s3_key        = "book-order.zip"

  environment {
    variables = module.book_order.environment
  }
}
"""
# A second consumer, which admits a bucket. The plan shows its queue's policy only if it knows the ARN of the inbox.
WITH_BUCKET = SAMPLE.replace('module "book_order" {', 'module "labels" {\n sender_buckets = ["arn:aws:s3:::labels"]').replace(
    "keep_days", 'inbox = { name = "inbox", arn = "arn:aws:dynamodb:us-east-1:000000000000:table/inbox" }\n keep_days'
).replace("aws_lambda_function.book_order", '{ function_name = "labels", arn = "labels", role = "labels", timeout = 5 }')
FIFO_ONLY = SAMPLE.replace('module "book_order" {', 'module "fifo_only" {\n fifo_only = true')
NOT_FIFO = FIFO_ONLY.replace('"fifo_only"', '"not_fifo"').replace("var.shop_topic_arn", json.dumps(STANDARD_TOPIC))


class Services(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        folder = Path(cls.enterClassContext(tempfile.TemporaryDirectory()))
        (folder / "oncebox").symlink_to(FOLDER)
        text = SAMPLE + REST + WITH_BUCKET + FIFO_ONLY + NOT_FIFO
        text = text.replace("git::URL//infra/terraform", "./oncebox").replace("?ref=REV", "")
        (folder / "main.tf").write_text(text)
        terraform = Configuration(folder, cls.enterClassContext(Emulator(LOCAL)).endpoint)
        failures = errors(terraform.plan("-out=plan", f"-var=shop_topic_arn={TOPIC}"))
        assert not failures, failures
        changes = json.loads(terraform.run("show", "-json", "plan"))["resource_changes"]
        cls.planned = {each["address"]: each["change"]["after"] for each in changes}

    def test_the_sample_subscribes_a_fifo_queue(self):
        self.assertEqual(self.planned["module.book_order.aws_sns_topic_subscription.fifo[0]"]["topic_arn"], TOPIC)

    def subscriptions(self, module):
        prefix = f"module.{module}.aws_sns_topic_subscription."
        return {address.removeprefix(prefix): each["topic_arn"] for address, each in self.planned.items() if address.startswith(prefix)}

    def test_by_default_both_subscriptions_keep_their_released_addresses(self):
        self.assertEqual(self.subscriptions("book_order"), {"this[0]": STANDARD_TOPIC, "fifo[0]": TOPIC})

    def test_fifo_only_needs_no_standard_topic(self):
        self.assertEqual(self.subscriptions("fifo_only"), {"fifo[0]": TOPIC})

    def test_fifo_only_keeps_the_subscription_if_the_topic_is_not_fifo(self):
        self.assertEqual(self.subscriptions("not_fifo"), {"this[0]": STANDARD_TOPIC})

    def test_a_queue_admits_the_buckets_of_its_own_account_and_not_those_of_the_topic(self):
        statements = json.loads(self.planned["module.labels.aws_sqs_queue.this"]["policy"])["Statement"]
        [buckets] = [each for each in statements if each["Principal"] == {"Service": "s3.amazonaws.com"}]
        self.assertEqual(buckets["Condition"]["StringEquals"], {"aws:SourceAccount": "000000000000"})
