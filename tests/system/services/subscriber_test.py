"""Part of `make check-services`: a service without an outbox shows its data and catches up, and deleted stacks get their kept inbox back.

It follows docs/how-to/connect-services.md, and "Delete a stack" of docs/how-to/deploy.md.
"""

import json
import re
import shlex
import subprocess
import unittest
from datetime import UTC, datetime
from urllib.error import HTTPError

from bootstrap import LOCAL, ROOT, ensure
from oncebox_dev.clients import depth
from oncebox_dev.emulator import ACCOUNT, REGION, Emulator, http
from oncebox_dev.routes import routes

from system.helpers.ledger import PREFIX, TEMPLATE, build
from system.helpers.services import STARTER, Service, denials, replaced, wait_until
from tests.starter_test import samples

SHOP = (STARTER / "template.yaml").read_text()
LEDGER = replaced(TEMPLATE, ("Binary: ", f"Binary: {PREFIX}"))
[CATCH_UP] = (each.splitlines() for each in samples("how-to/connect-services.md", "sh") if "--dry-run" in each)
[TABLES] = re.findall(r"`(Tables: [^`]*INBOX_ARN[^`]*)`", (ROOT / "docs/how-to/deploy.md").read_text())


def arn(table):
    return f"arn:aws:dynamodb:{REGION}:{ACCOUNT}:table/{table}"


def balance(ledger, account):
    """Asks the page's route. Returns None for an account that it does not know."""
    [route] = routes(ledger.aws, ledger.names)
    try:
        with http.open(f"{route.base}/accounts/{account}") as response:
            return json.load(response)["balance_cents"]
    except HTTPError as refusal:
        with refusal:
            assert (refusal.code, json.load(refusal).get("type")) == (404, "urn:oncebox:not-found"), refusal
        return None


def setUpModule():
    build()


class Subscriber(unittest.TestCase):
    def setUp(self):
        self.emulator = self.enterContext(Emulator(LOCAL))
        self.start = datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%SZ")

    def tearDown(self):
        self.assertEqual(denials(self.emulator), [])

    def again(self, old, template, **parameters):
        """Deletes a stack, and returns a new one with its accounts and its inbox."""
        stacks = old.aws["cloudformation"]
        # The emulator follows the DeletionPolicy of a nested table only if its own stack is deleted.
        tables = stacks.describe_stack_resource(StackName=old.name, LogicalResourceId="Tables")["StackResourceDetail"]
        for name in (tables["PhysicalResourceId"], old.name):
            stacks.delete_stack(StackName=name)
            stacks.get_waiter("stack_delete_complete").wait(StackName=name, WaiterConfig={"Delay": 1})
        inbox, accounts = old.names.tables["inbox"], old.names.tables["accounts"]
        kept = ("!GetAtt Tables.Outputs.InboxTable", inbox), ("!Ref AccountsTable", accounts), ("!GetAtt AccountsTable.Arn", arn(accounts))
        template = replaced(template, *kept).replace("Tables: !GetAtt Tables.Outputs.Arns", TABLES.replace("INBOX_ARN", arn(inbox)))
        new = Service(self.emulator, f"{old.name}-2", template, **parameters)
        new.names.tables["accounts"] = accounts
        new.allow_reads("kept", {"inbox": inbox})
        return new

    def succeed(self, service, *arguments):
        done = service.run(*arguments)
        self.assertEqual(done.returncode, 0, done.stdout + done.stderr)
        return done.stdout

    def catch_up(self, ledger, shop):
        look_up, dry_run, replay = CATCH_UP
        status, select = re.fullmatch(r"outbox=\$\(oncebox (.*) \| (.*)\)", look_up).groups()
        answer = self.succeed(shop, *shlex.split(replaced(status, ("shop-dev", shop.name))))
        outbox = subprocess.check_output(shlex.split(select), input=answer, text=True).strip()

        values = ("ledger-dev", ledger.name), ("2027-01-12", self.start), ("$outbox", outbox)
        for command in (dry_run, f"{replay} --yes"):
            self.succeed(ledger, *shlex.split(replaced(command, *values))[1:])
        self.settle(shop, ledger)

    def assert_has_no_mistake(self, ledger):
        self.assertEqual(json.loads(self.succeed(ledger, "doctor", "--json", "--stack", ledger.name))["findings"], [])
        self.succeed(ledger, "status", "--stack", ledger.name)
        lint = [ensure("sam").with_name("cfn-lint"), "--append-rules", ROOT / "infra/check/rules", "--", "template.yaml"]
        subprocess.run(lint, cwd=ledger.folder, check=True)

    def settle(self, shop, ledger):
        shop.settle()
        wait_until(lambda: not depth(ledger.aws, ledger.names.queues["book-order"]), "the ledger's queue is empty")

    def test_a_new_subscriber_shows_its_balances_catches_up_and_applies_nothing_twice_with_its_kept_inbox(self):
        shop = Service(self.emulator, "shop", SHOP)
        shop.place("early", account="early")
        shop.settle()
        ledger = Service(self.emulator, "ledger", LEDGER)
        ledger.allow_outbox_of(shop)
        shop.place("subscribed", account="subscribed")
        self.settle(shop, ledger)
        self.assertEqual((balance(ledger, "early"), balance(ledger, "subscribed")), (None, -100))
        self.assert_has_no_mistake(ledger)

        self.catch_up(ledger, shop)
        self.assertEqual((balance(ledger, "early"), balance(ledger, "subscribed")), (-100, -100))

        ledger = self.again(ledger, LEDGER)
        ledger.allow_outbox_of(shop)
        self.catch_up(ledger, shop)
        shop.place("late", account="late")
        self.settle(shop, ledger)
        self.assertEqual([balance(ledger, each) for each in ("early", "subscribed", "late")], [-100] * 3)
        self.assertEqual(ledger.quarantined(), [])

    def test_the_starter_with_its_kept_inbox_applies_no_request_twice(self):
        shop = Service(self.emulator, "store", SHOP)
        shop.place("first")
        shop.settle()

        shop = self.again(shop, SHOP)
        shop.place("first")
        shop.place("second")
        shop.settle()

        self.assertEqual((shop.effects(), shop.quarantined()), (["first", "second"], []))
