"""`make check-terraform`: a router, a timer, a call and an API that only reads work with the settings that their pages name."""

import json
import re
import unittest
import urllib.error
import urllib.request

import manual
import orders
from auditor.observe import ledger
from bootstrap import LOCAL
from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials
from companions import Provider
from manual import row, settings, with_settings
from oncebox_dev.emulator import OPERATOR, REGION, SECRET_ACCESS_KEY, Emulator, http
from oncebox_dev.permissions import Decisions
from oncebox_dev.routes import function_urls
from stage import Stage, function, order_api, table
from tools.terraform import changes, errors
from up import BINARIES

ORDERS = [{"account_id": f"a-{number}", "sku": "sku-01", "quantity": 1, "price_cents": orders.PRICES["sku-01"]} for number in range(12)]
CALLER, ITS_FUNCTION = map(settings, row("http-calls.md", "Set up the provider", "Terraform"))
TIMERS = settings(row("timers.md", "Turn timers on", "Terraform")[1])
TOKEN = """
resource "aws_secretsmanager_secret" "token" {}
resource "aws_secretsmanager_secret_version" "token" {
  secret_id     = aws_secretsmanager_secret.token.id
  secret_string = "demo"
}
"""


def consumer(name, event_types, values):
    return with_settings(manual.CONSUMER.replace("billing", name), values | {"event_types": json.dumps(event_types)})


def timer():
    """inventory sets a timer for each order, and counts its events."""
    [switch] = manual.samples("Add timers")
    module = consumer("inventory", ["OrderPlaced", "PaymentOverdue"], TIMERS)
    return switch + module + function("inventory", ["stock"], PAYMENT_TIMEOUT_SECONDS=10)


def call(url):
    [emits] = row("terraform.md", "Add a consumer", "emits events")
    secret = "aws_secretsmanager_secret.token.arn"
    payment = function("payment", [], ["secretsmanager:GetSecretValue"], [secret], PAYMENT_URL=f'"{url}"', PAYMENT_TOKEN_SECRET=secret)
    return consumer("payment", ["StockReserved"], CALLER | TIMERS | settings(emits)) + with_settings(payment, ITS_FUNCTION) + TOKEN


def reader():
    steps = manual.section("terraform.md", "An API that only reads")
    [policy] = re.findall(r"policy `(\w+)`", steps)
    [url] = re.findall(r'(?s)(resource "aws_lambda_function_url".*?) +depends_on', order_api())
    browse = function("catalog-browse", ["view", "counts"], re.findall(r"dynamodb:\w+", steps))
    return f"""
{browse.replace("module.catalog_browse.environment, ", "")}
{url.replace("order_api", "catalog_browse")}}}
resource "aws_iam_role_policy_attachment" "log" {{
  role       = aws_iam_role.catalog_browse.name
  policy_arn = "arn:aws:iam::aws:policy/service-role/{policy}"
}}
{table("view", "sku")}
{table("counts", "category")}
"""


class Pages(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.provider = Provider(BINARIES)
        base = manual.STAGE.replace("module.billing.subscription", "module.inventory.subscription, module.payment.subscription")
        text = base + table("accounts", "account_id") + order_api() + timer() + call(cls.provider.url) + reader()
        cls.stage = Stage(cls.enterClassContext(Emulator(LOCAL)), text)

    def tearDown(self):
        self.assertEqual(Decisions(self.stage.emulator.permission_log).read(), [])

    def get(self, name, path):
        [url] = function_urls(self.stage.aws, self.stage.functions[name])
        request = AWSRequest("GET", f"{self.stage.emulator.endpoint}/_aws/lambda-url/{url}{path}")
        SigV4Auth(Credentials(OPERATOR, SECRET_ACCESS_KEY), "lambda", REGION).add_auth(request)
        with http.open(urllib.request.Request(request.url, headers=dict(request.headers))) as response:
            return json.load(response)

    def enable_payment(self, enabled):
        client = self.stage.aws["lambda"]
        [mapping] = client.list_event_source_mappings(FunctionName=self.stage.functions["payment"])["EventSourceMappings"]
        client.update_event_source_mapping(UUID=mapping["UUID"], Enabled=enabled)

    def test_a_repeated_request_causes_one_order_one_call_and_one_timer(self):
        stage = self.stage
        orders.seed(stage, ORDERS)
        # A payment would cancel the timer of its order.
        self.enable_payment(False)
        # This router needs its caller's identity, which the emulator's function URLs do not pass on.
        placed = [orders.place(stage, order) for order in ORDERS]
        self.assertEqual([orders.place(stage, order) for order in ORDERS], placed)

        stage.wait_until(lambda: sum(each.get("overdue", 0) for each in stage.rows("stock")) >= len(placed))
        self.enable_payment(True)
        for name in ("inventory", "payment"):
            stage.oncebox("replay", "--consumer", name, "--yes")
        stage.settle()

        self.assertCountEqual([each["order_id"] for each in stage.rows("orders")], placed)
        self.assertCountEqual([each["body"]["order_id"] for each in ledger(self.provider.url) if each["work"] == "done"], placed)
        self.assertEqual([(each["entries"], each["overdue"]) for each in stage.rows("stock") if each["entries"]], [(len(placed),) * 2])
        emitted = ["OrderPlaced", "StockReserved", "PaymentCaptured", "PaymentOverdue"] * len(placed)
        self.assertCountEqual([each["event_type"] for each in stage.rows("outbox")], emitted)
        waiting = [each for each in stage.rows("timers") if "due_at" in each]
        self.assertEqual([stage.quarantined(), stage.rows("pending-calls"), waiting], [[], [], []])

    def test_the_router_answers_at_its_url(self):
        with self.assertRaises(urllib.error.HTTPError) as refused:
            self.get("order-api", "/orders")
        with refused.exception as response:
            self.assertEqual((response.code, response.headers["Allow"]), (405, "POST"))

    def test_an_api_reads_without_a_module(self):
        self.stage.aws["dynamodb"].put_item(TableName=self.stage.tables["counts"], Item={"category": {"S": "pans"}, "products": {"N": "3"}})
        self.assertEqual(self.get("catalog-browse", "/categories/pans"), {"products": 3})

    def test_the_doctor_and_a_second_plan_find_nothing(self):
        self.stage.oncebox("doctor")
        second = self.stage.terraform.plan()
        self.assertEqual((changes(second), errors(second)), ({}, []))

    def test_both_pages_name_the_same_settings_for_calls(self):
        self.assertEqual(settings(*row("terraform.md", "Add a consumer", "calls a provider")), CALLER | ITS_FUNCTION)
