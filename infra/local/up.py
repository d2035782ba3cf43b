#!/usr/bin/env python3
"""Runs the system on the emulator until standard input closes, or until SIGTERM.

Prints one JSON line when the system is up: the endpoint, the keys, and the names of tables, queues and topics. End-to-end tests and
`make demo` start it like this:

    python3 infra/local/up.py --parameter OutboxKeepDays=7 --env billing:FAULTS=consumer-after-commit:1:1
"""

import argparse
import contextlib
import fcntl
import json
import os
import re
import signal
import subprocess
import sys
from pathlib import Path
from types import SimpleNamespace

import bootstrap

if __name__ == "__main__":
    bootstrap.enter()

from tools import terraform_example  # noqa: E402
from companions import Page, Provider  # noqa: E402 - needs the environment
from tools.localstack_server import LocalStack  # noqa: E402
from oncebox_dev.clients import clients  # noqa: E402
from oncebox_dev.emulator import ACCESS_KEY_ID, ARCHITECTURE, OPERATOR, REGION, SECRET_ACCESS_KEY, Emulator  # noqa: E402
from oncebox_dev.permissions import create_operator  # noqa: E402
from oncebox_dev.stack import correct  # noqa: E402
from stack import deploy  # noqa: E402

STACK = "oncebox"
BINARIES = bootstrap.TARGET / "debug"
KEPT = bootstrap.LOCAL / "kept"  # has the id of the process that KEEP=1 leaves running, which holds a lock on it
PARAMETERS = {"Architecture": ARCHITECTURE}


@contextlib.contextmanager
def running(*arguments: str, keep: bool = False):
    """Runs this file as a process. Yields what it prints, with clients as `aws`. `keep` leaves it running, unless there is an
    error."""
    command = [sys.executable, __file__, *arguments, *(["--keep"] if keep else [])]
    process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, start_new_session=True)
    try:
        line = process.stdout.readline()
        if not line:
            raise RuntimeError("the system did not start")
        names = json.loads(line)
        yield SimpleNamespace(**names, aws=clients(names["endpoint"]), quiet_seconds=2)
    except BaseException:
        keep = False
        raise
    finally:
        if not keep:
            process.terminate()
            process.communicate()


def stop_kept() -> None:
    with KEPT.open("a+") as file:
        if _locked(file):
            print("nothing is running")
            return
        file.seek(0)
        os.kill(int(file.read()), signal.SIGTERM)
        fcntl.flock(file, fcntl.LOCK_EX)  # returns when the process has ended
        print("stopped")


def _locked(file) -> bool:
    """Locks the file, unless another process has done so."""
    try:
        fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        return False
    return True


def main(options: argparse.Namespace) -> None:
    signal.signal(signal.SIGTERM, lambda *_: sys.exit())  # so that the emulator is stopped
    if options.keep:
        kept = KEPT.open("a+")
        if not _locked(kept):
            sys.exit("another demo is still running; end it with `make demo-stop`")
        kept.truncate(0)
        kept.write(str(os.getpid()))
        kept.flush()
    emulator, page = LocalStack() if options.localstack else Emulator(bootstrap.LOCAL, options.longest_retry_delay), None
    try:
        names = {
            "endpoint": emulator.endpoint,
            "region": REGION,
            "access_key_id": ACCESS_KEY_ID,
            "secret_access_key": SECRET_ACCESS_KEY,
            "log": str(emulator.log),
        }
        names |= {"storage": emulator.storage} if options.localstack else {"permission_log": str(emulator.permission_log)}
        parameters = PARAMETERS | dict(options.parameter)
        if options.providers:
            payment, mail = Provider(options.binaries), Provider(options.binaries)
            parameters |= {"PaymentUrl": payment.url, "MailUrl": mail.url}
            names["providers"] = {"payment": payment.url, "mail": mail.url}
        if not options.no_deploy:
            aws = clients(emulator.endpoint)
            if options.template.is_dir():
                deployed = terraform_example.deploy(aws, emulator, STACK, options.template, options.binaries, parameters, options.env)
            elif options.localstack:
                from oncebox_dev.portable import portable  # SAM's translator would add a second to every start

                deployed = deploy(aws, STACK, options.template, options.binaries, parameters, options.env, portable)
            else:
                deployed = deploy(aws, STACK, options.template, options.binaries, parameters, options.env, copies=emulator.folder / "binaries")
                correct(aws, deployed)
                create_operator(aws, STACK)
            names |= vars(deployed) | {"operator_access_key_id": OPERATOR}
            if options.page:
                page = Page(emulator.endpoint, options.binaries)
                names["page"] = page.address
        print(json.dumps(names), flush=True)
        signal.pause() if options.keep else sys.stdin.read()
    except KeyboardInterrupt:
        pass
    finally:
        if page:
            page.stop()
        emulator.stop()


def _options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    add = parser.add_argument
    add("--binaries", type=Path, default=BINARIES, help="folder with the built functions (target/debug)")
    add("--template", type=Path, default=bootstrap.ROOT / "infra" / "template.yaml", help="infra/template.yaml, or with --providers the folder of the Terraform example")
    add("--parameter", type=_parts("(.+?)=(.*)"), action="append", default=[], metavar="NAME=VALUE")
    add("--env", type=_parts("(.+?):(.+?)=(.*)"), action="append", default=[], metavar="FUNCTION:NAME=VALUE")
    add("--longest-retry-delay", type=int, metavar="SECONDS", help="deliver failed messages again after this time at the latest")
    add("--localstack", action="store_true", help="run LocalStack instead, which checks no permissions and shortens no retry delay")
    add("--providers", action="store_true", help="also start a payment and a mail provider")
    add("--page", action="store_true", help="also serve the page of `oncebox ui`")
    add("--no-deploy", action="store_true", help="start the emulator only")
    add("--keep", action="store_true", help="run until `make demo-stop`")
    return parser.parse_args()


def _parts(pattern: str):
    def parse(text: str) -> tuple[str, ...]:
        found = re.fullmatch(pattern, text)
        if not found:
            raise argparse.ArgumentTypeError(f"{text!r} does not match")
        return found.groups()

    return parse


if __name__ == "__main__":
    main(_options())
