"""`oncebox-dev` as a user runs it, on the starter's template. A script stands in for Cargo, and another one for the functions."""

import json
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import time
import unittest
import urllib.request
from pathlib import Path

import boto3
from botocore.exceptions import ClientError
from oncebox_dev import running, stack
from oncebox_dev.clients import clients, invoke
from oncebox_dev.emulator import http

HERE = Path(__file__).resolve().parent
STARTER = HERE.parents[1] / "templates" / "starter"
PATIENCE_SECONDS = 300  # only against a hang
COMMAND = [sys.executable, "-c", "from oncebox_dev.cli import main; main()"]
# It "compiles" src/lib.rs by putting its text into the functions, except for relay and sweeper.
CARGO = """
import json, pathlib, sys, time
target, source = pathlib.Path("target/debug").resolve(), pathlib.Path("src/lib.rs").read_text()
if sys.argv[1] == "metadata":
    targets = [{"name": each.stem, "kind": ["bin"]} for each in pathlib.Path("src/bin").iterdir()]
    packages = [{"id": "shop", "targets": targets}]
    sys.exit(print(json.dumps({"packages": packages, "workspace_default_members": ["shop"], "target_directory": str(target.parent)})))
while "--bin=charge-order" in sys.argv and pathlib.Path("slow").exists():
    time.sleep(0.05)
if "mistake" in source:
    sys.exit("error: a mistake in src/lib.rs")
target.mkdir(parents=True, exist_ok=True)
for name in (each.removeprefix("--bin=") for each in sys.argv if each.startswith("--bin=")):
    version = "" if name.startswith("outbox") else source
    (target / name).write_text(f"#!/usr/bin/env python-of-test\\nVERSION = {version!r}\\n" + pathlib.Path("function.py").read_text())
    artifact = {"package_id": "path+", "manifest_path": str(target.parents[1] / "Cargo.toml"), "executable": str(target / name)}
    print(json.dumps({"reason": "compiler-artifact", "target": {"name": name, "kind": ["bin"]}} | artifact))
"""
FUNCTION = """
import json, os, sys, time
from http.client import HTTPConnection
if "CONSUMER_NAME" in os.environ and "ACCOUNTS_TABLE" not in os.environ:
    sys.exit(json.dumps({"level": "ERROR", "message": "the function cannot start", "error": "ACCOUNTS_TABLE is not set"}))
def call(method, path, body=None):
    connection = HTTPConnection(os.environ["AWS_LAMBDA_RUNTIME_API"])
    connection.request(method, f"/2018-06-01/runtime/invocation/{path}", body)
    return connection.getresponse()
while response := call("GET", "next"):
    event, failures = json.load(response), []
    for record in event.get("Records", []):
        body = record["body"]
        if body.startswith("wait for "):
            open(body[9:] + ".started", "w").close()
            while not os.path.exists(body[9:]):
                time.sleep(0.05)
        if body == "delete me":
            entries = [{"Id": "0", "ReceiptHandle": record["receiptHandle"]}]
            sqs = HTTPConnection(os.environ["AWS_ENDPOINT_URL"].removeprefix("http://"))
            request = json.dumps({"QueueUrl": record["eventSourceARN"].rpartition(":")[2], "Entries": entries})
            sqs.request("POST", "/", request, {"x-amz-target": "AmazonSQS.DeleteMessageBatch"})
            body = f"{len(json.load(sqs.getresponse())['Successful'])} deleted"
        print(VERSION, "got", body, "in delivery", record["attributes"]["ApproximateReceiveCount"], flush=True)
        failures += [{"itemIdentifier": record["messageId"]}] * (body == f"fails in {VERSION}")
    answer = {"statusCode": 200, "body": VERSION, "batchItemFailures": failures}
    if "list_handlers" in event and "HANDLER" in os.environ:
        answer = {"handlers": [os.environ["HANDLER"]], "ignored": [], "has_decoders": False}
    if "emulator_keys" in event:
        answer["body"] = [os.environ.get(f"AWS_{each}") for each in ("ACCESS_KEY_ID", "SECRET_ACCESS_KEY", "SESSION_TOKEN")]
    if "log_secret" in event:
        print("the secret is", os.environ["SECRET"], flush=True)
        answer["body"] = os.environ["SECRET"]
    call("POST", response.headers["Lambda-Runtime-Aws-Request-Id"] + "/response", json.dumps(answer)).read()
"""
SECRET = """hunter2=$a ${B}, "c" it's"""
ROUTES = """      Events:
        Post: { Type: HttpApi, Properties: { Path: /orders, Method: POST } }
        Rest: { Type: Api, Properties: { Path: /rest, Method: POST } }
"""


class Running(unittest.TestCase):
    """Runs the project in `folder`."""

    @classmethod
    def start(cls, tools, *arguments):
        cls.environment = {"PATH": f"{tools}:{os.environ['PATH']}", "PYTHONPATH": str(HERE)}
        cls.log, cls.read = cls.folder / "dev.log", 0
        with cls.log.open("w") as log:
            command = [*COMMAND, "--seed", "seed.json", *arguments]
            cls.process = subprocess.Popen(command, cwd=cls.folder, env=cls.environment, stdout=log, stderr=log)
        cls.addClassCleanup(cls.process.wait)
        cls.addClassCleanup(cls.process.terminate)
        cls.greeting = cls.printed(r"Running until(?s:.*)\n\n")
        cls.aws = clients(running.endpoint(cls.folder / ".local"))
        cls.names = stack.names(cls.aws, "oncebox")

    @classmethod
    def printed(cls, pattern):
        """Returns the output since the last call, once it matches."""
        cls.eventually(lambda: re.search(pattern, cls.log.read_text()[cls.read :]))
        text = cls.log.read_text()[cls.read :]
        cls.read += len(text)
        assert "Traceback" not in text, text
        return text

    @classmethod
    def eventually(cls, condition):
        deadline = time.monotonic() + PATIENCE_SECONDS
        while not condition():
            assert time.monotonic() < deadline and cls.process.poll() is None, cls.log.read_text()
            time.sleep(0.05)

    def run_command(self, *arguments, text=""):
        return subprocess.run([*COMMAND, *arguments], cwd=self.folder, env=self.environment, input=text, capture_output=True, text=True)


class Dev(Running):
    """The tests share one running project, and each leaves it in a state that works."""

    @classmethod
    def setUpClass(cls):
        cls.folder = folder = Path(cls.enterClassContext(tempfile.TemporaryDirectory())) / "my shop"
        shutil.copytree(STARTER, folder)
        (folder / "function.py").write_text(FUNCTION)
        (folder / "src/lib.rs").write_text("first")
        # The first line of a script cannot name a path with a space.
        (folder.parent / "python-of-test").symlink_to(Path(sys.executable).resolve())
        (folder.parent / "cargo").write_text(f"#!/usr/bin/env python-of-test\n{CARGO}")
        (folder.parent / "cargo").chmod(0o755)
        # A message is never redelivered because a test is slow.
        cls.template = (folder / "template.yaml").read_text().replace("Timeout: 5", "Timeout: 200")
        cls.template = cls.template.replace("Function: !Ref Charge", "VisibilityTimeout: 1200\n        Function: !Ref Charge")
        cls.template = cls.template.replace("      Timeout: 30\n", f"      Timeout: 30\n{ROUTES}")
        cls.template = cls.template.replace("Parameters:\n", "Parameters:\n  Secret: { Type: String, NoEcho: true }\n", 1)
        cls.template = cls.template.replace("        ROUTES:", "        SECRET: !Ref Secret\n        ROUTES:")
        (folder / "template.yaml").write_text(cls.template)
        cls.start(folder.parent, "--parameter-overrides", f"Secret={SECRET}")

    def save(self, name, text):
        """Saves as editors do, which replace the file."""
        (self.folder / ".saved").write_text(text)
        (self.folder / ".saved").replace(self.folder / name)

    def send(self, body):
        self.aws["sqs"].send_message(QueueUrl=self.names.queues["charge-order"], MessageBody=body)

    def load(self, version):
        self.save("src/lib.rs", version)
        return self.printed("Reloaded charge-order, place-order in")

    def version(self):
        return invoke(self.aws, self.names.functions["place-order"], {})["body"]

    def balances(self):
        items = self.aws["dynamodb"].scan(TableName=self.names.tables["accounts"])["Items"]
        return {item["account_id"]["S"]: item["balance_cents"]["N"] for item in items}

    def post(self, url):
        with http.open(urllib.request.Request(url, b"{}")) as response:
            return response.read().decode()

    def test_a_compile_error_is_shown_and_the_old_code_goes_on(self):
        self.load("good")
        self.save("src/lib.rs", "mistake")
        self.assertIn("error: a mistake in src/lib.rs", self.printed("Not reloaded: the code does not compile"))
        self.assertEqual(self.version(), "good")
        self.assertNotIn("outbox", self.load("repaired"))
        self.assertEqual(self.version(), "repaired")

    def test_a_long_build_is_announced_and_its_end_too(self):
        for end in ("Reloaded charge-order, place-order in", "no function has changed"):
            (self.folder / "slow").touch()
            self.save("src/lib.rs", "slow")
            self.printed("Building")
            (self.folder / "slow").unlink()
            self.printed(end)

    def test_an_invocation_in_flight_ends_on_the_old_code(self):
        self.load("old")
        gate = self.folder / "gate"
        self.send(f"wait for {gate}")
        self.eventually(gate.with_suffix(".started").exists)
        self.load("new")
        gate.touch()
        self.assertEqual(re.findall(r"(\w+) got wait .* delivery (\d)", self.printed("delivery 2")), [("old", "1"), ("new", "2")])

    def test_a_failed_message_is_retried_as_soon_as_the_code_is_new(self):
        self.load("broken")
        self.send("fails in broken")
        self.assertNotIn("delivery 2", self.printed("acknowledged 0 of 1 messages"))
        self.save("src/lib.rs", "mended")
        self.printed("(?s)(?=.*Reloaded).*mended got fails in broken in delivery 3")

    def test_the_printed_urls_reach_the_function(self):
        urls = re.findall(r"(?:POST|ANY) (http\S+)", self.greeting)
        self.assertEqual([self.post(url) for url in urls], [self.version()] * 3)
        self.assertRegex(self.greeting, r"place-order: ANY http\S+/lambda-url/\S+\n")

    def test_a_parameter_outlasts_an_update_and_is_never_printed(self):
        self.save("template.yaml", self.template.replace("NoEcho: true", "AllowedValues: [other]"))
        self.assertIn("'Secret' value '****'", self.printed("Not reloaded"))
        self.save("template.yaml", self.template.replace("MemorySize: 256", "MemorySize: 512"))
        self.printed("Reloaded the template")
        self.assertEqual(invoke(self.aws, self.names.functions["place-order"], {"log_secret": True})["body"], SECRET)
        self.printed(r"the secret is \*{4}\n")
        self.assertNotIn("hunter2", self.log.read_text())

    def test_a_message_that_the_consumer_deletes_has_a_valid_handle_in_both_deliveries(self):
        self.send("delete me")
        self.assertEqual(re.findall(r"got (\d) deleted", self.printed("deleted in delivery 2")), ["1", "1"])

    def test_a_denial_names_the_parameter_of_the_application(self):
        self.save("template.yaml", self.template.replace("Role: !Ref ChargeOrderFunctionRole", "Role: !Ref PlaceOrderFunctionRole"))
        self.printed(r"(?s)(?=.*Reloaded the template).*denied: .* the parameter Role of ChargeOrder \(template.yaml:\d+\)")
        self.save("template.yaml", self.template)
        self.printed("Reloaded the template")

    def test_a_missing_permission_for_an_item_that_was_read_is_named_on_save_and_when_it_is_denied(self):
        wrong = self.template.replace("dynamodb:ConditionCheckItem, dynamodb:PutItem, dynamodb:UpdateItem", "dynamodb:PutItem")
        place = f"template.yaml:{len(wrong[: wrong.index('Policies:')].splitlines())}"
        self.save("template.yaml", wrong)
        on_save = self.printed("Reloaded the template")

        keys = invoke(self.aws, self.names.functions["place-order"], {"emulator_keys": True})["body"]
        emulator = self.aws["dynamodb"].meta
        commit = boto3.Session(*keys, emulator.region_name).client("dynamodb", endpoint_url=emulator.endpoint_url).transact_write_items
        item = {"TableName": self.names.tables["orders"], "Key": {"order_id": {"S": "o-1"}}, "ConditionExpression": "attribute_exists(a)"}
        for kind, action in (("ConditionCheck", item), ("Update", item | {"UpdateExpression": "REMOVE a"})):
            remedy = f"allow dynamodb:{kind}Item on OrdersTable"
            self.assertRegex(on_save, f"{place}: W9143 PlaceOrderFunction reads .*; {remedy}")
            self.assertRaisesRegex(ClientError, "AccessDenied", commit, TransactItems=[{kind: action}])
            self.assertIn(f"; {remedy} in the Policies of PlaceOrderFunction ({place})", self.printed(f"denied: .*{kind}Item.*\n"))
        self.save("template.yaml", self.template)
        self.assertNotIn("W9143", self.printed("Reloaded the template"))

    def test_a_missing_permission_for_the_rows_of_a_list_is_named_when_it_is_denied(self):
        keys = invoke(self.aws, self.names.functions["place-order"], {"emulator_keys": True})["body"]
        emulator = self.aws["dynamodb"].meta
        client = boto3.Session(*keys, emulator.region_name).client("dynamodb", endpoint_url=emulator.endpoint_url)
        row = {"TableName": self.names.tables["accounts"], "Key": {"account_id": {"S": "a-1"}}}
        self.assertRaisesRegex(ClientError, "AccessDenied", client.transact_get_items, TransactItems=[{"Get": row}])
        remedy = "; allow dynamodb:GetItem on AccountsTable in the Policies of PlaceOrderFunction"
        self.assertIn(remedy, self.printed("denied: .*GetItem.*\n"))

    def test_a_change_of_the_template_is_checked_and_then_keeps_tables_and_queues(self):
        for old, new, cause in (
            ("!Ref AccountsTable", "!Ref AcountsTable", ".* no resource or parameter AcountsTable; did you mean AccountsTable"),
            ("Emits: Order", "Emits: [Order", "E0000"),
            ("  ChargeOrderFunction:\n", "  ChargeOrderFunction:\n    DependsOn: Publishing\n", "E(3004|9138)"),
            ("Outputs:\n", "  New:\n    Type:\nOutputs:\n", "E3001"),
        ):
            self.save("template.yaml", self.template.replace(old, new))
            self.assertRegex(self.printed("Not reloaded: the template"), rf"template.yaml:\d+: {cause}")

        wrong = self.template.replace(", ACCOUNTS_TABLE: !Ref AccountsTable", "").replace("!Ref OrdersTable }", "orders }")
        wrong = wrong.replace("VisibilityTimeout: 1200", "VisibilityTimeout: 1199").replace("Path: /orders", "Path: /v2")
        second = re.search(r"(?s)```yaml\n(.*?)```", (HERE.parents[1] / "docs/how-to/consumer.md").read_text())[1]
        wrong = wrong.replace("Outputs:\n", f"{second.replace('Binary: ship-order', 'Binary: place-order')}Outputs:\n")
        self.save("template.yaml", wrong)
        printed = self.printed("(?s)(?=.*/v2\n).*charge-order cannot start")
        line = {text: wrong[: wrong.index(text)].count("\n") + 1 for text in ("ChargeOrderFunction:", "ORDERS_TABLE")}
        self.assertIn(f"template.yaml:{line['ChargeOrderFunction:']}: charge-order cannot start: ACCOUNTS_TABLE is not set", printed)
        self.assertIn(f"template.yaml:{line['ORDERS_TABLE']}: ORDERS_TABLE is orders, but no table has this name", printed)
        self.assertIn("E9105", printed)
        self.assertIn("ship-order", stack.names(self.aws, "oncebox").queues)
        route = re.search(r"http\S+/v2", printed)[0]
        self.assertEqual(self.post(route), self.version())
        self.send("a message that waits for the repair")

        self.save("template.yaml", self.template)
        self.printed("(?s)(?=.*Reloaded the template).*got a message that waits for the repair")
        self.assertRaisesRegex(OSError, "404", self.post, route)
        self.assertEqual(stack.names(self.aws, "oncebox"), self.names)
        self.assertIn("a-1", self.balances())

    def test_a_half_written_template_leaves_the_project_running(self):
        self.save("template.yaml", re.sub("Metadata: .*", "Metadata:", self.template))
        self.printed("Not reloaded: the template")
        self.save("template.yaml", self.template)
        self.printed("Reloaded the template")

    def test_a_failed_update_leaves_the_project_running(self):
        self.save("template.yaml", self.template.replace("Outputs:\n", "  Odd: { Type: AWS::Nothing::Known }\nOutputs:\n"))
        self.assertIn("AWS::Nothing::Known", self.printed("(?s)Not reloaded.*If that fails too, restart"))
        self.load("afterwards")
        self.assertEqual(self.version(), "afterwards")
        self.save("template.yaml", self.template)
        self.printed("Reloaded the template")

    def test_an_edit_of_the_seed_file_writes_only_what_is_new(self):
        self.assertEqual(self.balances(), {"a-1": "1000"})
        charged = {"account_id": {"S": "a-1"}, "balance_cents": {"N": "1"}}
        self.aws["dynamodb"].put_item(TableName=self.names.tables["accounts"], Item=charged)
        accounts = json.loads((STARTER / "seed.json").read_text())["accounts"]
        for seed, expected in (
            ("{\n,}", "seed.json:2: this is not JSON"),
            ("[]", "must have a list of items for each table"),
            ('{"acounts": []}', "there is no table acounts; the template has accounts"),
            (json.dumps({"accounts": [*accounts, {"id": "a-2"}]}), "item 2 of accounts cannot be stored"),
            (json.dumps({"AccountsTable": [*accounts, {"account_id": "a-2", "balance_cents": 0.1}]}), "Reloaded 1 of the items"),
        ):
            self.save("seed.json", seed)
            self.printed(expected)
        self.assertEqual(self.balances(), {"a-1": "1", "a-2": "0.1"})

    def test_a_file_is_sent_to_a_consumer_and_delivered_twice(self):
        self.assertEqual(self.run_command("--send", "charge-order", "-", text="hello \u009b2J").returncode, 0)
        self.assertEqual(re.findall(r"got hello \\x9b2J in delivery (\d)", self.printed("hello.* delivery 2")), ["1", "2"])

    def test_the_outbox_keeps_its_rows_for_a_trace(self):
        relay = self.aws["lambda"].get_function_configuration(FunctionName=self.names.functions["outbox-relay"])
        self.assertEqual(relay["Environment"]["Variables"]["OUTBOX_KEEP_DAYS"], "7")

    def test_a_command_names_its_mistake(self):
        self.assertIn("the template has charge-order", self.run_command("--send", "charge", "-").stderr)
        self.assertIn("Timers: true", self.run_command("--skip", "15m").stderr)

    def test_z_ctrl_c_leaves_no_process(self):
        """It runs last, because of its name."""

        def processes():
            commands = subprocess.check_output(["ps", "-eww", "-o", "args"], text=True).splitlines()
            return [each for each in commands if str(self.folder) in each]

        self.assertTrue(processes())
        self.process.send_signal(signal.SIGINT)
        self.assertEqual(self.process.wait(PATIENCE_SECONDS), 0)
        self.assertEqual(processes(), [])
        self.assertRaises(OSError, self.post, self.aws["sqs"].meta.endpoint_url)
        self.assertIn("the project is not running", self.run_command("--ui").stderr)

        self.save("src/lib.rs", "mistake")
        self.save("seed.json", "{,}")
        self.assertIn("seed.json:1: this is not JSON", self.run_command("--seed", "seed.json", "--parameter-overrides", "Secret=s").stderr)
        self.save("template.yaml", self.template.replace("OrdersTable.Arn", "OrderTable.Arn", 1))
        refused = self.run_command()
        self.assertEqual((refused.returncode, refused.stderr), (2, "the project could not run: the template has a mistake\n"))
