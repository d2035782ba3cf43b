"""`make check-terraform`: the guide's configuration beside `oncebox-dev --watch`, with the commands of docs/how-to/install.md."""

import json
import os
import re
import shlex
import sys
import tempfile
import unittest
import zipfile
from pathlib import Path
from types import SimpleNamespace

import orders
from tools import terraform_example
from auditor.observe import scan
from bootstrap import LOCAL, ROOT
from install_test import order_placed
from manual import BUSINESS, CONSUMER, FUNCTION, STAGE
from oncebox_dev.clients import clients
from oncebox_dev.emulator import NO_REAL_CREDENTIALS
from tools.terraform import Configuration, program
from up import BINARIES

sys.path.append(str(ROOT / "tests" / "install"))
from user import Shell, documented  # noqa: E402 - its folder has another install_test, so it comes last

PAGE = "how-to/install.md"
RUNNER = f"""#!/bin/sh
export PYTHONPATH={shlex.quote(str(ROOT / "infra/dev"))}
exec {shlex.quote(str(LOCAL / "runner/bin/python"))} -c 'from oncebox_dev.cli import main; main()' "$@"
"""
WRITES = '"dynamodb:PutItem", "dynamodb:UpdateItem"'


class Watch(unittest.TestCase):
    def setUp(self):
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        tools = self.folder / ".local/runner/bin"
        tools.mkdir(parents=True)
        (tools / "oncebox-dev").write_text(RUNNER)
        (tools / "oncebox-dev").chmod(0o755)
        (tools / "terraform").symlink_to(program("tofu", "terraform"))
        (tools / "oncebox").symlink_to(BINARIES / "oncebox")
        terraform_example.link_packages(BINARIES, self.folder / "target" / "lambda")
        own = {name: value for name, value in os.environ.items() if not name.startswith("AWS_")} | NO_REAL_CREDENTIALS
        self.shell = Shell(self.folder, own | {"PATH": f"{tools}:{own['PATH']}", "XDG_STATE_HOME": str(self.folder / "state")})

    def configure(self, actions, keep_days):
        text = (STAGE + CONSUMER + FUNCTION).replace("git::URL/", os.path.relpath(ROOT, self.folder)).replace("?ref=REV", "")
        text = re.sub(r"\n *keep_days .*", "", text).replace('module "outbox" {', f'module "outbox" {{\n  keep_days = {keep_days}')
        (self.folder / "main.tf").write_text(text + BUSINESS.replace(WRITES, actions))

    def package(self, greeting):
        """Stands in for the build after an edit. The real consumer runs behind a script."""
        file = self.folder / "target/lambda/billing/bootstrap.zip"
        file.unlink()
        with zipfile.ZipFile(file, "w") as archive:
            archive.writestr(zipfile.ZipInfo("bootstrap"), f"#!/bin/sh\necho {greeting}\nexec {shlex.quote(str(BINARIES / 'billing'))}\n")

    def send(self):
        (self.folder / "event.json").write_text(json.dumps(order_placed()))
        self.shell.run(documented(PAGE, "--send").replace("charge-order", "billing"))

    def test_an_event_waits_for_a_permission_and_an_edit_keeps_the_data(self):
        self.configure('"dynamodb:GetItem"', keep_days=0)
        with self.shell.start(documented(PAGE, "--watch").splitlines()[-1]) as runner:
            source = runner.wait_for(r"source \S+\n")
            endpoint = self.shell.run(f"{source}echo $AWS_ENDPOINT_URL").strip()
            # This replaces `terraform init`, which would ask a registry. The manual's provider has no block.
            Configuration(self.folder, endpoint)
            (self.folder / "emulator.tf.json").unlink()
            settings = {"TF_CLI_CONFIG_FILE": str(file)} if (file := self.folder / "tofurc").exists() else {}
            terraform = self.shell.export(TF_VAR_stage="local", TF_CLI_ARGS_apply="-auto-approve -no-color", **settings)
            apply = source + documented(PAGE, "terraform apply").replace("terraform init\n", "")

            terraform.run(apply)
            system = SimpleNamespace(aws=clients(endpoint), tables={"accounts": "shop-local-accounts"})
            orders.create_account(system, "account", "owner")
            self.send()
            runner.wait_for(r"denied: shop-local-billing has no permission for dynamodb:\w+ on \S+table/shop-local-(accounts|charges)")

            # Keeping events adds an index to the outbox.
            self.configure(WRITES, keep_days=7)
            terraform.run(apply)
            runner.wait_for(r"billing +OrderPlaced \S+ +applied, then duplicate")

            self.package("edited")
            terraform.run(apply)
            runner.wait_for("Reloaded billing")
            self.send()
            runner.wait_for(r"billing +edited\n")
            runner.wait_for(r"(applied, then duplicate.*){2}")
            self.assertEqual([row["entries"] for row in scan(system.aws, "shop-local-accounts")], [2])
            self.shell.run(f"{source}oncebox doctor")
