"""`make check-ledger`: runs the shop and the ledger of examples/ledger/README.md on a laptop, with the page's commands.

The functions are compiled in a workspace with this checkout, so that the AWS SDK is not compiled again. A script therefore stands in for
Cargo. `make check-install STEP=hotswap` runs the CDK app with the real one.
"""

import json
import os
import tempfile
import unittest
from pathlib import Path

from bootstrap import LOCAL, ROOT
from oncebox_dev.clients import clients
from oncebox_dev.emulator import NO_REAL_CREDENTIALS
from projects import QUIET
from system.helpers import ledger
from system.helpers.ledger import PAGE
from system.helpers.services import BUILT, CLI
from user import Shell, documented

CDK = ROOT / "infra" / "cdk"
DEPLOY, INSTALL = "how-to/deploy.md", "how-to/install.md"
WATCH = ".local/runner/bin/oncebox-dev --watch"
PLACE, READ = documented(PAGE, "${ledger}").rstrip().rsplit("\n", 1)
RUNNER = f"""PYTHONPATH='{ROOT}/infra/dev' exec '{LOCAL}/runner/bin/python' -c 'from oncebox_dev.cli import main; main()' "$@" """
CARGO = """
for name in $(ls "$BINARIES"); do printf '{"executable": "%s", "target": {"name": "%s"}}\\n' "$(readlink "$BINARIES/$name")" $name; done
"""


def setUpModule():
    ledger.build()


def write_script(file, commands):
    file.parent.mkdir(parents=True)
    file.write_text(f"#!/bin/sh -e\n{commands}\n")
    file.chmod(0o755)


def address(runner, function):
    return runner.wait_for(rf"(?<={function}: ANY )http\S+(?=\n)")


class Laptop(unittest.TestCase):
    def setUp(self):
        folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        (folder / "oncebox").symlink_to(ROOT)
        tools = folder / "bin"
        write_script(tools / "cargo", CARGO)
        (tools / "oncebox").symlink_to(CLI)

        (built := folder / "built").mkdir()
        for name in ("place-order", "charge-order", "outbox-relay", "outbox-sweeper"):
            (built / name).symlink_to(BUILT / name)
        for name in ledger.FUNCTIONS:
            (built / name).symlink_to(BUILT / f"{ledger.PREFIX}{name}")

        inherited = {name: value for name, value in os.environ.items() if not name.startswith(("AWS_", "MAKE", "PYTHONPATH"))}
        own = {"PATH": f"{tools}:{CDK}/node_modules/.bin:{os.environ['PATH']}", "BINARIES": str(built), "CDK_NOTICES": "false"}
        self.home = Shell(folder, inherited | NO_REAL_CREDENTIALS | QUIET | own)

    def create(self, name):
        new = "lambda new --template oncebox/templates/starter --render-var oncebox=../oncebox -y"
        self.home.run(f"'{LOCAL}/cargo-lambda/bin/cargo-lambda' {new} {name}")
        write_script(self.home.folder / name / ".local/runner/bin/oncebox-dev", RUNNER)
        return self.home.cd(name)

    def create_ledger(self):
        project = self.create("ledger")
        project.run(documented(PAGE, "rm -r"))
        for name, code in ledger.FUNCTIONS.items():
            (project.folder / "src" / "bin" / f"{name}.rs").write_text(code)
        (project.folder / "template.yaml").write_text(ledger.TEMPLATE)
        return project

    def create_app(self, project):
        """The app has the feature flags of `cdk init`, which decide how one stack refers to another, and this checkout's packages."""
        infra = project.cd("infra")
        infra.run("cdk init app --language typescript --generate-only")
        (modules := infra.folder / "node_modules").mkdir()
        for name in ("aws-cdk-lib", "constructs", "@types", ".bin"):
            (modules / name).symlink_to(CDK / "node_modules" / name)
        (modules / "oncebox-cdk").symlink_to(CDK)

        (infra.folder / "bin/infra.ts").write_text(documented(DEPLOY, "new App()") + documented(PAGE, "new Stack("))
        infra.run("rm -r test\ntsc --types node --noEmit false")
        settings = infra.folder / "cdk.json"
        settings.write_text(json.dumps(json.loads(settings.read_text()) | {"app": "node bin/infra.js", "requireApproval": "never"}))
        return infra

    def assert_shows_an_order(self, shop, runner):
        client = shop.export(shop=address(runner, "place-order"), ledger=address(runner, "show-balance"))
        self.assertIn("urn:oncebox:not-found", client.run(READ))
        client.run(PLACE)
        runner.wait_for(r"book-order +OrderPlaced o-2 +applied, then duplicate")
        self.assertIn(documented(PAGE, '{"balance_cents"'), client.run(READ))

        operate = "source .local/emulator.sh\noncebox --stack ledger-dev"
        self.assertEqual(json.loads(shop.run(f"{operate} doctor --json"))["findings"], [])
        shop.run(f"{operate} status")
        self.assertNotRegex(runner.output(), "denied:|warning:")

    def test_make_dev_runs_the_ledger_alone(self):
        project = self.create_ledger()
        (project.folder / "event.json").write_text(documented(INSTALL, "specversion"))
        with project.start("make dev") as dev:
            dev.wait_for("Running until")
            project.run("make send TO=book-order FILE=event.json")
            dev.wait_for("applied, then duplicate")
            self.assertIn('{"balance_cents":-100}', project.export(ledger=address(dev, "show-balance")).run(READ))
            self.assertNotRegex(dev.output(), "template.yaml:|denied:|warning:")

    def test_sam_projects_share_an_emulator(self):
        shop = self.create("shop")
        self.create_ledger()
        with shop.start(WATCH) as runner:
            runner.wait_for(r"source \S+\n")
            shop.run(documented(PAGE, "make localstack"))
            self.assert_shows_an_order(shop, runner)

    def test_cdk_deploys_and_destroys_both_stacks(self):
        shop = self.create("shop")
        infra = self.create_app(shop)
        with shop.start(WATCH) as runner:
            source = runner.wait_for(r"source \S+\n").replace(" ", " ../")
            infra.run(f"{source}npx cdk bootstrap\n{documented(PAGE, 'npx cdk deploy --all')}")
            self.assert_shows_an_order(shop, runner)

            destroyed = infra.run(f"{source}{documented('how-to/connect-services.md', 'npx cdk destroy --all')} --force")
            self.assertRegex(destroyed, r"(?s)ledger-dev: destroyed.*shop-dev: destroyed")
            aws = clients(address(runner, "show-balance").partition("/_aws")[0])
            self.assertEqual(aws["lambda"].list_functions()["Functions"], [])


if __name__ == "__main__":
    unittest.main(verbosity=2)
