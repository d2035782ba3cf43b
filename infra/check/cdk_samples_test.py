"""The CDK samples of the manual compile, synthesize, and pass its lint command. `make validate` builds the constructs first.

A script stands in for Cargo, and records its arguments.
"""

import json
import os
import platform
import re
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
CDK = ROOT / "infra" / "cdk"
CARGO = """#!/bin/sh
echo "$@" > arguments
for name in outbox-relay outbox-sweeper place-order charge-order book-order show-balance; do
  mkdir -p target/cdk/$name && echo $name > target/cdk/$name/bootstrap
  echo debug $name > target/$name
  printf '{"executable": "%s", "target": {"name": "%s"}}\\n{"executable": null}\\n' "$PWD/target/$name" $name
done
echo "$EDIT" >> target/cdk/charge-order/bootstrap
"""


def samples(page, language):
    return re.findall(rf"^```{language}\n(.*?)^```", (ROOT / "docs" / "how-to" / page).read_text(), re.MULTILINE | re.DOTALL)


[SHOP] = samples("deploy.md", "ts")
[LINT] = [each for each in samples("deploy.md", "sh") if each.startswith("cfn-lint")]
LEDGER, IMPORT = samples("../../examples/ledger/README.md", "ts")
[ADMIT] = samples("connect-services.md", "ts")
OWN_APP = SHOP[: SHOP.index("// The shop's stack")] + re.sub(r"const ledger = .*\n", lambda line: line[0] + IMPORT, LEDGER)
[KEPT_INBOX] = re.findall(r"`(TableV2.fromTableName[^`]*)`", (ROOT / "docs" / "how-to" / "deploy.md").read_text())
APPS = {
    "shop": SHOP.replace("createInboxTable(stack, 'Inbox')", KEPT_INBOX),
    "shared": SHOP + ADMIT,
    "both": SHOP + LEDGER,
    "ledger": OWN_APP,
}
SIGNED_ON_AWS = {"Fn::If": ["IsEmulator", "NONE", "AWS_IAM"]}


def of_type(template, kind):
    return [each["Properties"] for each in template["Resources"].values() if each["Type"] == f"AWS::{kind}"]


def queue_topics(template):
    return [each["TopicArn"] for each in of_type(template, "SNS::Subscription") if each["Protocol"] == "sqs"]


class CdkSamples(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.project = Path(cls.enterClassContext(tempfile.TemporaryDirectory()))
        (modules := cls.project / "infra" / "node_modules").mkdir(parents=True)
        for name in ("aws-cdk-lib", "constructs", "@types"):
            (modules / name).symlink_to(CDK / "node_modules" / name)
        (modules / "oncebox-cdk").symlink_to(CDK)
        (cls.project / "cargo").write_text(CARGO)
        (cls.project / "cargo").chmod(0o755)

        for name, text in APPS.items():
            (cls.project / "infra" / f"{name}.ts").write_text(text)
        cls.shell(f"'{CDK}/node_modules/.bin/tsc' --strict --skipLibCheck --module node16 --types node *.ts")

    @classmethod
    def shell(cls, command, **variables):
        path = f"{cls.project}:{Path(sys.executable).parent}:{os.environ['PATH']}"
        own = {"PATH": path, "PYTHONPATH": str(Path(__file__).parent), "AWS_ENDPOINT_URL": ""}
        environment = os.environ | own | {"CDK_OUTDIR": "cdk.out", "CDK_VALIDATION": "false"} | variables
        done = subprocess.run(["sh", "-c", command], cwd=cls.project / "infra", env=environment, capture_output=True, text=True)
        assert done.returncode == 0, f"{command}\n{done.stdout}{done.stderr}"

    def synthesize(self, app, stack, **variables):
        self.shell(f"node {app}.js", **variables)
        folder = self.project / "infra" / "cdk.out"
        self.assertNotIn("aws:cdk:warning", (folder / f"{stack}.metadata.json").read_text())
        return json.loads((folder / f"{stack}.template.json").read_text())

    def output(self, file):
        return json.loads((self.project / "infra" / "cdk.out" / file).read_text())

    def lint(self, stack):
        self.shell(LINT.replace("template.yaml", f"cdk.out/{stack}.template.json"))

    def assert_built_for(self, template, architecture, command):
        self.assertEqual([each["Architectures"] for each in of_type(template, "Lambda::Function")], [[architecture]] * 4)
        self.assertRegex((self.project / "arguments").read_text(), f"^{command} --(lambda-dir|message-format)")

    def test_on_aws_the_app_is_a_release_for_arm64_and_admits_the_other_account(self):
        template = self.synthesize("shared", "shop-dev")
        self.lint("shop-dev")
        self.assert_built_for(template, "arm64", "lambda build --arm64 --release")
        function = template["Resources"][template["Outputs"]["ChargeOrderFunction"]["Value"]["Ref"]]
        self.assertIn("ACCOUNTS_TABLE", function["Properties"]["Environment"]["Variables"])
        self.assertEqual([each["AuthType"] for each in of_type(template, "Lambda::Url")], [SIGNED_ON_AWS])
        self.assertEqual(template["Outputs"]["Topic"]["Export"], {"Name": "shop-dev-topic"})
        statements = [one for each in of_type(template, "SNS::TopicPolicy") for one in each["PolicyDocument"]["Statement"]]
        [subscribers] = [each["Principal"] for each in statements if "sns:Subscribe" in each["Action"]]
        self.assertIn("111122223333", json.dumps(subscribers))
        self.assertEqual([each for each in statements if "Sid" not in each], [])
        events, alarms = (each.get("Properties", {}) for each in template["Resources"].values() if each["Type"] == "AWS::SNS::Topic")
        self.assertEqual(("alias/aws/sns" in json.dumps(events["KmsMasterKeyId"]), list(alarms)), (True, ["DisplayName"]))
        self.assertEqual(sum(each.get("Condition") == {"Bool": {"aws:SecureTransport": "false"}} for each in statements), 2)

    def test_on_an_emulator_the_app_is_a_debug_build_for_this_machine(self):
        template = self.synthesize("shop", "shop-dev", AWS_ENDPOINT_URL="http://127.0.0.1:1")
        self.assert_built_for(template, "x86_64" if platform.machine() == "x86_64" else "arm64", "build --bins --examples")
        self.assertEqual((self.project / "target/cdk/place-order/bootstrap").read_text(), "debug place-order\n")
        # Deployed to AWS, this template has no public API either.
        self.assertEqual([each["AuthType"] for each in of_type(template, "Lambda::Url")], [SIGNED_ON_AWS])
        self.assertEqual(template["Conditions"]["IsEmulator"], {"Fn::Equals": [{"Ref": "AWS::AccountId"}, "000000000000"]})
        self.assertNotIn("*", [each["Principal"] for each in of_type(template, "Lambda::Permission")])
        # This copy of the app has a kept inbox.
        settings = [each["Environment"]["Variables"] for each in of_type(template, "Lambda::Function")]
        self.assertEqual([each["INBOX_TABLE"] for each in settings if "INBOX_TABLE" in each], ["INBOX_NAME"] * 2)

    def test_only_a_changed_function_is_packaged_again(self):
        """CDK zips the folder of an asset only if its bucket lacks the asset's hash."""

        def folders(edit):
            self.synthesize("shop", "shop-dev", EDIT=edit)
            return {name for name, each in self.output("shop-dev.assets.json")["files"].items() if each["source"]["packaging"] == "zip"}

        before, after = folders("before"), folders("after")
        self.assertEqual((len(after), len(after - before)), (4, 1))
        self.assertNotIn("zip", (self.project / "arguments").read_text())

    def test_the_second_stack_follows_the_shop_and_its_api_only_reads(self):
        # As in an app from `cdk init`.
        flags = json.dumps({"@aws-cdk/core:defaultCrossStackReferences": "weak", "@aws-cdk/core:validateAgainstDefaultRules": True})
        template = self.synthesize("both", "ledger-dev", CDK_CONTEXT_JSON=flags, CDK_VALIDATION="true")
        self.lint("ledger-dev")
        self.assertIn("shop-dev", self.output("manifest.json")["artifacts"]["ledger-dev"]["dependencies"])
        # The page warns that this reference does not follow a replaced topic.
        self.assertEqual([list(each) for each in queue_topics(template)], [["Fn::GetStackOutput"]])
        self.assertEqual([each["AuthType"] for each in of_type(template, "Lambda::Url")], [SIGNED_ON_AWS])

        api = {"Resources": {name: each for name, each in template["Resources"].items() if name.startswith("ShowBalance")}}
        [function], [policy] = of_type(api, "Lambda::Function"), of_type(api, "IAM::Policy")
        self.assertEqual(function["Environment"]["Variables"].keys(), {"ACCOUNTS_TABLE", "METRICS_NAMESPACE", "RUST_LOG"})
        self.assertIn("dynamodb:GetItem", json.dumps(policy))
        self.assertNotRegex(json.dumps(policy), "dynamodb:(Put|Update|Delete|BatchWrite)Item")

    def test_a_service_in_another_app_subscribes_to_the_export(self):
        template = self.synthesize("ledger", "ledger-dev")
        self.lint("ledger-dev")
        self.assertEqual(queue_topics(template), [{"Fn::ImportValue": "shop-dev-topic"}])
