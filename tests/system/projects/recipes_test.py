"""Follows the manual in a new project: publishing directly, API Gateway, copying the ticket shop, and deciding by another item.

Not named test_*.py, because it compiles the projects: `make check-recipes` runs it by name.
"""

import json
import re
import time
import unittest

import yaml
from auditor.observe import scan
from bootstrap import LOCAL, ROOT
from oncebox_dev import stack
from oncebox_dev.clients import clients
from oncebox_dev.emulator import Emulator

from system.projects.on_localstack_test import BINARIES, ORDER, OWN_BINARIES, PATIENCE_SECONDS, new_project_command, run
from tests import starter_test

PROJECT = starter_test.WORKSPACE / "shop"
TEMPLATE = PROJECT / "template.yaml"
FOLDERS = {"CARGO_BUILD_BUILD_DIR": str(starter_test.TARGET), "CARGO_TARGET_DIR": str(OWN_BINARIES.parent)}
DECIDES_BY_ORDER = """
pub fn consumer(env: &Env) -> impl Function {
    let orders = env.table("ORDERS_TABLE", ["order_id"]);
    let accounts = env.table("ACCOUNTS_TABLE", ["account_id"]);
    env.consumer("charge-order", (orders, accounts)).on(charge)
}

async fn charge(event: Message<OrderPlaced>, reads: Reads, (orders, accounts): (Table, Table)) -> Result<Effects, HandlerError> {
    let order: OrderPlaced = reads.require(&orders, &event.order_id).await?;
    Ok(Effects::new().apply(accounts.item(&order.account_id).subtract("balance_cents", order.amount_cents)))
}
"""


def merge(node, part):
    """Adds a part of a template as a reader does: lists grow, and values are replaced."""
    if isinstance(part, yaml.MappingNode):
        entries = {key.value: (key, value) for key, value in node.value}
        for key, value in part.value:
            entries[key.value] = (key, merge(entries[key.value][1], value) if key.value in entries else value)
        return yaml.MappingNode(node.tag, list(entries.values()))
    return yaml.SequenceNode(node.tag, node.value + part.value) if isinstance(part, yaml.SequenceNode) else part


def add_to_template(sample):
    TEMPLATE.write_text(yaml.serialize(merge(yaml.compose(TEMPLATE.read_text()), yaml.compose(sample))))


def edit(file, pattern, replacement):
    text, count = re.subn(pattern, replacement, file.read_text())
    assert count == 1, pattern
    file.write_text(text)


class Recipes(unittest.TestCase):
    def setUp(self):
        starter_test.create_workspace()
        run(new_project_command("../oncebox"), starter_test.WORKSPACE)
        starter_test.install_runner(PROJECT)

    def deploy(self):
        self.assertNotIn("template.yaml:", run("make lint", PROJECT))
        endpoint = self.enterContext(Emulator(LOCAL)).endpoint
        self.printed = run(f"make localstack STACK=shop ENDPOINT={endpoint}", PROJECT, BINARIES=str(OWN_BINARIES), MAKEFLAGS="-s")
        self.aws = clients(endpoint)
        self.names = stack.names(self.aws, "shop")
        doctor = run(f"{re.search(r'source .+', self.printed)[0]}\n'{BINARIES}/oncebox' doctor --json", PROJECT)
        self.assertEqual(json.loads(doctor)["findings"], [])

    def post_to_output(self, path, body):
        """The emulator has every API at its own address, and tells them apart by the host."""
        outputs = self.aws["cloudformation"].describe_stacks(StackName="shop")["Stacks"][0]["Outputs"]
        [url] = [each["OutputValue"] + path for each in outputs if each["OutputKey"] == "Url"]
        self.assertIn(self.names.api, url)
        host, route = re.fullmatch(r"\w+://([^/]+)(/.*)", url).groups()
        headers = (f"host: {host}", "idempotency-key: first", "content-type: application/json")
        self.assertEqual(starter_test.post(self.aws["lambda"].meta.endpoint_url + route, json.dumps(body).encode(), *headers), 201)

    def wait_for(self, table, attribute, is_expected):
        deadline = time.monotonic() + PATIENCE_SECONDS
        while not is_expected(found := scan(self.aws, self.names.tables[table])[0][attribute]):
            self.assertLess(time.monotonic(), deadline, f"{attribute} is still {found}")
            time.sleep(1)

    def test_the_starter_publishes_directly(self):
        add_to_template(*(each for each in starter_test.samples("how-to/options.md", "yaml") if "PUBLISH_DIRECTLY" in each))
        run(f"{starter_test.CARGO_TEST} --no-run", PROJECT, **FOLDERS)
        self.deploy()
        for name in ("outbox-relay", "outbox-sweeper"):
            self.aws["lambda"].delete_function(FunctionName=self.names.functions[name])

        # A function that is slow leaves its event to the relay, so several orders can be needed.
        command = self.printed.partition("Try this:")[2]
        for number in range(20):
            run(re.sub(r"idempotency-key: \w+", f"idempotency-key: {number}", command).replace("o-1", f"o-{number}"), PROJECT)
            if any("published_at" in row for row in scan(self.aws, self.names.tables["outbox"])):
                break
        else:
            self.fail("the function has published and kept no event")
        self.wait_for("accounts", "balance_cents", lambda balance: balance < 1000)

    def test_the_starter_moves_to_api_gateway(self):
        edit(TEMPLATE, r"  PlaceOrderUrl:\n(    .*\n)+", "")
        edit(TEMPLATE, r"  IsEmulator: .*\n", "")
        add_to_template(*(each for each in starter_test.samples("how-to/producer.md", "yaml") if "HttpApi" in each))
        run(f"{starter_test.CARGO_TEST} --no-run", PROJECT, **FOLDERS)
        self.deploy()
        self.post_to_output("/orders", {"order_id": "o-1", "account_id": "a-1", "amount_cents": 450})
        self.wait_for("accounts", "balance_cents", lambda balance: balance == 550)

    def test_a_copy_of_the_shop_passes_its_tests_and_holds_seats(self):
        run(starter_test.samples(ROOT / "examples/tickets/README.md", "sh")[-1], PROJECT)
        self.assertRegex(run("cargo test --offline --workspace --exclude tickets --test shop", PROJECT, **FOLDERS), r"ok\. \d\d+ passed")
        self.deploy()
        self.post_to_output("", ORDER)
        self.wait_for("concerts", "available", lambda available: available == 3)


class CheckedTables(starter_test.NewProject):
    def test_a_handler_decides_by_a_checked_table_and_a_missing_permission_is_named(self):
        source, template = self.project / "src/lib.rs", self.project / "template.yaml"
        source.write_text(source.read_text().partition("/// Wires the consumer.")[0] + DECIDES_BY_ORDER)
        grant = "{ Effect: Allow, Action: [dynamodb:GetItem], Resource: !GetAtt OrdersTable.Arn }"
        text = template.read_text().replace("ACCOUNTS_TABLE:", "ORDERS_TABLE: !Ref OrdersTable, ACCOUNTS_TABLE:")
        text = text.replace("AccountsTable.Arn }]", f"AccountsTable.Arn }}, {grant}]")
        template.write_text(text)
        self.shell(f"{starter_test.CARGO_TEST} --no-run")

        self.start("make dev")
        self.shell(self.read("curl") + self.read("idempotency-key") + self.read("order_id"))
        self.assertRegex(self.read("denied"), r"ChargeOrder.* no permission for dynamodb:ConditionCheckItem on \S*Orders")
        template.write_text(text.replace("[dynamodb:GetItem]", "[dynamodb:GetItem, dynamodb:ConditionCheckItem]"))
        self.assertRegex(self.read("applied"), r"OrderPlaced o-1  applied, then duplicate  accounts a-1: balance_cents 1000 -> 550$")


if __name__ == "__main__":
    unittest.main()
