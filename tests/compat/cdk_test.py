"""The CDK example of the newest release updates to today's constructs by the steps in steps.patch, and keeps its rows and messages.

Not named test_*.py, because it needs Node: `make check-upgrade` runs it by name.
"""

import json
import shutil
from pathlib import Path

from build import ROOT, run, sources
from releases import NEWEST
from steps import with_steps
from test_stacks import Updates, stores

CDK = Path("infra", "cdk")


class Cdk(Updates):
    def synthesized(self, name, example, constructs):
        """Returns the template of one checkout's example with the constructs of another."""
        folder = self.folder / name / CDK
        shutil.copytree(example / CDK / "example", folder / "example")
        shutil.copytree(constructs / CDK / "lib", folder / "lib")
        shutil.copy(example / CDK / "tsconfig.json", folder)
        (folder / "node_modules").symlink_to(ROOT / CDK / "node_modules")
        run(folder / "node_modules/.bin/tsc", "--project", folder)
        context = json.dumps({"alarmTopicArn": "none"})
        run("node", folder / "dist/example/app.js", CDK_OUTDIR=str(folder / "cdk.out"), CDK_CONTEXT_JSON=context)

        file = folder / "cdk.out/oncebox.template.json"
        body = json.loads(file.read_text())
        # The emulator needs no `cdk bootstrap`, and the parameters without a default name the packages, which `apply` sets.
        del body["Parameters"]["BootstrapVersion"], body["Rules"]["CheckBootstrapVersion"]
        body["Parameters"] = {name: each for name, each in body["Parameters"].items() if "Default" in each}
        file.write_text(json.dumps(body))
        return file

    def test_the_example_keeps_its_rows_and_messages_forward_and_back(self):
        released = self.synthesized("released", sources(NEWEST), sources(NEWEST))
        today = self.synthesized("today", with_steps(), ROOT)

        # The emulator does not replace a resource for every change for which CloudFormation does.
        self.assertLessEqual(stores(released).items(), stores(today).items())
        kept = self.updated("oncebox", released, today, released)
        self.assertGreater(min(len(kept.tables), len(kept.queues)), 8)
