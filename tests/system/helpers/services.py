"""What `make check-repairs` and `make check-services` share: services from the starter, their operators, and the count of effects."""

import json
import os
import re
import shlex
import shutil
import subprocess
import sys
import time
from collections import Counter
from contextlib import contextmanager
from pathlib import Path

import boto3
from auditor.observe import _stream, scan
from bootstrap import LOCAL, ROOT, TARGET, ensure
from oncebox_dev import stack
from oncebox_dev.binaries import Binaries
from oncebox_dev.clients import clients, depth, invoke
from oncebox_dev.emulator import ACCOUNT, ARCHITECTURE, REGION, variables
from oncebox_dev.permissions import Decisions
from oncebox_dev.template import Template

from system.helpers import manual
from tests import starter_test

STARTER = ROOT / "templates" / "starter"
PROJECT = ROOT / "target" / "services" / "service"
BUILT = PROJECT.parent / "target" / "debug"
# Each file becomes a further binary of the project.
FUNCTIONS = sorted(Path(__file__).with_name("functions").glob("*.rs"))
CLI = Path(os.environ.get("ONCEBOX_CLI") or TARGET / "debug" / "oncebox").resolve()
PATIENCE_SECONDS = 600  # only against a hang
# The CLI advises no replay for a younger event, which can still be on its way.
USUAL_DELAY_SECONDS = 61
# Of asking the CLI and running its replays. A correct CLI needs two.
MOST_ROUNDS = 4
# One binary serves every consumer, and each write names its order. A `set` also keeps writes from folding, so the stream has each one.
# The trials open no accounts.
EDITS = (
    ('env.consumer("charge-order",', 'env.consumer(&std::env::var("CONSUMER_NAME").unwrap_or_default(),'),
    (".apply(debit)", '.apply(debit.set("last_order", &order.order_id).set("tenant", order.extension("tenant")).or_create())'),
    # Only a service with a fair route sends this group.
    ("transaction.emit(order)", manual.sample("Fair queues", "rust").strip()),
    ("Emit::new(&order)", 'Emit::new(&order).attribute("tenant", &order.account_id)'),
)


def replaced(text, *changes):
    for old, new in changes:
        assert old in text, f"{old!r} is missing"
        text = text.replace(old, new)
    return text


def of_consumer(lines):
    """Returns the change that gives the starter's consumer further parameters."""
    return "Role: !Ref ChargeOrderFunctionRole", f"Role: !Ref ChargeOrderFunctionRole\n        {lines}"


def build():
    """Creates and compiles the project. Call it before `clients`, which removes variables that Cargo's cache depends on."""
    if os.environ.get("NO_BUILD"):
        for name in ("charge-order", *(file.stem for file in FUNCTIONS)):
            assert (BUILT / name).exists(), f"{name} is not built; leave out NO_BUILD"
        return
    starter_test.create_workspace(PROJECT)
    new = ["lambda", "new", "--template", "oncebox/templates/starter", "--render-var", "oncebox=../oncebox", "-y"]
    subprocess.run([ensure("cargo-lambda").with_name("cargo-lambda"), *new, PROJECT.name], cwd=PROJECT.parent, check=True)
    code = PROJECT / "src" / "lib.rs"
    code.write_text(replaced(code.read_text(), *EDITS))
    for file in FUNCTIONS:
        shutil.copy(file, PROJECT / "src" / "bin")
    folders = {"CARGO_BUILD_BUILD_DIR": str(TARGET), "CARGO_TARGET_DIR": str(BUILT.parent)}
    subprocess.run([*starter_test.CARGO_TEST.split(), "--no-run"], cwd=PROJECT, env=os.environ | folders, check=True)


class Functions(Binaries):
    def zip(self, name):
        """A further consumer runs the starter's handler under its own name."""
        return super().zip(name if (self.folder / name).exists() else "charge-order")


def wait_until(condition, what):
    deadline = time.monotonic() + PATIENCE_SECONDS
    while not condition():
        assert time.monotonic() < deadline, f"waited in vain until {what}"
        time.sleep(0.5)


def next_second():
    """Separates events from the creation of a table or queue, which AWS states in whole seconds."""
    time.sleep(1)


class Service:
    """A stack from the starter, and the role of its operator, which has the manual's read policy and what the stack grants."""

    binaries = Functions(BUILT, LOCAL / "package")

    def __init__(self, emulator, name, template, **parameters):
        self.emulator, self.name, self.aws = emulator, name, clients(emulator.endpoint)
        self.folder = emulator.folder / name
        shutil.copytree(STARTER / "oncebox", self.folder / "oncebox")
        self.role = f"{name}-operator"
        trust = {"Effect": "Allow", "Principal": {"AWS": f"arn:aws:iam::{ACCOUNT}:root"}, "Action": "sts:AssumeRole"}
        document = json.dumps({"Version": "2012-10-17", "Statement": [trust]})
        self.role_arn = self.aws["iam"].create_role(RoleName=self.role, AssumeRolePolicyDocument=document)["Role"]["Arn"]
        self.deploy(template, stack.deploy, **parameters)

    def deploy(self, text, operation=stack.update, **parameters):
        print(f"Deploying {self.name}", flush=True)
        (self.folder / "template.yaml").write_text(text)
        template = Template.read(self.folder / "template.yaml")
        template.body["Resources"]["AccountsTable"]["Properties"]["StreamSpecification"] = {"StreamViewType": "NEW_IMAGE"}
        parameters |= {"Architecture": ARCHITECTURE, "OperatorRoleArn": self.role_arn, "OperatorRoleName": self.role}
        next_second()
        self.names = operation(self.aws, self.name, template, self.binaries, parameters)
        stack.correct(self.aws, self.names)
        self.allow_reads("own", self.names.tables)
        next_second()

    def allow_reads(self, name, tables):
        """Gives the operator the policy of the manual for these tables, which have keys such as `pending-calls`."""
        policy = manual.sample("Credentials and permissions", "json")
        for kind, table in tables.items():
            policy = policy.replace(f"{kind.upper().replace('-', '_')}_TABLE", table)
        self.aws["iam"].put_role_policy(RoleName=self.role, PolicyName=f"reads-{name}", PolicyDocument=policy)

    def allow_outbox_of(self, publisher):
        self.allow_reads(publisher.name, {"outbox": publisher.names.tables["outbox"]})

    def place(self, order, account="a-1"):
        """Places an order through the API, and returns its entity."""
        body = json.dumps({"order_id": order, "account_id": account, "amount_cents": 100})
        http = {"http": {"method": "POST", "path": "/orders"}}
        request = {"version": "2.0", "rawPath": "/orders", "headers": {"idempotency-key": order}, "body": body, "requestContext": http}
        response = invoke(self.aws, self.names.functions["place-order"], request)
        assert response["statusCode"] == 201, response
        return f"Order#{order}"

    def rows(self, table):
        """Leaves out the heads of the outbox, which are no events."""
        return [row for row in scan(self.aws, self.names.tables[table]) if row.get("sk") != "#head"]

    def quarantined(self):
        """Parts of a large body and the operator's records have no owner."""
        return [row for row in self.rows("quarantine") if "owner" in row]

    def wait_until_published(self):
        wait_until(lambda: all("published_at" in row for row in self.rows("outbox")), f"{self.name} has published its events")

    def settle(self):
        self.wait_until_published()
        wait_until(lambda: not any(depth(self.aws, url) for url in self.names.queues.values()), f"the queues of {self.name} are empty")

    def wait_for_usual_delay(self):
        newest = max(row["created_at"] for row in self.rows("outbox")) / 1000
        time.sleep(max(0, newest + USUAL_DELAY_SECONDS - time.time()))

    @contextmanager
    def paused(self, consumer):
        """Stops the deliveries to a consumer inside of this block, and yields the URLs of its queues."""
        client = self.aws["lambda"]
        mappings = client.list_event_source_mappings(FunctionName=self.names.functions[consumer])["EventSourceMappings"]
        for mapping in mappings:
            client.update_event_source_mapping(UUID=mapping["UUID"], Enabled=False)
        yield [self.aws["sqs"].get_queue_url(QueueName=each["EventSourceArn"].rpartition(":")[2])["QueueUrl"] for each in mappings]
        for mapping in mappings:
            client.update_event_source_mapping(UUID=mapping["UUID"], Enabled=True)

    @contextmanager
    def losing(self, consumer, publisher):
        """Purges the events that reach a consumer's queues inside of this block."""
        publisher.wait_until_published()
        self.settle()
        with self.paused(consumer) as queues:
            yield
            publisher.wait_until_published()
            for queue in queues:
                self.aws["sqs"].purge_queue(QueueUrl=queue)

    def effects(self):
        """Returns the order of each write to an account, as they were committed."""
        images = (record["dynamodb"].get("NewImage", {}) for record in _stream(self.aws, self.names.tables["accounts"]))
        return [image["last_order"]["S"] for image in images if "last_order" in image]

    def _session(self):
        return self.aws["sts"].assume_role(RoleArn=self.role_arn, RoleSessionName=self.role)["Credentials"]

    def operator_client(self, service):
        keys = self._session()
        session = boto3.Session(keys["AccessKeyId"], keys["SecretAccessKey"], keys["SessionToken"], region_name=REGION)
        return session.client(service, endpoint_url=self.emulator.endpoint)

    def run(self, *arguments, **settings):
        """Runs the CLI with the operator's role, and adds no selection."""
        keys = self._session()
        role = {"AWS_SECRET_ACCESS_KEY": keys["SecretAccessKey"], "AWS_SESSION_TOKEN": keys["SessionToken"]}
        environment = variables(self.emulator.endpoint, keys["AccessKeyId"]) | role | {"XDG_STATE_HOME": str(self.folder)} | settings
        done = subprocess.run([CLI, *arguments], env=environment, input="", capture_output=True, text=True, timeout=PATIENCE_SECONDS)
        line = f"{self.role}$ oncebox {shlex.join(arguments)}   # exit status {done.returncode}"
        print(line, flush=True)
        with self.emulator.log.with_name("commands.log").open("a") as log:
            log.write(f"{line}\n{done.stdout}{done.stderr}\n")
        return done

    def oncebox(self, *arguments, **settings):
        return self.run(*arguments, "--stack", self.name, **settings)

    def ask(self, *question, **settings):
        """Returns the exit status of a command, and its JSON."""
        done = self.oncebox(*question, "--json", **settings)
        assert done.stdout, done.stderr
        return done.returncode, json.loads(done.stdout)

    def next_replays(self, *question):
        """Returns the arguments of each replay under "Next"."""
        _, answer = self.ask(*question)
        return printed_replays("\n".join(answer["next"]))

    def run_replays(self, replays):
        statuses = [self.run(*replay, "--yes").returncode for replay in replays]
        return Counter(replays=len(statuses), failed_replays=sum(status != 0 for status in statuses))

    def repair(self, *questions):
        """Runs every replay that these commands print under "Next", until they print none. Returns figures about the replays."""
        figures = Counter()
        for rounds_left in reversed(range(MOST_ROUNDS)):
            replays = dict.fromkeys(replay for question in questions for replay in self.next_replays(*question))
            if not replays or not rounds_left:
                break
            figures.update(self.run_replays(replays))
            self.settle()
        figures.update(still_printed=len(replays))
        return figures


def printed_replays(text):
    """Returns the arguments of each replay in a text. A command ends at the first word that is neither an option nor its value."""
    usage = subprocess.check_output([CLI, "replay", "--help"], text=True)
    with_value = "|".join(re.findall(r"(--[\w-]+) <", usage))
    option = rf" (?:(?:{with_value})[ =](?:'[^']*'|\S*[^\s.,;`])|--[\w-]+)"
    return [tuple(shlex.split(each)) for each in re.findall(rf"oncebox (replay(?:{option})+)", text)]


def first_losses(answer):
    """Returns the arguments of the replays that `reconcile` prints for a consumer that should have had a type's earliest events."""
    return printed_replays("\n".join(each["command"] for each in answer["conditional"] if "should have had" in each["condition"]))


def count(wanted, before, after):
    """Compares the effects after a repair with the wanted ones, and with those before it."""
    applied = Counter(after)
    return Counter(
        lost=sum(not applied[order] for order in wanted),
        double_applied=sum(applied[order] - 1 for order in wanted if applied[order]),
        unwanted=sum(order not in wanted for order in after),
        repaired=sum(applied[order] == 1 and order not in before for order in wanted),
    )


def denials(emulator, intended=()):
    """Returns each request of a function, a topic or an operator that its permissions did not allow."""
    found = [each for each in Decisions(emulator.permission_log).read() if each not in intended]
    for each in found:
        print(each)
    return found


def finish(emulator, figures, zeros, least_repaired, **least):
    """Prints the figures as the last line, and fails if one misses its target. `least` has the minimum of further figures."""
    least = {"repaired": least_repaired} | least
    missed = [name for name in zeros if figures[name]] + [name for name in least if figures[name] < least[name]]
    print(f"The output of every command is in {emulator.log.with_name('commands.log')}.")
    print(f"Missed: {', '.join(missed)}" if missed else "Passed")
    print(json.dumps({name: figures[name] for name in (*zeros, *least, "replays")}), flush=True)
    sys.exit(bool(missed))
