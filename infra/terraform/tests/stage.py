"""A stage with real functions, which an administrator deploys from the samples of docs/how-to/terraform.md."""

import json
import re
import subprocess
import time

import manual
from auditor.observe import scan
from bootstrap import LOCAL
from oncebox_dev.binaries import Binaries
from oncebox_dev.clients import clients, depth
from oncebox_dev.emulator import ARCHITECTURE, OPERATOR, SECRET_ACCESS_KEY, variables
from oncebox_dev.permissions import OPERATOR_ROLE_ARN, create_operator_role
from tools import terraform_example
from tools.terraform import Configuration
from up import BINARIES

PATIENCE_SECONDS = 600
ITEM_ACTIONS = [f"dynamodb:{each}Item" for each in ("Get", "Put", "Update", "ConditionCheck")]


def table(name, key):
    [accounts] = re.findall(r'(?ms)^resource "aws_dynamodb_table" "accounts".*?^}\n', manual.BUSINESS)
    return accounts.replace("accounts", name).replace("account_id", key)


def function(binary, tables, actions=ITEM_ACTIONS, secrets=(), **own):
    """Returns the page's function for another binary, and a role that can use only the reader's own tables and secrets."""
    values = {f"{each.upper()}_TABLE": f"aws_dynamodb_table.{each}.name" for each in tables} | own
    text = re.sub(r"( +\w+_TABLE .*\n)+", "".join(f"      {name} = {value}\n" for name, value in values.items()), manual.FUNCTION)
    resources = ", ".join([*(f"aws_dynamodb_table.{each}.arn" for each in tables), *secrets])
    role = manual.BUSINESS[manual.BUSINESS.index('resource "aws_iam_role"') :]
    role = re.sub(r"Action += \[.*\n.*", f"Action = {json.dumps(actions)}\nResource = [{resources}]", role)
    return re.sub(r"(?<=[-/])billing", binary, text + role).replace("billing", binary.replace("-", "_"))


def order_api():
    """Returns the page's router, and the tables that it needs besides those of billing."""
    [module] = manual.samples("Add a producer")
    introduction = manual.section("terraform.md", "Add a producer").split("```")[0]
    api = manual.with_settings(function("order-api", ["orders", "order_status", "accounts", "stock"]), manual.settings(introduction))
    return module + api + table("orders", "order_id") + table("order_status", "order_id") + table("stock", "sku")


def deploy_as_administrator(aws, folder):
    """The emulator does not check the account's root, which deploys by default, and could delete a protected queue."""
    create_operator_role(aws)
    aws["iam"].attach_role_policy(RoleName=OPERATOR, PolicyArn="arn:aws:iam::aws:policy/AdministratorAccess")
    (folder / "role_override.tf").write_text(f'provider "aws" {{\n access_key = "{OPERATOR}"\n secret_key = "{SECRET_ACCESS_KEY}"\n}}')


class Stage:
    def __init__(self, emulator, text):
        self.emulator, self.aws, self.folder = emulator, clients(emulator.endpoint), emulator.log.parent / "terraform"
        for binary in set(re.findall(r"target/lambda/([\w-]+)/", text)):
            (package := self.folder / "target" / "lambda" / binary).mkdir(parents=True)
            (package / "bootstrap.zip").write_bytes(Binaries(BINARIES, LOCAL / "package").zip(binary).read_bytes())
        (self.folder / "terraform.tfvars").write_text('stage = "dev"\nalarm_email = "none"')
        deploy_as_administrator(self.aws, self.folder)
        self.configure(text)
        self.terraform.apply()
        names = terraform_example.names(self.terraform, "shop-dev")
        self.tables, self.functions, self.queues, self.dlqs = names.tables, names.functions, names.queues, names.dlqs

    def configure(self, text):
        # The step "Allow an operator".
        text = text.replace('module "outbox" {', f'module "outbox" {{\n  senders = ["{OPERATOR_ROLE_ARN}"]')
        (self.folder / "main.tf").write_text(manual.with_local_modules(text, self.folder).replace("arm64", ARCHITECTURE))
        self.terraform = Configuration(self.folder, self.emulator.endpoint)

    def rows(self, name):
        return scan(self.aws, self.tables[name])

    def quarantined(self):
        """The table also records who has run a replay."""
        return [row for row in self.rows("quarantine") if not row["pk"].startswith("audit#")]

    def oncebox(self, *arguments, status=0):
        """Returns the JSON of a command that must end with this status."""
        environment = variables(self.emulator.endpoint, OPERATOR) | {"XDG_STATE_HOME": str(self.folder / "state")}
        done = subprocess.run([BINARIES / "oncebox", *arguments, "--json"], env=environment, capture_output=True, text=True)
        assert done.returncode == status, f"{arguments} ended with {done.returncode}:\n{done.stdout}{done.stderr}"
        return json.loads(done.stdout)

    def wait_until(self, is_done):
        deadline = time.monotonic() + PATIENCE_SECONDS
        while not is_done():
            assert time.monotonic() < deadline, f"nothing happens; see {self.emulator.log}"
            time.sleep(1)

    def settle(self):
        self.wait_until(lambda: not any("pending" in row for row in self.rows("outbox")))
        self.wait_until(lambda: not any(depth(self.aws, queue) for queue in self.queues.values()))
