"""`make check-laptop`: follows the manual with a browser, a sample event, a large event, a burst and the CDK app.

The project is compiled in a workspace with this checkout, so that the AWS SDK is not compiled again.
"""

import functools
import json
import os
import re
import shutil
import socket
import tempfile
import threading
import time
import unittest
import urllib.request
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import yaml
from auditor.observe import scan
from bootstrap import LOCAL, ROOT, TARGET
from ledger_test import CDK, DEPLOY, INSTALL, RUNNER, address, write_script
from oncebox_dev import stack
from oncebox_dev.clients import clients, depth
from oncebox_dev.emulator import NO_REAL_CREDENTIALS
from projects import QUIET
from system.helpers.services import CLI
from system.projects.recipes_test import edit, merge
from tests import starter_test
from user import PATIENCE_SECONDS, Shell, documented, eventually

WORKSPACE = ROOT / "target" / "laptop"
BUILT = WORKSPACE / "target" / "debug"
ENVIRONMENT = {name: value for name, value in os.environ.items() if not name.startswith(("AWS_", "MAKE", "PYTHONPATH"))}
ENVIRONMENT |= NO_REAL_CREDENTIALS | QUIET | {"PATH": f"{LOCAL}/cargo-lambda/bin:{os.environ['PATH']}"}
ORDER = {"order_id": "o-1", "account_id": "a-1", "amount_cents": 450}
BURSTS = (200, 200, 200, 400)
SAMPLE = ROOT / "events" / "samples" / "sqs-order-placed.json"
# An order can have a note, whose length the handler adds up. The handler fails for the sample's account.
EDITS = (
    ("pub amount_cents: u64,", r"\g<0> #[serde(default)] pub note: String,"),
    (r"CREATED, Json\(order", r"\g<0>.order_id"),
    (r"\.apply\(debit", r'\g<0>.add("note_bytes", order.note.len() as u64).or_create()'),
    ("let account = ", r'if order.account_id == "account-0001" { return Err(HandlerError::transient("the bank is closed")); }\n\g<0>'),
)


def create_project(folder):
    home = Shell(folder, ENVIRONMENT)
    home.run(f"cargo lambda new --template '{ROOT}/templates/starter' --render-var oncebox=../oncebox -y laptop")
    return home.cd("laptop")


def build():
    starter_test.create_workspace(WORKSPACE / "laptop")
    project = create_project(WORKSPACE)
    for change in EDITS:
        edit(project.folder / "src/lib.rs", *change)
    (project.folder / "tests/orders.rs").write_text("")  # its orders have no note
    project.export(CARGO_BUILD_BUILD_DIR=str(TARGET), CARGO_TARGET_DIR=str(BUILT.parent)).run(f"{starter_test.CARGO_TEST} --no-run")


class MakeDev(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        build()

    def setUp(self):
        self.project = create_project(Path(self.enterContext(tempfile.TemporaryDirectory()))).export(BINARIES=str(BUILT))
        write_script(self.project.folder / ".local/runner/bin/oncebox-dev", RUNNER)
        self.template = self.project.folder / "template.yaml"

    def start(self):
        self.dev = self.enterContext(self.project.start("make dev"))
        self.dev.wait_for("Running until")
        self.assertNotIn("template.yaml:", self.dev.output())
        self.aws = clients(self.dev.wait_for(r"http://127[\d.:]+(?=/_aws)"))

    def save(self, file, pattern, replacement):
        reloads = self.dev.output().count("Reloaded the template")
        edit(file, pattern, replacement)
        eventually(lambda: self.dev.output().count("Reloaded the template") > reloads or "Not reloaded" in self.dev.output())
        self.assertNotIn("Not reloaded", self.dev.output())

    def rows(self, table):
        return scan(self.aws, stack.names(self.aws, "oncebox").tables[table])

    def assert_charged_once(self, note_bytes):
        self.dev.wait_for(r"charge-order +OrderPlaced o-1 +applied, then duplicate")
        self.assertEqual(self.rows("accounts"), [{"account_id": "a-1", "balance_cents": 550, "note_bytes": note_bytes}])
        self.assertEqual([len(self.rows(table)) for table in ("orders", "outbox", "quarantine")], [1, 1, 0])

    def serve_page(self):
        """Returns the origin of an empty page."""
        handler = functools.partial(SimpleHTTPRequestHandler, directory=self.enterContext(tempfile.TemporaryDirectory()))
        server = self.enterContext(ThreadingHTTPServer(("127.0.0.1", 0), handler))
        threading.Thread(target=server.serve_forever).start()
        self.addCleanup(server.shutdown)
        return f"http://127.0.0.1:{server.server_port}"

    def post_twice_from(self, page):
        url = self.dev.wait_for(r"(?<=curl )http\S+/orders")
        return json.loads(self.project.run(f"node '{ROOT}/infra/cli/browser/post.js' {page} {url} '{json.dumps(ORDER)}'"))

    def assert_only_this_page_can_order(self, page):
        self.assertEqual(self.post_twice_from(self.serve_page()), ["blocked"] * 2)
        self.assertEqual(self.post_twice_from(page), [{"status": 201, "replayed": None}, {"status": 201, "replayed": "true"}])
        self.assert_charged_once(note_bytes=0)

    def move_to_http_api(self, page):
        edit(self.template, r"  PlaceOrderUrl:\n(    .*\n)+", "")
        edit(self.template, r"  IsEmulator: .*\n", "")
        self.template.write_text(yaml.serialize(merge(yaml.compose(self.template.read_text()), yaml.compose(http_api(page)))))

    def assert_bursts_are_charged_once(self):
        """Each client has an account of its own, and does not repeat its request."""
        url, accounts = self.dev.wait_for(r"(?<=curl )http\S+/orders"), set()
        for run, count in enumerate(BURSTS):
            names, start = [f"burst-{run}-{number}" for number in range(count)], time.monotonic()
            self.assertEqual(order_at_once(url, names), {201: count})
            print(f"\n  {count} orders: {time.monotonic() - start:.1f} s, {self.processes('place-order')} processes", end=" ", flush=True)

            accounts.update(names)
            eventually(lambda: accounts <= {row["account_id"] for row in self.rows("accounts")})
        eventually(lambda: not any(depth(self.aws, queue) for queue in self.aws["sqs"].list_queues()["QueueUrls"]))
        balances = Counter(row["balance_cents"] for row in self.rows("accounts") if row["account_id"] in accounts)
        self.assertEqual((balances, self.rows("quarantine")), ({-ORDER["amount_cents"]: sum(BURSTS)}, []))

    def processes(self, function):
        """Counts the processes of a function of this emulator, which keeps them for minutes. Only Linux shows them."""
        name, count = stack.names(self.aws, "oncebox").functions[function], 0
        settings = {f"AWS_LAMBDA_FUNCTION_NAME={name}", f"AWS_ENDPOINT_URL={self.aws['lambda'].meta.endpoint_url}"}
        for file in Path("/proc").glob("[0-9]*/environ"):
            with suppress(OSError):
                count += settings <= set(file.read_text(errors="replace").split("\0"))
        return count

    def test_a_burst_through_the_function_url_is_charged_once(self):
        self.start()
        self.assert_bursts_are_charged_once()

    def test_a_burst_through_the_http_api_is_charged_once(self):
        self.move_to_http_api("http://localhost:3000")
        self.start()
        self.assert_bursts_are_charged_once()

    def test_a_browser_posts_an_order_to_the_http_api(self):
        page = self.serve_page()
        self.move_to_http_api(page)
        self.start()
        self.assert_only_this_page_can_order(page)

        self.save(self.template, "Method: POST", "Method: ANY")
        self.assertEqual(self.post_twice_from(page), ["blocked"] * 2)

    def test_a_browser_posts_an_order_to_the_function_url(self):
        page = self.serve_page()
        lists = yaml.load(http_api(page), yaml.BaseLoader)["Globals"]["HttpApi"]["CorsConfiguration"]
        edit(self.template, "      AuthType:", rf"      Cors: {json.dumps(lists)}\n\g<0>")
        self.start()
        self.assert_only_this_page_can_order(page)

    def test_cargo_lambda_invoke_lists_the_failure_of_the_sample(self):
        self.start()
        shutil.copy(SAMPLE, self.project.folder / "batch.json")
        with socket.create_server(("127.0.0.1", 0)) as free:
            port = free.getsockname()[1]
        watch, invoke = (f"{line} --invoke-port {port}" for line in documented(INSTALL, "--env-file").splitlines())

        # Cargo Lambda would compile the AWS SDK again, so the test starts the built function for it.
        self.enterContext(self.project.start(f"{watch} --only-lambda-apis")).wait_for("starting Runtime server")
        runtime = f"http://127.0.0.1:{port}/.rt/charge-order"
        function = self.project.export(AWS_LAMBDA_RUNTIME_API=runtime, AWS_LAMBDA_FUNCTION_NAME="charge-order",
                                       AWS_LAMBDA_FUNCTION_VERSION="1", AWS_LAMBDA_FUNCTION_MEMORY_SIZE="256")
        running = self.enterContext(function.start('set -a\nsource .local/charge-order.env\n"$BINARIES/charge-order"'))
        response = json.loads(self.project.run(invoke, PATIENCE_SECONDS))

        [record] = json.loads(SAMPLE.read_text())["Records"]
        self.assertEqual(response, {"batchItemFailures": [{"itemIdentifier": record["messageId"]}]})
        self.assertIn("the bank is closed", running.output())
        self.assertEqual(self.rows("quarantine"), [])

    def test_cargo_lambda_deploy_updates_a_function_on_the_emulator(self):
        self.start()
        function = stack.names(self.aws, "oncebox").functions["charge-order"]
        before = self.aws["lambda"].get_function_configuration(FunctionName=function)
        (built := self.project.folder / "target/debug").mkdir(parents=True, exist_ok=True)
        shutil.copy(BUILT / "charge-order", built)

        self.project.export(function=function).run(f"source .local/emulator.sh\n{documented(INSTALL, '--binary-path')}")

        after = self.aws["lambda"].get_function_configuration(FunctionName=function)
        self.assertNotEqual(after["CodeSha256"], before["CodeSha256"])
        url, body = address(self.dev, "place-order") + "orders", json.dumps(ORDER).encode()
        self.assertEqual(starter_test.post(url, body, "content-type: application/json", "idempotency-key: first"), 201)
        self.assert_charged_once(note_bytes=0)

    def test_a_large_event_arrives_after_the_steps_that_its_error_names(self):
        self.start()
        url, body = address(self.dev, "place-order") + "orders", json.dumps(ORDER | {"note": "x" * 300_000}).encode()
        post = functools.partial(starter_test.post, url, body, "content-type: application/json", "idempotency-key: first")
        self.assertEqual(post(), 422)
        advice = self.dev.wait_for(r"is too large;[^\n]*\n")
        self.assertRegex(advice, r"MaximumMessageSize of EventsTopic \(oncebox/outbox.yaml:\d+\), and max_bytes in .* Routes of Outbox")

        page = (ROOT / "docs/how-to/large-jobs.md").read_text()
        size, routes = (re.search(step, page)[0] for step in (r"MaximumMessageSize: \d+", r"Routes: '.*'"))
        self.save(self.project.folder / "oncebox/outbox.yaml", r"  EventsTopic: .*? Properties: \{", rf"\g<0> {size},")
        self.save(self.template, "        KeepDays:", rf"        {routes}\n\g<0>")

        self.assertEqual(post(), 201)
        self.assert_charged_once(note_bytes=300_000)
        self.assertEqual(json.loads(self.project.run(f"source .local/operator.sh\n'{CLI}' doctor --json"))["findings"], [])
        self.assertNotRegex(self.project.run("make lint"), r"\.yaml:")


def order_at_once(url, accounts):
    """Places an order for each account, and counts the statuses."""
    ready = threading.Barrier(len(accounts))

    def order(account):
        body = json.dumps(ORDER | {"order_id": account, "account_id": account}).encode()
        request = urllib.request.Request(url, body, {"content-type": "application/json", "idempotency-key": account})
        ready.wait()
        try:
            with urllib.request.urlopen(request, timeout=PATIENCE_SECONDS) as response:
                return response.status
        except urllib.error.HTTPError as refusal:
            return refusal.code

    with ThreadPoolExecutor(len(accounts)) as pool:
        return Counter(pool.map(order, accounts))


def http_api(origin):
    return re.sub(r"http://localhost:\d+", origin, documented("how-to/producer.md", "CorsConfiguration"))


class CdkApp(unittest.TestCase):
    def test_cdk_reuses_the_build_of_cargo_test(self):
        """The manifest is the starter's. An empty crate stands for the SDK, in which the test kit and the tests turn on features."""
        home = Path(self.enterContext(tempfile.TemporaryDirectory()))
        project = create_project(home).export(CARGO_TARGET_DIR=str(home / "elsewhere"), CARGO_NET_OFFLINE="true")
        for name, manifest in (
            ("sdk", "[features]\nkit = []\ntests = []"),
            ("oncebox", '[dependencies]\nsdk.path = "../sdk"\n[features]\nconsumer = []\nhttp = []\nrouter = []'),
            ("oncebox-testing", '[dependencies]\nsdk = { path = "../sdk", features = ["kit"] }'),
        ):
            (source := home / "oncebox/shared" / name / "src").mkdir(parents=True)
            (source / "lib.rs").touch()
            source.with_name("Cargo.toml").write_text(f'[package]\nname = "{name}"\nedition = "2024"\n{manifest}\n')
        project.run("cargo remove axum serde serde_json\ncargo add --dev --path ../oncebox/shared/sdk --features tests")
        for file in project.folder.rglob("*.rs"):
            file.write_text(f'pub fn main() {{ print!("{file.stem}") }}')
        self.assertIn("Compiling sdk", project.run("cargo test"))

        infra = project.cd("infra").export(AWS_ENDPOINT_URL="http://127.0.0.1:1", CDK_OUTDIR="cdk.out")  # synthesis sends no request
        (infra.folder / "app.ts").write_text(documented(DEPLOY, "new App()"))
        infra.run(f"mkdir node_modules && cd node_modules\nln -s '{CDK}'/node_modules/{{aws-cdk-lib,@types}} .\nln -s '{CDK}' oncebox-cdk")
        printed = infra.run(f"'{CDK}/node_modules/.bin/tsc' --skipLibCheck --module node16 --types node app.ts\nnode app.js")

        self.assertNotIn("Compiling sdk", printed)
        self.assertEqual(len(list(home.rglob("libsdk-*.rlib"))), 1)
        packaged = [infra.run(f"'{each}'") for each in infra.folder.glob("cdk.out/asset.*/bootstrap")]
        self.assertCountEqual(packaged, ["place-order", "charge-order", "outbox-relay", "outbox-sweeper"])


if __name__ == "__main__":
    unittest.main(verbosity=2)
