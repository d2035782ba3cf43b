"""`make check-terraform`: the recipe of infra/terraform/README.md for a module that was renamed without `moved`, under traffic."""

import json
import re
import shlex
import threading
import time
import unittest
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import manual
import orders
from bootstrap import LOCAL
from oncebox_dev.clients import depth
from oncebox_dev.emulator import Emulator
from stage import Stage, order_api
from tools.terraform import changes, errors

RECIPE = manual.section("../../infra/terraform/README.md", "After a forgotten `moved` block")
BEFORE = manual.STAGE + manual.CONSUMER + manual.FUNCTION + manual.POLICY + manual.BUSINESS + order_api()
RENAMED = re.sub(r'(module\.|module ")billing', r"\1charging", BEFORE)
# "Reconcile" begins with this wait, because a younger event can still be on its way.
USUAL_DELAY_SECONDS = 61


class ForgottenMove(unittest.TestCase):
    def setUp(self):
        self.stage, self.placed = Stage(self.enterContext(Emulator(LOCAL)), BEFORE), []
        orders.seed(self.stage, [])

    @contextmanager
    def traffic(self):
        """Each order has an account of its own, which counts its charges."""
        stop = threading.Event()

        def place():
            while not stop.wait(2):
                order = {"account_id": f"a-{len(self.placed)}", "sku": "sku-01", "quantity": 1, "price_cents": orders.PRICES["sku-01"]}
                orders.create_account(self.stage, order["account_id"], orders.CLIENT)
                self.placed.append(orders.place(self.stage, order))

        with ThreadPoolExecutor() as pool:
            placing = pool.submit(place)
            try:
                yield
            finally:
                stop.set()
                placing.result()

    def wait_for_orders(self):
        wanted = len(self.placed) + 3
        self.stage.wait_until(lambda: len(self.placed) >= wanted)

    def charges(self):
        self.stage.settle()
        return [row["entries"] for row in self.stage.rows("accounts")]

    def test_the_recipe_applies_every_event_once(self):
        stage = self.stage
        *commands, last = re.findall(r"(?m)^\d\. (.*)", RECIPE)
        with self.traffic():
            self.wait_for_orders()
            stage.configure(RENAMED)
            self.assertRaisesRegex(RuntimeError, "DeleteQueue.*AccessDenied", stage.terraform.apply)
            self.wait_for_orders()

            for step in commands:
                [command] = re.findall(r"`terraform (.*?)`", step.replace("OLD", "billing"))
                stage.terraform.run(*command.replace("apply", "apply -auto-approve").split())
            self.wait_for_orders()

        dropped = self.charges().count(0)
        self.assertGreater(dropped, 0)
        self.assertIn(self.placed[-1], [row["order_id"] for row in stage.rows("charges")])

        self.assertRegex(last, "^Reconcile")
        time.sleep(USUAL_DELAY_SECONDS)
        for command in stage.oncebox("reconcile", status=1)["next"]:
            if command.startswith("oncebox replay"):
                stage.oncebox(*shlex.split(command, comments=True)[1:], "--yes")

        charges = self.charges()
        doubled = sum(each > 1 for each in charges)
        print(json.dumps({"orders": len(charges), "dropped": dropped, "lost": charges.count(0), "double_applied": doubled}))
        self.assertEqual(charges, [1] * len(self.placed))
        self.assertEqual((stage.quarantined(), depth(stage.aws, stage.dlqs["billing"])), ([], 0))
        stage.oncebox("reconcile")
        stage.oncebox("doctor")
        second = stage.terraform.plan()
        self.assertEqual((changes(second), errors(second)), ({}, []))
