"""The part of `make check-repairs` in which an operator runs harmful commands with `--yes`, and then the printed ones."""

import shlex
import unittest
import uuid

from bootstrap import LOCAL
from oncebox_dev.emulator import Emulator

from system.helpers.services import build, denials, of_consumer, replaced
from system.repairs.helpers.decisions import REFUSES_REFUNDS, TAKES_REFUNDS, ShopWithDecisions
from system.repairs.helpers.payment_provider import PaymentProvider
from system.repairs.helpers.shop import BLOCKED, Shop

MOVABLE = ("Binary: charge-order", "Binary: movable-handlers"), ("CONSUMER_NAME:", "HANDLERS: charge, CONSUMER_NAME:")
RENAMED = ("CONSUMER_NAME: charge-order", "CONSUMER_NAME: renamed"), (" Name: charge-order", " Name: renamed")


def rejected(shop, entity):
    """Returns the id and the order of an event in quarantine, whose account then works again."""
    shop.set_blocked_account(balance_cents={"S": "blocked"})
    event, order = shop.emit(entity, BLOCKED)
    shop.expect_in_quarantine(1)
    shop.set_blocked_account(balance_cents={"N": "0"})
    return event, order


class Refusals(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        build()
        cls.emulator = cls.enterClassContext(Emulator(LOCAL))

    def tearDown(self):
        self.assertEqual(denials(self.emulator), [])

    def reconcile(self, shop):
        """Runs every replay under "Next", and returns the one that is left under "Only if"."""
        shop.wait_for_usual_delay()
        figures = shop.repair(["reconcile"])
        self.assertEqual((figures["failed_replays"], figures["still_printed"]), (0, 0))
        status, answer = shop.ask("reconcile")
        [conditional] = answer["conditional"]
        self.assertEqual(status, 1)
        self.assertIn("and was not renamed", conditional["condition"])
        return shlex.split(conditional["command"])[1:]

    def test_the_replays_under_next_repair_losses_but_run_no_event_from_before_a_new_handler_or_name(self):
        renamed = Shop(self.emulator, "renamed", False)
        with renamed.losing("charge-order", renamed):
            late, _ = renamed.emit("late")
        renamed.order("old-name")
        renamed.settle()
        renamed.deploy(replaced(renamed.template, *RENAMED))
        self.assertEqual(renamed.oncebox("replay", "--consumer", "renamed", "--event", late, "--yes").returncode, 0)
        renamed.order("new-name")
        renamed.settle()

        shop = Shop(self.emulator, "new-handler", True, *MOVABLE, of_consumer("EventTypes: OrderPlaced"))
        shop.order("applied")
        with shop.losing("charge-order", shop):
            shop.emit("lost")
            shop.emit("old", event_type="OrderRefunded")
            shop.emit("lost")
        shop.deploy(replaced(shop.template, *TAKES_REFUNDS))
        shop.emit("new", event_type="OrderRefunded")
        with shop.losing("charge-order", shop):
            shop.emit("lost", event_type="OrderRefunded")

        catch_up = self.reconcile(shop)
        repaired = ["applied", "new/1", "lost/1", "lost/2", "lost/3"]
        self.assertEqual(shop.effects(), repaired)
        self.assertEqual(shop.run(*catch_up, "--yes").returncode, 0)
        shop.settle()
        self.assertEqual((shop.effects(), shop.oncebox("reconcile").returncode), ([*repaired, "old/1"], 0))

        self.reconcile(renamed)
        self.assertCountEqual(renamed.effects(), ["late/1", "old-name", "new-name"])

    def test_a_newer_value_survives_the_redrive_and_the_replay_of_an_overtaken_event(self):
        shop = Shop(self.emulator, "overtaken", True)
        event, _ = rejected(shop, "price")
        _, newer = shop.emit("price", BLOCKED)
        shop.settle()

        for command in (("quarantine", "redrive", event), ("replay",), ("replay", "--consumer", "charge-order", "--event", event)):
            done = shop.oncebox(*command, "--yes")
            self.assertEqual((done.returncode, "--out-of-order" in done.stdout), (1, True), done.stdout + done.stderr)
            shop.settle()
            self.assertEqual([row["last_order"] for row in shop.rows("accounts")], [newer])

        shop.quarantine("discard", event, "--final", "--yes")
        self.assertEqual(shop.oncebox("replay", "--yes").returncode, 0)
        shop.settle()
        self.assertEqual(shop.effects(), [newer])

    def test_a_plain_replay_applies_no_edited_or_moved_event_again(self):
        shop = ShopWithDecisions(self.emulator, "plain", self.enterContext(PaymentProvider()), is_fifo=False)
        shop.refund("moved")
        event, _ = rejected(shop, "edited")
        [body] = (row["body"] for row in shop.rows("outbox") if row["sk"] == event)
        (shop.folder / "edited.json").write_text(replaced(body, (event, str(uuid.uuid4()))))
        shop.quarantine("edit", event, "--file", str(shop.folder / "edited.json"), "--yes")
        shop.quarantine("redrive", event, "--yes")
        shop.deploy(replaced(shop.template, *TAKES_REFUNDS, *REFUSES_REFUNDS))
        shop.lost("lost", 1)

        for selection in ((), ("--consumer", "charge-order")):
            status, answer = shop.ask("replay", *selection, "--yes")
            self.assertEqual((status, [each["reason"] for each in answer["held_back"]]), (1, ["edited", "moved"]))
            shop.settle()
            self.assertCountEqual(shop.effects(), ["moved/1", "edited/1", "lost-0"])
