"""A cancel wins in every way to deploy, and the newest release's functions work with today's timers and heads.

Not named test_*.py, because it deploys seven stacks: `make check-timers` runs it by name.
"""

import json
import os
import shutil
import subprocess
import sys
import tempfile
import time
import unittest
from pathlib import Path
from types import SimpleNamespace

from build import OUT, ROOT, binaries_of, binaries_of_today, sources, today
from releases import NEWEST
from starter_test import STARTER, built
from stored import program_of_today, write

sys.path += [str(ROOT / "infra" / "local"), str(ROOT / "infra" / "dev")]
import orders  # noqa: E402
import timeouts  # noqa: E402
from auditor.observe import scan, unpublished  # noqa: E402
from demo import TEMPLATES  # noqa: E402
from oncebox_dev import stack  # noqa: E402
from oncebox_dev.binaries import Binaries  # noqa: E402
from oncebox_dev.clients import clients, depth, subscribe_queue  # noqa: E402
from oncebox_dev.emulator import ARCHITECTURE, Emulator, variables  # noqa: E402
from oncebox_dev.permissions import Decisions  # noqa: E402
from oncebox_dev.template import Template  # noqa: E402
from up import running  # noqa: E402

PATIENCE_SECONDS = 300  # only against a hang
NO_LOOK_AHEAD = f"--env={timeouts.FIRING}:TIMERS_LOOK_AHEAD_SECONDS=0"


class Trial(unittest.TestCase):
    def start(self, template, *arguments):
        self.system = self.enterContext(running(f"--binaries={binaries_of_today()}", f"--template={template}", *arguments))

    def rows(self, table):
        return scan(self.system.aws, self.system.tables[table])

    def enable(self, names, enabled):
        client = self.system.aws["lambda"]
        for name in names:
            for mapping in client.list_event_source_mappings(FunctionName=self.system.functions[name])["EventSourceMappings"]:
                client.update_event_source_mapping(UUID=mapping["UUID"], Enabled=enabled)

    def deploy(self, binaries, *names):
        packages = Binaries(binaries, OUT / "packages" / binaries.name)
        for name in names:
            package = packages.zip("outbox-sweeper" if name == timeouts.FIRING else name)
            self.system.aws["lambda"].update_function_code(FunctionName=self.system.functions[name], ZipFile=package.read_bytes())

    def wait_until(self, is_done):
        deadline = time.monotonic() + PATIENCE_SECONDS
        while not is_done():
            self.assertEqual([each for each in Decisions(Path(self.system.permission_log)).read() if "BatchGetItem" not in each], [])
            self.assertLess(time.monotonic(), deadline)
            time.sleep(0.3)

    def wait_for_depth(self, consumer, messages):
        self.wait_until(lambda: depth(self.system.aws, self.system.queues[consumer]) == messages)

    def oncebox(self, *arguments):
        environment = os.environ | variables(self.system.endpoint)
        return subprocess.run([binaries_of_today() / "oncebox", *arguments], env=environment, capture_output=True, text=True)


class Templates(Trial):
    """Two timers each place an order, and one is cancelled while its event waits for a consumer that emits nothing."""

    def charges(self, consumer):
        """Returns how often the kept order and the cancelled one were charged."""
        self.enable(self.system.queues, False)
        for name in ("kept", "cancelled"):
            orders.create_account(self.system, name, "nobody")
            self.set_timer(name)
        self.wait_until(lambda: timeouts.fire(self.system) or all("due_at" not in row for row in self.rows("timers")))
        self.wait_for_depth(consumer, 2)
        key = {"pk": {"S": "Order#cancelled"}, "sk": {"S": "OrderPlaced#later"}}
        self.system.aws["dynamodb"].delete_item(TableName=self.system.tables["timers"], Key=key)
        self.enable([consumer], True)
        self.wait_for_depth(consumer, 0)
        self.assertEqual(self.rows("quarantine"), [])
        balances = {row["account_id"]: row["balance_cents"] for row in self.rows("accounts")}
        return [orders.OPENING_BALANCE_CENTS - balances[name] for name in ("kept", "cancelled")]

    def set_timer(self, name):
        now = int(time.time() * 1000)
        data = {"order_id": name, "account_id": name, "sku": "sku-01", "quantity": 1, "amount_cents": 1}
        event = {"specversion": "1.0", "id": f"e-{name}", "source": "/test", "type": "OrderPlaced", "subject": name}
        event |= {"aggregatetype": "Order", "time": time.strftime("%FT%TZ", time.gmtime()), "data": data}
        texts = {"pk": f"Order#{name}", "sk": "OrderPlaced#later", "event_id": event["id"], "body": json.dumps(event)}
        texts |= {"route": "Order", "event_type": "OrderPlaced"}
        numbers = {"due_at": now, "due_shard": 0, "created_at": now}
        item = {name: {"S": text} for name, text in texts.items()} | {name: {"N": str(number)} for name, number in numbers.items()}
        self.system.aws["dynamodb"].put_item(TableName=self.system.tables["timers"], Item=item)

    def test_the_example_drops_the_cancelled_event(self):
        for name in ("sam", "cdk", "terraform"):
            with self.subTest(name):
                self.start(ROOT / TEMPLATES[name], "--providers", NO_LOOK_AHEAD)
                self.assertEqual(self.charges("billing"), [1, 0])
            self.doCleanups()

    def test_the_starter_drops_the_cancelled_event(self):
        folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        shutil.copytree(ROOT / STARTER / "oncebox", folder / "oncebox")
        (folder / "template.yaml").write_text((ROOT / STARTER / "template.yaml").read_text().replace("Timers: 'false'", "Timers: 'true'"))
        template = Template.read(folder / "template.yaml")
        template.set_variable(timeouts.FIRING, "TIMERS_LOOK_AHEAD_SECONDS", "0")
        emulator = self.enterContext(Emulator(ROOT / ".local"))
        aws = clients(emulator.endpoint)
        names = stack.deploy(aws, "shop", template, built("current", ROOT, today()), {"Architecture": ARCHITECTURE})
        self.system = SimpleNamespace(aws=aws, permission_log=emulator.permission_log, **vars(names))
        self.assertEqual(self.charges("charge-order"), [1, 0])

    def test_the_released_template_drops_it_too(self):
        self.start(sources(NEWEST) / TEMPLATES["sam"], "--providers", NO_LOOK_AHEAD)
        self.assertEqual(self.charges("billing"), [1, 0])


class Release(Trial):
    def overdue(self):
        return sum(row.get("overdue", 0) for row in self.rows("stock"))

    def fire_timer_of(self, order, setter, firer):
        """Leaves the timer's event in the queue of inventory, which then has today's code."""
        self.enable(["payment"], False)
        self.deploy(setter, "inventory")
        self.deploy(firer, timeouts.FIRING)
        orders.place(self.system, order)
        self.wait_until(lambda: any("due_at" in row for row in self.rows("timers")))
        self.wait_for_depth("payment", 1)
        self.wait_for_depth("inventory", 0)
        self.enable(["inventory"], False)
        self.wait_until(lambda: timeouts.fire(self.system) or all("due_at" not in row for row in self.rows("timers")))
        self.wait_for_depth("inventory", 1)
        self.deploy(binaries_of_today(), "inventory")

    def drain(self, *consumers):
        for name in consumers:
            self.enable([name], True)
            self.wait_for_depth(name, 0)
            self.wait_until(lambda: not unpublished(self.system))

    def test_its_timers_take_effect_once_and_its_cancel_wins(self):
        old, new = binaries_of(NEWEST), binaries_of_today()
        self.start(ROOT / TEMPLATES["sam"], "--providers", "--parameter=OutboxKeepDays=7",
                   NO_LOOK_AHEAD, "--env=inventory:PAYMENT_TIMEOUT_SECONDS=1")
        planned = orders.plan(orders.FEWEST)
        orders.seed(self.system, planned)
        self.deploy(old, "payment")
        for count, (setter, firer) in enumerate([(old, old), (old, new), (new, old)], 1):
            self.fire_timer_of(planned[count], setter, firer)
            self.drain("inventory", "payment")
            self.assertEqual(self.overdue(), count)

        # The payment of the release cancels a timer that today's code has fired.
        self.fire_timer_of(planned[0], new, new)
        self.drain("payment", "inventory")
        self.assertEqual(self.overdue(), 3)

        # All four timers are cancelled by now. A replay applies no event again, and no event counts as lost.
        for command in (["replay", "--consumer=inventory", "--yes"], ["reconcile"]):
            done = self.oncebox(*command, "--stack=oncebox")
            self.assertEqual(done.returncode, 0, done.stdout + done.stderr)
            self.drain("inventory")
        messages = [row for row in self.rows("quarantine") if not row["pk"].startswith("audit#")]
        self.assertEqual((self.overdue(), messages), (3, []))

    def test_its_relay_publishes_rows_that_have_a_head(self):
        self.start(ROOT / "infra" / "fifo.yaml")
        self.enable(self.system.queues, False)
        self.deploy(binaries_of(NEWEST), "outbox-relay")
        observer = subscribe_queue(self.system.aws, "observer", self.system.topics["orders"])
        # This stack routes orders.
        rows = json.loads(json.dumps(write(program_of_today())["since_heads"]["outbox"]).replace("Account", "Order"))
        puts = [{"Put": {"TableName": self.system.tables["outbox"], "Item": row | {"region": {"S": self.system.region}}}} for row in rows]
        self.system.aws["dynamodb"].transact_write_items(TransactItems=puts)
        self.wait_until(lambda: not self.rows("outbox"))
        messages = self.system.aws["sqs"].receive_message(QueueUrl=observer, MaxNumberOfMessages=10)["Messages"]
        self.assertEqual([json.loads(each["Body"])["data"]["number"] for each in messages], [1, 2, 3])
        self.assertEqual(self.rows("quarantine"), [])
