"""`make check-install`: installs the last commit as the documentation says, and deploys real binaries to the emulator in every way.

Each test runs alone too, such as with `make check-install STEP=watch`.
"""

import json
import os
import re
import shutil
import signal
import socket
import subprocess
import sys
import time
import unittest

import router_step
from bootstrap import LOCAL, ROOT
from oncebox_dev import stack
from oncebox_dev.clients import clients, depth, invoke
from oncebox_dev.emulator import ARCHITECTURE, Emulator, variables
from projects import TARGET, from_git, from_packages, home
from user import PATIENCE_SECONDS, documented, eventually

INSTALL, DEPLOY = "how-to/install.md", "how-to/deploy.md"
CHARGED_ONCE = documented("getting-started.md", "OrderPlaced o-1")
CDK_VERSIONS = json.loads((ROOT / "infra/cdk/package.json").read_text())["devDependencies"]
FIRST_BUILD_SECONDS = 3600
FIGURES = {}  # for the last line
RECORD = json.loads((ROOT / "events/samples/sqs-order-placed.json").read_text())["Records"][0]


def for_this_machine(script):
    return script.replace("--arm64", f"--{ARCHITECTURE.replace('_', '-')}").replace("=arm64", f"={ARCHITECTURE}")


def order(cents):
    return {"order_id": f"o-{cents}", "account_id": "a-1", "amount_cents": cents}


def place(aws, names, order):
    """Invokes the router as its function URL does."""
    request = {"rawPath": "/orders", "requestContext": {"http": {"method": "POST"}}, "headers": {"idempotency-key": order["order_id"]}}
    assert invoke(aws, names.functions["place-order"], request | {"body": json.dumps(order)})["statusCode"] == 201


def batch(*amounts):
    events = [json.loads(RECORD["body"]) | {"id": f"e-{cents}", "subject": f"o-{cents}", "data": order(cents)} for cents in amounts]
    return {"Records": [RECORD | {"messageId": event["id"], "body": json.dumps(event)} for event in events]}


def open_account(aws, names):
    aws["dynamodb"].put_item(TableName=names.tables["accounts"], Item={"account_id": {"S": "a-1"}})


def balance(aws, names, attribute="balance_cents"):
    account = aws["dynamodb"].get_item(TableName=names.tables["accounts"], Key={"account_id": {"S": "a-1"}}).get("Item", {})
    return int(account[attribute]["N"]) if attribute in account else 0


def deliver_twice(project, consumers=1):
    """Places the order that `make dev` suggests, and returns the lines that it prints."""
    project.run("cargo build --all-targets")
    with project.start("make dev") as dev:
        project.run(dev.wait_for(r"curl .*?-d .*?'\n"))
        return dev.wait_for(rf"place-order +OrderPlaced(.*?duplicate.*?\n){{{consumers}}}")


def install_cli(project, source):
    # In a shared target folder, `cargo install --git` takes the build of an earlier commit for current.
    for fingerprint in TARGET.glob("debug/build/oncebox*/*/fingerprint"):
        shutil.rmtree(fingerprint)
    return project.run(documented(INSTALL, "cargo install", source) + " --debug --force")


class Step(unittest.TestCase):
    def edit(self, file, old, new):
        text = file.read_text()
        self.assertIn(old, text)
        self.addCleanup(file.write_text, text)
        file.write_text(text.replace(old, new))

    def with_emulator(self, project):
        endpoint = self.enterContext(Emulator(LOCAL)).endpoint
        return project.export(**variables(endpoint)), clients(endpoint)

    def assert_charges(self, aws, names, cents):
        place(aws, names, order(cents))
        self.assertEqual(eventually(lambda: balance(aws, names)), -cents)


class Products:
    """What works from both sources. `source` is a word by which the documented commands for one source differ."""

    def test_project_passes_its_tests_and_applies_an_event_once(self):
        project = self.project()
        self.assertIn("test result: ok. 6 passed", project.run("cargo test"))
        self.assertEqual(deliver_twice(project), CHARGED_ONCE)
        for file in filter(lambda path: path.is_file(), project.folder.rglob("*")):
            for clone in (bytes(ROOT), bytes(project.folder.parent / "oncebox"), b"../oncebox/"):
                self.assertFalse(clone in file.read_bytes(), f"{file} points to {clone}")

    def test_tool_finds_the_consumer(self):
        project = self.project()
        self.assertIn("Compiling oncebox-cli", install_cli(project, self.source))
        project.run("cargo build --all-targets")
        with project.start("make dev") as dev:
            as_operator = dev.wait_for(r"source \S+operator.sh\n")
            printed = project.run(as_operator + "oncebox status --stack oncebox --json")
        self.assertEqual([each["name"] for each in json.loads(printed)["consumers"]], ["charge-order"])

    def test_lint_rules_pass_the_project_and_find_a_mistake(self):
        project = self.project()
        project = project.export(PATH=f"{project.folder.parent}/lint/bin:{project.environment['PATH']}")
        project.run("python3 -m venv ../lint\n" + documented(INSTALL, "pip install", self.source))
        lint = documented(DEPLOY, "cfn-lint --append-rules")
        project.run(lint)
        self.edit(project.folder / "template.yaml", "Timeout: 5", "Timeout: 60")
        self.assertIn("E9105", project.run(f"! {lint}"))

    def test_cdk_deploy(self):
        project, aws = self.with_emulator(self.project())
        self.addCleanup(project.run, "rm -rf node_modules cdk.out .npmrc")
        peers = {name: CDK_VERSIONS[name] for name in ("aws-cdk-lib", "constructs")}
        (project.folder / "package.json").write_text(json.dumps({"dependencies": peers}))
        shutil.copy(ROOT / "tests/install/app.js", project.folder)
        (project.folder / ".npmrc").write_text("allow-git=none")  # the default of npm 12
        project.run(documented(INSTALL, "npm install", self.source))
        project.run("npm ci")
        project.run(for_this_machine("cargo lambda build --release --arm64 --output-format zip"))
        project.run("cdk bootstrap --no-notices aws://000000000000/$AWS_REGION")
        project.run("cdk deploy --no-notices --app 'node app.js' --require-approval never")
        names = stack.names(aws, "shop")
        open_account(aws, names)
        self.assert_charges(aws, names, 450)


class Readme(Step):
    def test_readme_example_compiles_in_an_empty_project(self):
        """It shares the target folder and the versions of the other steps, so later runs compile only oncebox and the example."""
        page, shell = "../README.md", home().cd("readme")
        shell.run(re.sub(r"(?m)^url=.*\n", "", documented(page, "cargo new")))
        project = shell.cd("billing")
        (project.folder / "src/main.rs").write_text(documented(page, "fn main()"))
        shutil.copy(ROOT / "Cargo.lock", project.folder)
        self.assertIn("Compiling billing", project.run(documented(page, "cargo build")))


class Pinned(Step):
    def test_libraries_are_pinned_by_commit_and_by_tag(self):
        shell = home()
        commit = shell.run("git -C oncebox.git tag --force v0.0.0 main >/dev/null 2>&1\ngit -C oncebox.git rev-parse main").strip()
        for option, rev in (("--rev", commit), ("--tag", "v0.0.0")):
            project = shell.cd(f"pinned{option}").export(rev=rev)
            project.run("cargo init --vcs none\n" + documented(INSTALL, "cargo add", "$rev").replace("--rev", option))
            pinned = rf"\(file://\S+\?{option[2:]}={rev}#{commit[:8]}\)"
            self.assertRegex(project.run("cargo tree --depth 1"), rf"(?s)oncebox v\S+ {pinned}.*oncebox-testing v\S+ {pinned}")


class FromGit(Products, Step):
    project, source = staticmethod(from_git), "$url"

    def test_libraries_are_added_to_a_project(self):
        project = from_git().cd("../existing")
        project.run("cargo init --vcs none\n" + documented(INSTALL, "cargo add"))
        self.assertRegex(project.run("cargo tree --depth 1"), r"(?s)oncebox v.*oncebox-testing v")

    def test_second_consumer_applies_the_event_once_too(self):
        project = from_git()
        source = project.folder / "src"
        # A copy of the first consumer that keeps its balance in the order.
        library = (source / "lib.rs").read_text().replace("charge-order", "ship-order").replace("ACCOUNTS", "ORDERS")
        library = library.replace('["account_id"]', '["order_id"]').replace("item(&order.account_id)", "item(&order.order_id)")
        (source / "bin/ship-order.rs").write_text(f"{(source / 'bin/charge-order.rs').read_text()}pub mod orders {{\n{library}}}")
        self.addCleanup((source / "bin/ship-order.rs").unlink)
        self.edit(project.folder / "template.yaml", "Resources:\n", "Resources:\n" + documented("how-to/consumer.md", "ShipOrder:"))
        shipped = "ship-order    OrderPlaced o-1  applied, then duplicate  orders: balance_cents=-450"
        self.assertCountEqual(deliver_twice(project, 2).splitlines(), [*CHARGED_ONCE.splitlines(), shipped])


class FromPackages(Products, Step):
    project, source = staticmethod(from_packages), "vendor"


def with_only_a_profile(commands):
    """Gives the commands keys only through a stub of the AWS CLI, and fails if the keys stay in their shell."""
    keys = "AWS_ACCESS_KEY_ID=test AWS_SECRET_ACCESS_KEY=test AWS_SESSION_TOKEN=test"
    return "\n".join([
        "unset AWS_ACCESS_KEY_ID AWS_SECRET_ACCESS_KEY AWS_SESSION_TOKEN",
        f'aws() {{ test "$*" = "configure export-credentials --format env" && echo export {keys}; }}',
        commands,
        'test -z "${AWS_ACCESS_KEY_ID-}"',
    ])


class WaysIn(Step):
    def sam_deploy(self, *stages):
        project, aws = self.with_emulator(from_git())
        build, deploy = for_this_machine(documented(DEPLOY, "sam build", "shop-dev")).split("\n", 1)
        project.run(build)
        for stage in stages:
            project.export(email="ann@example.com").run(deploy.replace("shop-dev", stage))
            open_account(aws, stack.names(aws, stage))
        return project, aws, [stack.names(aws, stage) for stage in stages]

    def test_sam_deploy_runs_two_stages_side_by_side(self):
        _, aws, [dev, prod] = self.sam_deploy("shop-dev", "shop-prod")
        self.assert_charges(aws, dev, 450)
        self.assert_charges(aws, prod, 70)
        self.assertEqual(balance(aws, dev), -450)
        for names in (dev, prod):
            for function in ("charge-order", "outbox-relay"):
                self.assertEqual(self.metric_namespaces(aws, names.functions[function]), {names.stack})

    def test_sam_deploy_accepts_the_documented_request(self):
        project, aws, [names] = self.sam_deploy("shop-dev")
        url = aws["lambda"].get_function_url_config(FunctionName=names.functions["place-order"])["FunctionUrl"]
        api = f"{project.environment['AWS_ENDPOINT_URL']}/_aws/lambda-url/{url.partition('//')[2].partition('.')[0]}/"
        self.assertIn('"amount_cents":450', project.export(api=api).run(with_only_a_profile(documented(DEPLOY, "--aws-sigv4"))))
        self.assertEqual(eventually(lambda: balance(aws, names)), -450)

    def metric_namespaces(self, aws, function):
        def read():
            return str(aws["logs"].filter_log_events(logGroupName=f"/aws/lambda/{function}")["events"])

        return set(eventually(lambda: re.findall(r'"Namespace":"(.*?)"', read())))

    def test_cargo_lambda_deploy_runs_new_code_whose_panic_fails_one_message(self):
        project, aws, [names] = self.sam_deploy("shop-dev")
        function = names.functions["charge-order"]
        self.assertEqual(invoke(aws, function, batch(1000))["batchItemFailures"], [])
        self.edit(project.folder / "src/lib.rs", "    let debit", "    assert!(order.amount_cents < 1000);\n    let debit")

        project.export(function=function).run(with_only_a_profile(for_this_machine(documented(DEPLOY, "cargo lambda deploy", "$function"))))

        self.assertEqual(invoke(aws, function, batch(1, 2000, 30))["batchItemFailures"], [{"itemIdentifier": "e-2000"}])
        self.assertEqual(balance(aws, names), -1031)

    def test_cargo_lambda_watch_applies_an_event_once(self):
        project = from_git()
        project.run("cargo build --all-targets")
        with socket.create_server(("127.0.0.1", 0)) as free:
            port = free.getsockname()[1]
        watch, call = documented(INSTALL, "--env-file").splitlines()
        (project.folder / "batch.json").write_text(json.dumps(batch(450)))
        with project.start("make dev") as dev:
            aws = clients(dev.wait_for(r"http://127[\d.:]+(?=/_aws)"))
            with project.start(f"{watch} --invoke-port {port}") as watching:
                watching.wait_for("starting Runtime server")
                for _ in range(2):
                    # The call never returns if the function cannot start.
                    response = project.run(f"{call} --invoke-port {port}", PATIENCE_SECONDS)
                    self.assertEqual(json.loads(response), {"batchItemFailures": []})
                self.assertNotIn("Compiling aws", watching.output())
            self.assertEqual(balance(aws, stack.names(aws, "oncebox")), 550)


class Cdk(Step):
    def test_new_app_runs_beside_the_runner_and_is_hotswapped(self):
        project = from_git().export(CDK_NOTICES="false")
        self.addCleanup(project.run, "rm -rf infra target event.json")
        install_cli(project, "$url")
        with project.start(documented(INSTALL, "--watch")) as runner:
            source = runner.wait_for(r"source \S+\n")
            # With `--watch`, the runner seeds no account.
            self.edit(project.folder / "src/lib.rs", "order.amount_cents);", "order.amount_cents).or_create();")
            project.run(documented(INSTALL, "cargo lambda build"))
            project.run(source + documented(DEPLOY, "aws-cdk init").replace("npx aws-cdk", "cdk"))  # the pinned version
            infra, app = project.cd("infra"), project.folder / "infra/bin/infra.ts"
            # `cdk init` takes the newest library, whose output the pinned CLI may be too old to read.
            infra.run(f"npm install --save-exact aws-cdk-lib@{CDK_VERSIONS['aws-cdk-lib']}")
            app.write_text(documented(DEPLOY, "new App()"))
            in_infra, deploy = source.replace(" ", " ../"), documented(INSTALL, "cdk bootstrap")

            infra.run(in_infra + deploy)
            self.send(project, "e-1")
            runner.wait_for(r"charge-order +OrderPlaced e-1 +applied, then duplicate +accounts a-1: balance_cents=-100\n")

            grant = "charging.grantEffects(accounts);"
            self.edit(app, grant, f"// {grant}")
            infra.run(in_infra + deploy.splitlines()[-1])
            self.send(project, "e-2")
            runner.wait_for(r"denied: \S+ has no permission for dynamodb:UpdateItem on \S+table/shop-dev-Accounts")
            self.edit(app, f"// {grant}", grant)
            self.edit(app, "keepDays: 7,", "keepDays: 7, timers: true,")
            infra.run(in_infra + deploy.splitlines()[-1])
            runner.wait_for(r"OrderPlaced e-2 +applied, then duplicate +accounts a-1: balance_cents -100 -> -200\n")

            # The handler now counts its events, and the API charges each order again after a quarter of an hour.
            library, again = project.folder / "src/lib.rs", 'schedule("again", std::time::Duration::from_secs(900), order.clone())'
            self.edit(library, ".apply(debit", '.apply(debit.add("edited", 1)')
            self.edit(library, "transaction.emit(", f"transaction.{again}.emit(")
            infra.run(in_infra + documented(INSTALL, "--hotswap"))
            for function in ("charge-order", "place-order"):
                runner.wait_for(f"Reloaded {function}")
            url = runner.wait_for(r"(?<=ANY )http\S+(?=/\s)")
            self.assertEqual(router_step.send(f"{url}/orders", order(450), "k")[0], 201)
            runner.wait_for(r"applied, then duplicate +accounts a-1: balance_cents -200 -> -650, edited=1\n")
            self.assertIn("Timers that fired: 1.", project.run(f".local/runner/bin/oncebox-dev {documented(INSTALL, '--skip')}"))
            runner.wait_for(r"applied, then duplicate +accounts a-1: balance_cents -650 -> -1100, edited 1 -> 2\n")
            project.run(f"{source}oncebox doctor")

    def send(self, project, event_id):
        (project.folder / "event.json").write_text(documented(INSTALL, "specversion").replace("e-1", event_id))
        project.run(documented(INSTALL, "--send"))


class Http(Step):
    def test_router_places_an_order_once_and_pages_through_a_list(self):
        with router_step.running() as (endpoint, url):
            aws, send = clients(endpoint), router_step.send
            names = stack.names(aws, "oncebox")
            self.assertEqual(send(f"{url}/orders", order(450), "k"), (201, None, order(450)))
            self.assertEqual(send(f"{url}/orders", order(450), "k"), (201, "true", order(450)))
            self.assertEqual(send(f"{url}/orders", {}, "other")[0], 400)
            self.assertEqual(send(f"{url}/orders/o-450"), (200, None, order(450)))
            FIGURES["orders_written"] = aws["dynamodb"].scan(TableName=names.tables["orders"])["Count"]

            others = [order(cents) for cents in (1, 2, 3, 4)]
            for each in others:
                send(f"{url}/orders", each, each["order_id"])
            pages, after = [], ""
            while after is not None:
                page = send(f"{url}/accounts/a-1/orders?limit=2&after={after}")[2]
                pages, after = [*pages, page["items"]], page["next"]
            FIGURES["pages"] = len(pages)
            self.assertEqual((FIGURES["orders_written"], pages), (1, [others[:2], others[2:], [order(450)]]))
            self.assertEqual(send(f"{url}/accounts/a-1/orders?after=x")[0], 400)
            eventually(lambda: balance(aws, names) == 1000 - 450 - 10)

    def test_router_of_an_existing_application_runs_with_make_dev(self):
        folder = router_step.project().folder
        main, template = folder / "src/bin/place-order.rs", folder / "template.yaml"
        self.edit(main, main.read_text(), router_step.application())
        for old, new in (("Api: place-order", "Api: notes"), ("Emits: Order", "Emits: Note"), ("ORDERS_", "NOTES_"), ("order_id", "id")):
            self.edit(template, old, new)
        with router_step.running() as (_, url):
            send = router_step.send
            note = send(f"{url}/notes", {"text": "hello"}, "k")[2]
            self.assertEqual(send(f"{url}/notes", {"text": "hello"}, "k"), (201, "true", note))
            self.assertEqual([send(f"{url}/notes/{note['id']}/likes", None, key)[2] for key in "aba"], [1, 2, 1])
            answers = [send(url + path)[2] for path in ("/hello/a%40b", "/search?q=a+b", "/logo", "/health")]
            self.assertEqual(answers, [b"Hello, a@b", {"q": "a b"}, b"\x89PNG", b""])


class Development(Step):
    def test_an_edit_is_reloaded_while_everything_runs(self):
        project = from_git()
        with project.start("make dev") as dev:
            aws = clients(dev.wait_for(r"http://127[\d.:]+(?=/_aws)", FIRST_BUILD_SECONDS))
            names = stack.names(aws, "oncebox")
            place(aws, names, order(450) | {"order_id": "o-1"})
            self.assertEqual(dev.wait_for(r"place-order +OrderPlaced.*?duplicate.*?\n"), CHARGED_ONCE)

            saved_at = self.count_in(project, "second")
            dev.wait_for("Reloaded charge-order")
            place(aws, names, order(70))
            eventually(lambda: balance(aws, names, "second"))
            FIGURES["reload_seconds"] = round(time.monotonic() - saved_at, 1)
            self.assertEqual(balance(aws, names), 1000 - 450 - 70)
            self.assertEqual(aws["dynamodb"].scan(TableName=names.tables["orders"])["Count"], 2)

            self.assert_each_order_is_charged_once_during_an_edit(project, aws, names, dev)
            os.killpg(dev.process.pid, signal.SIGINT)
            dev.process.wait()
            eventually(lambda: str(project.folder) not in subprocess.check_output(["ps", "-eww", "-o", "args"], text=True))

        project.run("cargo build")  # what Ctrl-C has interrupted
        saved_at = self.count_in(project, "fourth")
        project.run("cargo build --bin charge-order")
        FIGURES["build_seconds"] = round(time.monotonic() - saved_at, 1)
        self.assert_dependencies_are_compiled_once(project)

    def count_in(self, project, attribute):
        """Lets the handler count its events in a new attribute, and returns the time of the save."""
        self.edit(project.folder / "src/lib.rs", ".apply(debit", f'.apply(debit.add("{attribute}", 1)')
        return time.monotonic()

    def assert_each_order_is_charged_once_during_an_edit(self, project, aws, names, dev):
        before, placed = balance(aws, names), 0
        while not balance(aws, names, "third"):
            place(aws, names, order(1) | {"order_id": f"during-{placed}"})
            placed += 1
            if placed == 5:
                self.count_in(project, "third")
            time.sleep(0.1)
        eventually(lambda: len(set(re.findall(r"(during-\d+) +applied", dev.output()))) == placed)
        eventually(lambda: not depth(aws, names.queues["charge-order"]))
        self.assertEqual(balance(aws, names), before - placed)

    def assert_dependencies_are_compiled_once(self, project):
        self.assertEqual(set(re.findall(r"Compiling (\S+)", project.run("cargo test --no-run"))), {"shop"})
        # A target folder of an earlier run could have a second build of the SDK, so the files must be the same too.
        commands = ("cargo build", "cargo build --examples --bins", "cargo test --no-run")
        built = {re.search(r"libaws_sdk_dynamodb-\w+", project.run(f"{each} --message-format json"))[0] for each in commands}
        self.assertEqual(len(built), 1)
        with project.start("make dev") as dev:
            self.assertNotIn("Compiling", dev.wait_for(".*Running until"))


if __name__ == "__main__":
    result = unittest.main(verbosity=2, exit=False).result
    if FIGURES:
        print(json.dumps(FIGURES))
    sys.exit(not result.wasSuccessful())
