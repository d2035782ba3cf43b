"""`make check-terraform`: the modules of the last commit, from a git URL outside the checkout, with real functions."""

import json
import subprocess
import tempfile
import time
import unittest
import uuid
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from types import SimpleNamespace

import orders
from auditor.observe import scan
from bootstrap import LOCAL, ROOT
from companions import Provider
from manual import BUSINESS, CONSUMER, FUNCTION, STAGE
from oncebox_dev.clients import clients, depth
from oncebox_dev.emulator import ARCHITECTURE, Emulator, http, variables
from oncebox_dev.permissions import Decisions
from tools import terraform_example
from tools.terraform import FOLDER, Configuration
from up import BINARIES

PATIENCE_SECONDS = 600


def order_placed(sku: str = "sku-01") -> dict:
    order = str(uuid.uuid4())
    data = {"order_id": order, "account_id": "account", "sku": sku, "quantity": 1, "amount_cents": orders.PRICES[sku]}
    event = {"specversion": "1.0", "id": order, "source": "test", "type": "OrderPlaced", "subject": order, "aggregatetype": "Order"}
    return event | {"sequence": "1", "data": data}


class Install(unittest.TestCase):
    def setUp(self):
        self.emulator = self.enterContext(Emulator(LOCAL))
        self.aws = clients(self.emulator.endpoint)
        self.pool = self.enterContext(ThreadPoolExecutor())

    def tearDown(self):
        self.assertEqual(Decisions(self.emulator.permission_log).read(), [])

    def test_two_stages_of_the_guide_apply_an_event_once_and_the_cli_keeps_them_apart(self):
        self.assertLessEqual(len(CONSUMER.splitlines()), 15)
        dev, prod = self.pool.map(self.deploy_guide, ("dev", "prod"))
        for system in (dev, prod):
            orders.create_account(system, "account", "owner")

        event = order_placed()
        for _ in range(2):
            self.aws["sqs"].send_message(QueueUrl=dev.queues["billing"], MessageBody=json.dumps(event))
            self.wait_until(lambda: depth(self.aws, dev.queues["billing"]) == 0)
        self.assertEqual([self.entries(system, "accounts") for system in (dev, prod)], [1, 0])
        self.write(prod, event)
        self.wait_until(lambda: self.entries(prod, "accounts") == 1)

        for system, other in ((dev, prod), (prod, dev)):
            self.oncebox(system, "doctor")
            self.assertEqual(scan(self.aws, system.tables["quarantine"]), [])
            self.assertNotIn(other.stack, self.oncebox(system, "status", "--json"))
        self.oncebox(dev, "pause", "billing", "--yes")
        mappings = [self.aws["lambda"].list_event_source_mappings(FunctionName=each.functions["billing"]) for each in (dev, prod)]
        self.assertEqual([each["EventSourceMappings"][0]["State"] for each in mappings], ["Disabled", "Enabled"])

    def test_events_of_the_first_minute_pass_two_consumers_that_emit_to_each_other(self):
        """inventory reserves an article, payment declines its price, and inventory puts it back."""
        payment, mail = Provider(BINARIES), Provider(BINARIES)
        http.open(f"{payment.url}/behave", json.dumps({"decline_from_cents": orders.DECLINED_FROM_CENTS}).encode()).close()
        parameters = {"Architecture": ARCHITECTURE, "PaymentUrl": payment.url, "MailUrl": mail.url, "SweepAfterSeconds": "20"}
        example = FOLDER / "examples" / "complete"
        deployed = self.pool.submit(terraform_example.deploy, self.aws, self.emulator, "shop", example, BINARIES, parameters, [])
        system = SimpleNamespace(aws=self.aws, tables={name: f"shop-{name}" for name in ("accounts", "stock", "outbox")})
        self.wait_until(lambda: deployed.done() or set(system.tables.values()) <= set(self.aws["dynamodb"].list_tables()["TableNames"]))
        orders.seed(system, [{"account_id": "account"}])

        written = 0
        while not self.aws["sns"].list_subscriptions()["Subscriptions"] and not deployed.done():
            self.write(system, order_placed(orders.GOLD))
            written += 1
            time.sleep(10)
        queues = deployed.result().queues.values()

        self.assertGreater(written, 0)
        self.wait_until(lambda: min(self.entries(system, table) for table in ("accounts", "stock")) >= 2 * written)
        self.wait_until(lambda: not any(depth(self.aws, queue) for queue in queues))
        self.assertEqual([self.entries(system, table) for table in ("accounts", "stock")], [2 * written] * 2)

    def deploy_guide(self, stage: str) -> SimpleNamespace:
        folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        commit = subprocess.check_output(["git", "rev-parse", "HEAD"], cwd=ROOT, text=True).strip()
        text = (STAGE + CONSUMER + FUNCTION).replace("URL", ROOT.as_uri()).replace("REV", commit).replace("arm64", ARCHITECTURE)
        (folder / "main.tf").write_text(text + BUSINESS)
        terraform_example.link_packages(BINARIES, folder / "target" / "lambda")
        configuration = Configuration(folder, self.emulator.endpoint)
        configuration.apply(f"-var=stage={stage}", "-var=alarm_email=none")
        return SimpleNamespace(**vars(terraform_example.names(configuration, f"shop-{stage}")), aws=self.aws)

    def write(self, system: SimpleNamespace, event: dict) -> None:
        aggregate = f"Order#{event['subject']}"
        texts = {"pk": aggregate, "sk": event["id"], "pending": aggregate, "route": "Order", "event_type": event["type"]}
        row = {name: {"S": value} for name, value in (texts | {"body": json.dumps(event)}).items()}
        numbers = {"sequence": {"N": "1"}, "created_at": {"N": str(time.time_ns() // 1_000_000)}}
        self.aws["dynamodb"].put_item(TableName=system.tables["outbox"], Item=row | numbers)

    def entries(self, system: SimpleNamespace, table: str) -> int:
        """Counts the changes of a table's balances."""
        return sum(row["entries"] for row in scan(self.aws, system.tables[table]))

    def oncebox(self, system: SimpleNamespace, *arguments: str) -> str:
        environment = variables(self.emulator.endpoint) | {"XDG_STATE_HOME": str(LOCAL / "state")}
        done = subprocess.run([BINARIES / "oncebox", "--system", system.stack, *arguments], env=environment, capture_output=True, text=True)
        self.assertEqual(done.returncode, 0, done.stdout + done.stderr)
        return done.stdout

    def wait_until(self, is_done) -> None:
        deadline = time.monotonic() + PATIENCE_SECONDS
        while not is_done():
            self.assertLess(time.monotonic(), deadline, f"nothing happens; see {self.emulator.log}")
            time.sleep(1)
