"""The starter of the newest release upgrades by the steps in steps.patch, rolls back and upgrades again, while a client places orders.

Not named test_*.py, because it builds the starter twice: `make check-upgrade` runs it by name.
"""

import base64
import hashlib
import json
import shutil
import sys
import tempfile
import threading
import time
import unittest
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from types import SimpleNamespace

from build import OUT, ROOT, Package, for_each, released, sources, today
from releases import NEWEST
from steps import with_steps

sys.path += [str(ROOT / "infra" / "local"), str(ROOT / "infra" / "dev")]
from auditor.observe import AuditQueue, scan, unpublished  # noqa: E402
from oncebox_dev import stack  # noqa: E402
from oncebox_dev.binaries import Binaries  # noqa: E402
from oncebox_dev.clients import clients, depth, invoke  # noqa: E402
from oncebox_dev.emulator import ARCHITECTURE, Emulator  # noqa: E402
from oncebox_dev.permissions import Decisions  # noqa: E402
from oncebox_dev.template import Template  # noqa: E402
from orders import REQUEST, SEND_AGAIN  # noqa: E402
from throttling import retried  # noqa: E402

STARTER = Path("templates", "starter")
ORDERS_PER_TURN = 10
PATIENCE_SECONDS = 300  # only against a hang


def built(name, checkout, crates):
    """Builds the functions of a checkout's starter with these libraries."""
    project, folder = Package(checkout / STARTER), OUT / "starter" / name
    crates = project.library(folder, crates)
    for_each(project.folder.glob("src/bin/*.rs"), lambda main: project.compile(main, folder / main.stem, crates))
    return Binaries(folder, OUT / "packages" / "starter")


class Starter(unittest.TestCase):
    def test_nothing_is_lost_or_applied_twice_forward_and_back(self):
        release, stepped = sources(NEWEST), with_steps()
        old, new = built("released", release, released(NEWEST)), built("today", stepped, today())
        emulator = self.enterContext(Emulator(ROOT / ".local", longest_retry_delay=1))
        self.aws, self.permissions = clients(emulator.endpoint), Decisions(emulator.permission_log)
        self.system = SimpleNamespace(aws=self.aws, **vars(self.apply(stack.deploy, release, release, old)))
        published, self.accepted, copies = AuditQueue(self.system, "events"), [], 0

        with ThreadPoolExecutor(1) as pool:
            self.client = pool.submit(self.place_orders, stop := threading.Event())
            try:
                self.wait_for_orders()
                # Today's code also starts with the release's templates.
                deployments = [(release, release, new), (stepped, ROOT, new), (release, release, old), (stepped, ROOT, new)]
                for deployment in deployments:
                    self.apply(stack.update, *deployment)
                    # Each version gets every request and every event so far once more.
                    for number, response in enumerate(self.accepted[:]):
                        self.assertEqual(self.place(number), response)
                    published.read()
                    for event in published.events:
                        self.aws["sqs"].send_message(QueueUrl=self.system.queues["charge-order"], MessageBody=event.body)
                    copies += len(published.events)
                    self.wait_for_orders()
            finally:
                stop.set()
        self.client.result()
        self.wait_until(self.is_idle)

        orders, accounts, quarantined = (scan(self.aws, self.system.tables[name]) for name in ("orders", "accounts", "quarantine"))
        charges = [-each["balance_cents"] for each in accounts]
        print(f"\n{len(deployments)} deployments, {len(self.accepted)} orders, {copies} copies: ", end="")
        print(f"{charges.count(0)} lost, {sum(each > 1 for each in charges)} applied twice")
        self.assertEqual((len(orders), charges), (len(self.accepted), [1] * len(self.accepted)))
        self.assertEqual((quarantined, sum(depth(self.aws, url) for url in self.system.dlqs.values())), ([], 0))
        self.assertGreater(copies, 0)

    def apply(self, operation, parent, applications, binaries):
        """Deploys the starter's template of one checkout with the nested applications of another."""
        folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        shutil.copytree(applications / STARTER / "oncebox", folder / "oncebox")
        template = Template.read(Path(shutil.copy(parent / STARTER / "template.yaml", folder)))
        template.set_variable("outbox-sweeper", "SWEEP_AFTER_SECONDS", "5")
        names = operation(self.aws, "shop", template, binaries, {"Architecture": ARCHITECTURE})
        for name, function in names.functions.items():
            deployed = self.aws["lambda"].get_function_configuration(FunctionName=function)["CodeSha256"]
            self.assertEqual(base64.b64decode(deployed), hashlib.sha256(binaries.zip(name).read_bytes()).digest(), name)
        return names

    def place_orders(self, stop):
        """Each order takes one cent from an account of its own, whose balance shows how often it was charged."""
        while not stop.wait(0.2):
            number = len(self.accepted)
            account = {"account_id": {"S": f"a-{number}"}, "balance_cents": {"N": "0"}}
            self.aws["dynamodb"].put_item(TableName=self.system.tables["accounts"], Item=account)
            self.accepted.append(self.place(number))

    def place(self, number):
        order = {"order_id": f"o-{number}", "account_id": f"a-{number}", "amount_cents": 1}
        request = REQUEST | {"headers": REQUEST["headers"] | {"idempotency-key": f"key-{number}"}, "body": json.dumps(order)}

        def send():
            try:
                return invoke(self.aws, self.system.functions["place-order"], request)
            except RuntimeError as failure:  # unlike Lambda, the emulator ends the running instances of a function that it updates
                return {"statusCode": 503, "body": str(failure)}

        response = retried(send, lambda response: response["statusCode"] not in SEND_AGAIN)
        self.assertEqual(response["statusCode"], 201, response)
        return response["body"]

    def wait_for_orders(self):
        """Waits until the deployed version has charged new orders, and has worked off the copies before them."""
        key = {"account_id": {"S": f"a-{len(self.accepted) + ORDERS_PER_TURN}"}}

        def is_charged():
            if self.client.done():
                self.client.result()
            account = self.aws["dynamodb"].get_item(TableName=self.system.tables["accounts"], Key=key).get("Item")
            return account and account["balance_cents"]["N"] != "0"

        self.wait_until(is_charged)

    def is_idle(self):
        """Looks at the outbox first, because an event moves from there to the queue."""
        if unpublished(self.system):
            invoke(self.aws, self.system.functions["outbox-sweeper"], {})
            return False
        return not depth(self.aws, self.system.queues["charge-order"])

    def wait_until(self, is_done):
        deadline = time.monotonic() + PATIENCE_SECONDS
        while True:
            has_ended = is_done()
            self.assertEqual(self.permissions.read(), [])
            if has_ended:
                return
            self.assertLess(time.monotonic(), deadline, is_done.__name__)
            time.sleep(0.3)
