"""Plans routes to resources whose ARNs the plan does not know yet, among them the queue of a consumer that emits events."""

import json
import shutil
import tempfile
import unittest
from pathlib import Path

from bootstrap import LOCAL
from oncebox_dev.emulator import Emulator
from tools.terraform import FOLDER, Configuration, changes, errors

RESOURCES = """
module "tables" {
  source = "./modules/tables"
  name   = "shop"
}
module "outbox" {
  source          = "./modules/outbox"
  tables          = module.tables.tables
  subscriptions   = [module.ledger.subscription]
  relay           = { s3_bucket = "code", s3_key = "relay.zip" }
  sweeper         = { s3_bucket = "code", s3_key = "sweeper.zip" }
  alarm_topic_arn = "arn:aws:sns:us-east-1:000000000000:alarms"
  keep_days       = 0
  routes = {
    Order   = [{ own_topic = true }, { topic = aws_sns_topic.audit.arn }]
    Invoice = [{ queue = module.ledger.queue_arn, max_bytes = 65536 }]
    Parcel  = [{ bus = aws_cloudwatch_event_bus.partners.arn }]
  }
}
module "ledger" {
  source    = "./modules/consumer"
  name      = "ledger"
  function  = aws_lambda_function.ledger
  shared    = module.outbox.shared
  outbox    = module.outbox.table
  timers    = null
  emits     = ["Parcel"]
  subscribe = false
  senders   = module.outbox.publisher_roles
}
resource "aws_lambda_function" "ledger" {
  function_name = "ledger"
  role          = "arn:aws:iam::000000000000:role/ledger"
  runtime       = "provided.al2023"
  handler       = "bootstrap"
  s3_bucket     = "code"
  s3_key        = "ledger.zip"
  timeout       = 5
  environment { variables = module.ledger.environment }
}
resource "aws_sns_topic" "audit" { name = "audit" }
resource "aws_cloudwatch_event_bus" "partners" { name = "partners" }

# A consumer of a system without the module outbox.
module "alone" {
  source           = "./modules/consumer"
  name             = "alone"
  timers           = null
  create_log_group = false
  subscribe        = false
  sender_rules     = ["arn:aws:events:us-east-1:000000000000:rule/partners/parcels"]
  event_types      = ["ParcelBooked"]
  function         = { function_name = "alone", arn = "arn:aws:lambda:us-east-1:000000000000:function:alone", role = "alone", timeout = 5 }
  shared = merge(module.tables.tables, {
    topic_arn       = "arn:aws:sns:us-east-1:000000000000:other"
    alarm_topic_arn = "arn:aws:sns:us-east-1:000000000000:alarms"
    senders         = [], keep_days = 0, log_retention_days = 30
  })
}
"""
QUEUE = "arn:aws:sqs:us-east-1:000000000000:archive"
WRONG = {
    "no_route": ({}, "must be a list of"),
    "no_destination": ({"Order": []}, "must be a list of"),
    "only_an_arn": ({"Order": [QUEUE]}, "must be a list of"),
    "misspelt_setting": ({"Order": [{"queue": QUEUE, "maxbytes": 5}]}, "must be a list of"),
    "url": ({"Order": [{"queue": "https://sqs.us-east-1.amazonaws.com/000000000000/archive"}]}, "not names or URLs"),
    "other_kind": ({"Order": [{"topic": QUEUE}]}, "not names or URLs"),
}


class Routes(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        copied = Path(cls.enterClassContext(tempfile.TemporaryDirectory()), "terraform")
        cls.folder = shutil.copytree(FOLDER, copied, ignore=shutil.ignore_patterns(".terraform*"))
        shutil.copy(cls.folder / "modules" / "tables" / "versions.tf", cls.folder)
        (cls.folder / "main.tf").write_text(RESOURCES)
        code = {"s3_bucket": "code", "s3_key": "code.zip"}
        common = {"source": "./modules/outbox", "tables": "${module.tables.tables}", "subscriptions": [], "relay": code, "sweeper": code}
        # A wrong constant would end the plan before it has looked at the other modules.
        wrong = {
            "variable": {name: {"default": routes} for name, (routes, _) in WRONG.items()},
            "module": {name: common | {"alarm_topic_arn": "alarms", "keep_days": 0, "routes": f"${{var.{name}}}"} for name in WRONG},
        }
        (cls.folder / "wrong.tf.json").write_text(json.dumps(wrong, indent=1))
        cls.planned = Configuration(cls.folder, cls.enterClassContext(Emulator(LOCAL)).endpoint).plan()

    def test_routes_to_new_resources_and_to_a_consumer_form_no_cycle(self):
        self.assertEqual([each for each in errors(self.planned) if each.get("range", {}).get("filename") != "wrong.tf.json"], [])
        for alarm in ("delivery-0", "invalid-attributes-0"):
            self.assertIn(f'module.outbox.module.alarms.aws_cloudwatch_metric_alarm.this["{alarm}"]', changes(self.planned))

    def test_a_consumer_has_the_alarm_on_mistakes_only_without_the_outbox(self):
        owners = {each.split(".")[1] for each in changes(self.planned) if each.endswith('["mistakes"]')}
        self.assertEqual(owners - WRONG.keys(), {"outbox", "alone"})

    def test_a_consumer_of_a_rule_can_have_the_alarm_on_events_without_a_handler(self):
        self.assertIn('module.alone.module.alarms.aws_cloudwatch_metric_alarm.this["unhandled"]', changes(self.planned))

    def test_wrong_routes_are_refused(self):
        for name, (_, remedy) in WRONG.items():
            with self.subTest(name):
                found = [each["detail"] for each in errors(self.planned) if f"var.{name}}}" in each.get("snippet", {}).get("code", "")]
                self.assertIn(remedy, " ".join(found))
