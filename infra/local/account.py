"""`make demo ACCOUNT=1`: probes the caller's AWS account, deploys the system, and removes it again. up.py deploys to the emulator."""

import contextlib
import os
import re
import shlex
import signal
import subprocess
import sys
import time
import uuid
import zipfile
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path
from types import SimpleNamespace

import bootstrap
from account_check import network, probes
from account_check import session as account_session
from account_check.probes_of_attributes import Escapes
from account_check.probes_of_behaviour import AfterDemo, FunctionUrl, Transactions
from account_check.probes_of_dead_letters import DeadLetters
from account_check.probes_of_lists import Lists
from account_check.probes_of_updates import Fifo, Filters
from account_check.report import FILE, Report
from botocore.exceptions import BotoCoreError, ClientError, NoCredentialsError, NoRegionError
from oncebox_dev.binaries import Binaries
from oncebox_dev.clients import Clients, clients
from oncebox_dev.stack import Names
from stack import delete_stack, deploy, failures, remove

TEMPLATE, PROVIDERS, PROBES = bootstrap.ROOT / "infra" / "template.yaml", bootstrap.HERE / "provider.yaml", probes.TEMPLATE
PACKAGES = bootstrap.ROOT / "target" / "demo"
BUILD_NOTE, OPTIMISED, UNKNOWN_BUILD = "build.txt", "optimised", "built by the user"  # a file beside the packages, and what it says
MACHINES = {62: "x86_64", 183: "arm64"}  # e_machine in the header of an ELF file
QUIET_SECONDS = 60  # SQS counts messages exactly only a minute after the last one was sent
# The messages of a killed function return after the visibility timeout, which is therefore shorter than in production.
PARAMETERS = {
    "FunctionTimeoutSeconds": "5",
    "VisibilityTimeoutSeconds": "10",
    "HttpFunctionTimeoutSeconds": "10",
    "HttpVisibilityTimeoutSeconds": "15",
    "DeletionProtection": "false",
}
# The second stage of probes.yaml has the settings of the starter, which the probes of the first one cannot use.
AS_STARTER = {"Timers": "false", "KeepDays": "7", "MaximumConcurrency": "20"}
# AWS creates the key aws/dynamodb for an account's first encrypted table, and DynamoDB may not find it at once.
MISSING_KEY = re.compile("KMS validation error.*NotFoundException")
KEY_RETRIES, KEY_PAUSE_SECONDS = 2, 60
QUEUES = ("audit", "probes-escapes", "probes-dead-letters", "probes-denies-all")  # which no stack has
NOTICE = """
The demo runs in account {account}, Region {region}, as {caller}. It creates:

  stack {stack}-probes     the nested applications, and a function that tries its permissions
  stack {stack}-filters    the same with the settings of the starter, to try updates and their rollback
  stack {stack}            the functions, tables, queues, topic and alarms of infra/template.yaml
  stack {stack}-providers  a payment and a mail provider, which everybody who knows their address can call
  a bucket for each stack, and these queues:
{queues}

This account's limit of concurrent Lambda executions is {concurrency}. The demo shares it with your other functions.
At the end it deletes them. AWS itself keeps metrics and backups of the deleted tables for a time, without a charge. With 200 orders, expect
up to two hours and less than 0.50 USD, estimated from list prices. If this process is killed, delete the stacks, the buckets and the queues yourself.
It writes its results to {report}, and sends them nowhere.
"""


class Declined(RuntimeError):
    """The user has not agreed."""


@contextlib.contextmanager
def reported() -> Iterator[Report]:
    """Yields the report, which also gets the reason if the run ends early."""
    report = Report(Path(os.environ.get("REPORT") or FILE).resolve())
    try:
        yield report
    except Declined:
        raise
    except (KeyboardInterrupt, SystemExit):
        if report.is_written:
            report.fail("The run was interrupted.")
        raise
    except Exception as error:
        report.ended_with(error)
        raise
    finally:
        if report.earlier:
            say(f"The report of the previous run is now {report.earlier}.")
        if report.is_written:
            say(f"The report is {report.file}. Please read it, and paste it into the issue form \"A run in an AWS account\".")


@contextlib.contextmanager
def running(binaries: Path | None, parameters: dict[str, str], variables: list[tuple[str, str, str]], report: Report):
    """Yields the names of the resources, with clients as `aws`. A probe that fails does not end the run, which can still tell more."""
    warnings = list(account_session.warnings())
    aws, identity = signed_in()
    region, stack = aws["sts"].meta.region_name, f"oncebox-demo-{uuid.uuid4().hex[:8]}"
    report.hide(*identity["Arn"].split("/")[1:])
    report.fact("Ran on", "an emulator" if os.environ.get("AWS_ENDPOINT_URL") else f"AWS, {region}")
    facts = {"queues": "\n".join(f"    {stack}-{name}" for name in QUEUES), "concurrency": concurrency(aws), "report": report.file}
    report.fact("Concurrent executions", facts["concurrency"])
    print(NOTICE.format(account=identity["Account"], region=region, caller=identity["Arn"], stack=stack, **facts), flush=True)
    for warning in warnings:
        print(warning, flush=True)
    if not is_confirmed():
        raise Declined("nothing was created")
    report.begin()
    # The longer names come first, because the clean-up of a stack also deletes the queues and logs whose names begin with its own.
    probed, filtered, provided, _ = stacks = (f"{stack}-probes", f"{stack}-filters", f"{stack}-providers", stack)
    packages = binaries or build()
    platform, note = {"Architecture": architecture(packages)}, packages / BUILD_NOTE
    report.fact("Functions", f"{platform['Architecture']}, {note.read_text() if note.exists() else UNKNOWN_BUILD}")
    patience = probes.PATIENCE_SECONDS
    if not os.environ.get("AWS_ENDPOINT_URL"):  # the emulator sets the folder where a function counts how often it was killed
        variables = variables + [(function, "FAULT_DIR", "/tmp") for function in {function for function, _, _ in variables}]

    def ask(topic: str, results: Callable[[], Iterable[probes.Result]]) -> None:
        for result in probes.printed(guarded(topic, results)):
            report.probe(*result)

    def nested_applications(name: str, settings: dict[str, str], claim: str) -> Names | None:
        found = []

        def results() -> Iterator[probes.Result]:
            found.append(deployed(aws, name, PROBES, packages, settings, []))
            yield claim, ""

        ask(claim, results)
        return found[0] if found else None

    def example_system() -> tuple[Names, dict[str, str]]:
        url = api_url(deployed(aws, provided, PROVIDERS, packages, {}, []), region)
        providers = {name: f"{url}/{name}" for name in ("payment", "mail")}
        given = {"PaymentUrl": providers["payment"], "MailUrl": providers["mail"], "OperatorRoleArn": role(aws, identity["Arn"])}
        given["AlarmTopicArn"] = "none"  # the faults of the check raise alarms on purpose
        return deployed(aws, stack, TEMPLATE, packages, PARAMETERS | parameters | given | platform, variables), providers

    def probe_updates(names: Names) -> None:
        say("Trying stack updates and their rollback")
        ask("the other probes of Fifo run", Fifo(aws, names, patience, packages, platform).results)
        if second := nested_applications(filtered, platform | AS_STARTER, "a second stage with the starter's settings deploys"):
            ask("the other probes of Filters run", Filters(aws, second, patience, packages, platform | AS_STARTER).results)

    with network.patient(aws), removed_afterwards(aws, stacks, report.cleaned_up, region):
        if names := nested_applications(probed, platform, "the nested applications deploy"):
            for kind in (probes.Probes, Escapes, Transactions, Lists, DeadLetters, FunctionUrl):
                ask(f"the other probes of {kind.__name__} run", kind(aws, names, patience).results)

        # The audit matters most, so it comes before the slow updates. They do not depend on it.
        try:
            system, providers = example_system()
            quiet_seconds = int(os.environ.get("QUIET_SECONDS", QUIET_SECONDS))
            yield SimpleNamespace(**vars(system), aws=aws, providers=providers, quiet_seconds=quiet_seconds)
        except (RuntimeError, ClientError) as error:
            report.ended_with(error)
            if names:
                say(f"The audit could not run: {error}")
                probe_updates(names)
            raise
        if names:
            ask("the other probes of AfterDemo run", AfterDemo(aws, names, patience, system, api_url(system, region)).results)
            probe_updates(names)


def signed_in() -> tuple[Clients, dict[str, str]]:
    """Returns the clients with the caller's settings, and the caller's identity."""
    try:
        aws = network.checking_lengths(clients())
        return aws, aws["sts"].get_caller_identity()
    except NoRegionError as error:
        raise RuntimeError("no Region is set; set AWS_REGION, such as AWS_REGION=eu-west-1") from error
    except NoCredentialsError as error:
        raise RuntimeError("there are no credentials; run `aws login` or `aws sso login`, and name its profile in AWS_PROFILE") from error
    except account_session.REFUSALS as error:
        raise RuntimeError(account_session.remedy(error)) from error


def concurrency(aws: Clients) -> str:
    """Returns the account's limit of concurrent executions, which is only 10 in a new account."""
    try:
        return str(aws["lambda"].get_account_settings()["AccountLimit"]["ConcurrentExecutions"])
    except (BotoCoreError, ClientError, KeyError):
        return "unknown"


def is_confirmed() -> bool:
    try:
        return os.environ.get("YES") == "1" or input("Continue? [y/N] ").strip().lower() in ("y", "yes")
    except EOFError:
        return False


def guarded(claim: str, results: Callable[[], Iterable[probes.Result]]) -> Iterator[probes.Result]:
    """Yields the results, and an error as the failure of this claim."""
    try:
        yield from results()
    except network.Unreachable:  # which says nothing about the claim
        raise
    except Exception as error:
        yield claim, f"{type(error).__name__}: {error}"


def deployed(aws: Clients, stack: str, *arguments, retries: int = KEY_RETRIES) -> Names:
    """Deploys a stack. Its error has the reasons from nested stacks too, which the clean-up would hide."""
    say(f"Creating {stack}")
    try:
        return deploy(aws, stack, *arguments)
    except RuntimeError as error:
        reasons = []
        with contextlib.suppress(BotoCoreError, ClientError):
            reasons = [f"{name}: {reason}" for name, reason in failures(aws, stack, getattr(error, "events", None)).values()]
        problem = "\n".join([f"the stack {stack} was not created", *(reasons or [str(error)])])
        if not (retries and MISSING_KEY.search(problem)):
            raise RuntimeError(problem) from error
    say(f"The key aws/dynamodb is not ready yet. Deleting {stack} to try again.")
    delete_stack(aws, stack)
    time.sleep(KEY_PAUSE_SECONDS)
    return deployed(aws, stack, *arguments, retries=retries - 1)


def api_url(names: Names, region: str) -> str:
    emulator = os.environ.get("AWS_ENDPOINT_URL")
    return f"{emulator}/_aws/execute-api/{names.api}/$default" if emulator else f"https://{names.api}.execute-api.{region}.amazonaws.com"


def architecture(packages: Path) -> str:
    """Reads the architecture from a function, because it need not be that of this machine."""
    with zipfile.ZipFile(Binaries(packages, bootstrap.LOCAL / "package").zip("billing")) as package, package.open("bootstrap") as binary:
        return machine(binary.read(20))


def machine(binary: bytes) -> str:
    """Returns Lambda's name for the architecture of a binary."""
    if not binary.startswith(b"\x7fELF") or binary[18] not in MACHINES:
        raise RuntimeError("the functions are not programs for Linux on arm64 or x86-64; build them with `cargo lambda build`")
    return MACHINES[binary[18]]


def say(text: str) -> None:
    with contextlib.suppress(OSError):  # the terminal can be closed
        print(text, file=sys.stderr, flush=True)


@contextlib.contextmanager
def removed_afterwards(aws: Clients, stacks: tuple[str, ...], done: Callable[[list[str]], None] = lambda _: None,
                       region: str = "") -> Iterator[None]:
    """Deletes the stacks also after a second Ctrl-C, and if the terminal is closed. `done` gets the errors."""
    handlers = {number: signal.getsignal(number) for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)}
    if handlers[signal.SIGHUP] == signal.SIG_DFL:  # nohup keeps its meaning
        signal.signal(signal.SIGHUP, lambda *_: sys.exit(129))
    try:
        yield
    finally:
        for number in handlers:
            signal.signal(number, signal.SIG_IGN)
        say(f"Deleting {stacks[-1]}, which takes some minutes. Ctrl-C does not stop this.")
        network.wait_again()
        left = {each: errors for each in stacks if (errors := remove(aws, each))}
        errors = list(dict.fromkeys(error for each in left.values() for error in each))
        if left:
            say("\n  ".join(["Not everything was deleted:", *errors]))
            say("\n  ".join(["These commands delete the rest. Ignore errors about what does not exist.",
                             *deletions(list(left), stacks[-1], region)]))
        done(errors)
        for number, handler in handlers.items():
            signal.signal(number, handler)


def deletions(stacks: list[str], prefix: str, region: str) -> Iterator[str]:
    """Yields the shell commands that do what `remove` does. The names of all queues and logs begin with the prefix."""
    options = {"--region": region, "--profile": os.environ.get("AWS_PROFILE"), "--endpoint-url": os.environ.get("AWS_ENDPOINT_URL")}
    if os.environ.get("AWS_ACCESS_KEY_ID"):  # these keys override AWS_PROFILE, but not the option
        del options["--profile"]
    cli = shlex.join(["aws", *(word for option in options.items() if option[1] for word in option)])
    for stack in stacks:
        yield f"{cli} cloudformation delete-stack --stack-name {stack}"
        yield f"{cli} cloudformation wait stack-delete-complete --stack-name {stack}"
        yield f"{cli} s3 rb s3://{stack} --force"
    for name in QUEUES:
        queue = f"{cli} sqs get-queue-url --queue-name {prefix}-{name} --output text"
        yield f'url=$({queue}) && {cli} sqs delete-queue --queue-url "$url"'
    logs = f"{cli} logs describe-log-groups --log-group-name-prefix /aws/lambda/{prefix}- --query 'logGroups[].logGroupName' --output text"
    yield f'for name in $({logs}); do {cli} logs delete-log-group --log-group-name "$name"; done'


def build(architecture: str = "--arm64") -> Path:
    """Returns the folder with release packages that contain the fault points."""
    subprocess.run([sys.executable, bootstrap.HERE / "bootstrap.py", "zig"], check=True)
    command = ["cargo", "lambda", "build", "--release", "--locked", architecture, "--output-format", "zip"]
    path = f"{bootstrap.LOCAL / 'zig' / 'bin'}:{os.environ['PATH']}"
    subprocess.run([*command, "--features", "fault-injection", "--lambda-dir", PACKAGES], cwd=bootstrap.ROOT, check=True,
                   stdout=sys.stderr, env=os.environ | {"PATH": path})
    (PACKAGES / BUILD_NOTE).write_text(OPTIMISED)
    return PACKAGES


def role(aws: dict, caller: str) -> str:
    """What IAM conditions compare: the ARN of a session lacks the path of its role."""
    if ":assumed-role/" not in caller:
        return caller
    return aws["iam"].get_role(RoleName=caller.split("/")[1])["Role"]["Arn"]
