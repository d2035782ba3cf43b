"""A project from the starter sends two aggregate types to its topic and to a queue, and a third to an event bus.

Not named test_*.py, because it compiles the project: `make check-routes` runs it by name, on the emulator or with STACK=localstack.
"""

import json
import os
import re
import time
import unittest

from auditor.observe import read_log, scan, summarize
from bootstrap import LOCAL, ROOT
from oncebox_dev import stack
from oncebox_dev.clients import clients
from oncebox_dev.emulator import Emulator
from tools.localstack_server import LocalStack

from system.projects.on_localstack_test import BINARIES, OWN_BINARIES, PATIENCE_SECONDS, new_project_command, run
from tests import starter_test

PROJECT = starter_test.WORKSPACE / "shop"
# The events of the further aggregates, which the starter's API emits together with its own.
EVENTS = """
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct InvoiceIssued {
    pub order_id: String,
}
oncebox::event!(InvoiceIssued = "InvoiceIssued", aggregate "Invoice", id order_id);

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct ParcelBooked {
    pub order_id: String,
}
oncebox::event!(ParcelBooked = "ParcelBooked", aggregate "Parcel", id order_id);
"""
EMITS = """let invoice = InvoiceIssued { order_id: order.order_id.clone() };
        let parcel = ParcelBooked { order_id: order.order_id.clone() };
        Ok((transaction.emit(order).emit(invoice).emit(parcel), response))"""
# Three consumers run this code, so each would also count an event that took a wrong route.
COUNTER = """
use oncebox::prelude::*;
use orders::{InvoiceIssued, OrderPlaced, ParcelBooked};

fn name() -> String {
    std::env::var("CONSUMER_NAME").unwrap_or_default()
}

fn count(accounts: Table, kind: &str) -> Result<Effects, HandlerError> {
    Ok(Effects::new().apply(accounts.item(name()).add(kind, 1).or_create()))
}

fn consumer(env: &Env) -> impl Function {
    env.consumer(&name(), env.table("ACCOUNTS_TABLE", ["account_id"]))
        .on(async |_: Message<OrderPlaced>, accounts: Table| count(accounts, "orders"))
        .on(async |_: Message<InvoiceIssued>, accounts: Table| count(accounts, "invoices"))
        .on(async |_: Message<ParcelBooked>, accounts: Table| count(accounts, "parcels"))
}

fn main() {
    oncebox::run(consumer)
}
"""
EXPECTED = {"a-1": {"balance_cents": 550}, "mail": {"orders": 1, "invoices": 1}, "ledger": {"orders": 1, "invoices": 1}}
EXPECTED |= {"billing": {"parcels": 1}}


def routed(template: str) -> str:
    """Adds the routes, the consumer of the queue and the consumer of the bus, as docs/how-to/deploy.md shows them."""
    samples = re.findall(r"^```yaml\n(.*?)^```", (ROOT / "docs" / "how-to" / "deploy.md").read_text(), re.MULTILINE | re.DOTALL)
    routes, ledger, billing = (next(each for each in samples if word in each) for word in ("Routes:", "Ledger:", "SenderRules:"))
    from_bus = "Name: billing\n        Topic: none\n        EventTypes: ParcelBooked\n"
    billing = billing.replace("DeliveryCompleted", "ParcelBooked").replace("Name: billing\n", from_bus)
    function, application = re.search(r"(?s)(  ChargeOrderFunction:.*?)(  ChargeOrder:.*?\n)\n", template).groups()
    function = function.replace("Binary: charge-order", "Binary: count")
    copies = [(function, name) for name in ("Mail", "Ledger", "Billing")] + [(application, "Mail")]
    resources = "".join(text.replace("ChargeOrder", name).replace("charge-order", name.lower()) for text, name in copies)
    resources += ledger + billing + "  Bus: { Type: AWS::Events::EventBus, Properties: { Name: !Sub '${AWS::StackName}-partners' } }\n"
    for old, new in (
        ("\nResources:\n", f"\nResources:\n{resources}"),
        ("        Publishing: separate\n", f"        Publishing: separate\n{routes}"),
        ("DependsOn: [ChargeOrder]", "DependsOn: [ChargeOrder, Mail, Ledger, Billing, DeliveryRule]"),
        ("Name: charge-order\n", "Name: charge-order\n        EventTypes: OrderPlaced\n"),
        ("Emits: Order", "Emits: Order, Invoice, Parcel"),
    ):
        assert old in template, old
        template = template.replace(old, new)
    return template


def create_project() -> None:
    starter_test.create_workspace()
    run(new_project_command("../oncebox"), starter_test.WORKSPACE)
    starter_test.install_runner(PROJECT)
    code = PROJECT / "src" / "lib.rs"
    code.write_text(code.read_text().replace("Ok((transaction.emit(order), response))", EMITS) + EVENTS)
    (PROJECT / "src" / "bin" / "count.rs").write_text(COUNTER)
    (PROJECT / "template.yaml").write_text(routed((PROJECT / "template.yaml").read_text()))


def build() -> None:
    folders = {"CARGO_BUILD_BUILD_DIR": str(starter_test.TARGET), "CARGO_TARGET_DIR": str(OWN_BINARIES.parent)}
    run(f"{starter_test.CARGO_TEST} --no-run", PROJECT, **folders)


class Routes(unittest.TestCase):
    def wait_for(self, read, expected):
        deadline = time.monotonic() + PATIENCE_SECONDS
        while (found := read()) != expected:
            self.assertLess(time.monotonic(), deadline, f"{found} did not become {expected}")
            time.sleep(1)

    def test_each_event_takes_its_route_and_is_applied_once(self):
        if not os.environ.get("NO_BUILD"):
            create_project()
            build()
        self.assertTrue((OWN_BINARIES / "count").exists(), "the project with routes is not built; leave out NO_BUILD")
        lint = f"'{ROOT}/.local/sam/bin/cfn-lint' --append-rules '{ROOT}/infra/check/rules' --include-checks I9120 -- template.yaml"
        run(lint, PROJECT)
        server = self.enterContext(LocalStack() if os.environ.get("STACK") == "localstack" else Emulator(LOCAL))
        printed = run(f"make localstack STACK=shop ENDPOINT={server.endpoint}", PROJECT, BINARIES=str(OWN_BINARIES), MAKEFLAGS="-s")
        aws = clients(server.endpoint)
        names = stack.names(aws, "shop")

        def oncebox(arguments):
            return run(f"{re.search(r'source .+', printed)[0]}\n'{BINARIES}/oncebox' {arguments}", PROJECT)

        def accounts():
            return {row.pop("account_id"): row for row in scan(aws, names.tables["accounts"])}

        def duplicates():
            consumers = ("charge-order", "mail", "ledger", "billing")
            return [summarize(read_log(aws, names.functions[each]))[0]["duplicate"] > 0 for each in consumers]

        run(printed.partition("Try this:")[2], PROJECT, NO_PROXY="127.0.0.1")
        self.wait_for(accounts, EXPECTED)
        # The starter keeps its events, so a replay sends each of them along its route again.
        self.wait_for(lambda: ["published_at" in row for row in scan(aws, names.tables["outbox"])], [True] * 3)
        oncebox("replay --from 2020-01-01 --yes")
        self.wait_for(duplicates, [True] * 4)
        quarantined = [row for row in scan(aws, names.tables["quarantine"]) if not row["pk"].startswith("audit#")]
        self.assertEqual((accounts(), quarantined), (EXPECTED, []))
        self.assertEqual(json.loads(oncebox("doctor --json"))["findings"], [])


if __name__ == "__main__":
    unittest.main()
