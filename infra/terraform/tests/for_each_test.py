"""`make check-terraform`: several consumers from one `for_each`, as docs/how-to/terraform.md describes it."""

import json
import tempfile
import unittest
from pathlib import Path

from bootstrap import LOCAL
from manual import BUSINESS, CONSUMER, FUNCTION, STAGE, with_local_modules
from oncebox_dev.emulator import Emulator
from tools.terraform import Configuration

INTERFACE = """
variable "stage" {}
variable "shared" {}
output "subscription" { value = module.billing.subscription }
"""
CALL = """
module "consumer" {
  for_each = toset(["billing", "shipping"])
  source   = "./own"
  stage    = "${var.stage}-${each.key}"
  shared   = module.outbox.shared
}
"""
SUBSCRIPTIONS = 'module.consumer["billing"].subscription, module.consumer["shipping"].subscription'


def write(folder: Path, text: str) -> None:
    folder.mkdir(exist_ok=True)
    (folder / "main.tf").write_text(with_local_modules(text, folder).replace("target/lambda/billing/bootstrap.zip", "main.tf"))


class ForEach(unittest.TestCase):
    def test_a_module_with_a_consumer_and_its_function_has_no_cycle(self):
        endpoint = self.enterContext(Emulator(LOCAL)).endpoint
        folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        write(folder, STAGE.replace("module.billing.subscription", SUBSCRIPTIONS) + CALL)
        write(folder / "own", CONSUMER.replace("module.outbox.shared", "var.shared") + FUNCTION + BUSINESS + INTERFACE)
        self.assertTrue(json.loads(Configuration(folder, endpoint).run("validate", "-json"))["valid"])
