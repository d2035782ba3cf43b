"""`make check-adoption`: a system without oncebox follows docs/how-to/existing-system.md under steady traffic, and goes back again.

The last line has the figures as JSON. `SABOTAGE` makes a mistake that the page warns of, so that the check must fail.
"""

import json
import os
import shlex
import subprocess
import sys
import time
import zipfile
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import steps
from bootstrap import LOCAL, TARGET
from oncebox_dev.clients import clients, depth
from oncebox_dev.emulator import Emulator, variables
from tools.terraform import Configuration, changes, describe, errors
from traffic import OLD_MAX_RECEIVE_COUNT, OLD_VISIBILITY_SECONDS, Traffic

BINARIES = Path(os.environ.get("BINARIES") or TARGET / "debug").resolve()
SABOTAGE = os.environ.get("SABOTAGE", "")
SABOTAGES = ("queue-first", *steps.MISTAKES)
FUNCTION, SYSTEM = "credit-worker", "shop-prod"
LEAST_SENT, PATIENCE_SECONDS = 100, 900


class Adoption:
    def __init__(self, emulator: Emulator) -> None:
        self.emulator, self.aws = emulator, clients(emulator.endpoint)
        self.folder = emulator.log.parent / "terraform"
        journal = emulator.log.with_name("old-consumer.log")
        journal.touch()
        self.old_code = (sys.executable, steps.HERE / "old_consumer.py", journal)
        self.package("credits", *self.old_code)
        for function in ("outbox-relay", "outbox-sweeper"):
            self.package(function, BINARIES / function)
        steps.EXISTING.write(self.folder)
        self.terraform = Configuration(self.folder, emulator.endpoint)
        self.apply("The existing system", steps.EXISTING)
        self.traffic = Traffic(self.aws, self.queue(), journal)
        self.applied = ""  # the id of a message that the new code has applied

    def switch(self) -> None:
        """Follows the first two steps."""
        prepared = steps.RETRYING if SABOTAGE == "queue-first" else steps.PREPARED
        self.apply("1. Prepare", prepared)
        # People take their time between two steps.
        bad = self.traffic.send_failing_batch()
        self.wait("the last delivery of a failing batch", lambda: self.has_used_its_deliveries(bad))

        self.package("credits", BINARIES / "examples" / "adopted")
        self.apply("2. Switch the code", prepared)
        self.applied = self.traffic.create()
        self.traffic.send(self.applied)
        self.wait("the new code's first effect", lambda: self.applied in self.traffic.balances())
        if self.applied in self.traffic.seen_by_old_code():
            raise RuntimeError("the old code still runs")
        self.traffic.send(self.applied)

    def finish(self) -> None:
        """Follows the other steps."""
        time.sleep(OLD_VISIBILITY_SECONDS)
        self.wait("the end of the backlog", lambda: self.backlog() == 0)
        self.apply("3. Allow long retries", steps.RETRYING)
        self.traffic.send(self.applied)

        self.apply("4. Hand the queue to the module", steps.in_module(SABOTAGE), may_lose_queues=bool(SABOTAGE))
        self.traffic.queue = self.queue()
        self.traffic.send(self.applied)
        self.empty_dead_letters()
        self.write_to_outbox()

    def go_back(self) -> None:
        outside = steps.out_of_module()
        self.apply("Back: leave the module", outside, may_lose_queues=False)
        self.traffic.send(self.applied)

        lowered = outside.replace("maxReceiveCount = 1000", f"maxReceiveCount = {OLD_MAX_RECEIVE_COUNT}")
        self.apply("Back: lower maxReceiveCount", lowered)
        self.traffic.send(self.applied)
        # The old code would apply that copy, as the page says.
        self.wait_for_empty_queue()

        self.package("credits", *self.old_code)
        self.apply("Back: deploy the old code", lowered)
        bad = self.traffic.send_failing_batch()
        self.wait("the old code", lambda: bad in self.traffic.seen_by_old_code())

    def empty_dead_letters(self) -> None:
        """Redrives the dead letters that were not applied, and deletes the others."""
        balances = self.traffic.balances()
        for event, queue, message in self.traffic.dead_letters():
            if event not in balances:
                self.traffic.send(event)
            self.aws["sqs"].delete_message(QueueUrl=queue, ReceiptHandle=message["ReceiptHandle"])

    def write_to_outbox(self) -> None:
        """Writes a row as a producer does that has moved to the outbox, and waits for its effect."""
        event = self.traffic.create()
        envelope = {"specversion": "1.0", "id": event, "source": "/payments", "type": "credited", "subject": event}
        body = json.dumps(envelope | {"aggregatetype": "Account", "data": {"account": event, "cents": 1}})
        texts = {"pk": f"Account#{event}", "sk": event, "pending": f"Account#{event}", "route": "Account", "event_type": "credited"}
        row = {name: {"S": value} for name, value in (texts | {"body": body}).items()}
        numbers = {"sequence": {"N": "1"}, "created_at": {"N": str(time.time_ns() // 1_000_000)}}
        self.aws["dynamodb"].put_item(TableName=f"{SYSTEM}-outbox", Item=row | numbers)
        self.wait("an event of the outbox", lambda: event in self.traffic.balances())

    def doctor(self) -> int:
        """Counts the mistakes that the page's command finds, and those in the whole account."""
        environment = variables(self.emulator.endpoint) | {"XDG_STATE_HOME": str(self.emulator.folder)}
        mistakes = set()
        for selection in (["--function", FUNCTION], []):
            done = subprocess.run([BINARIES / "oncebox", "doctor", "--json", *selection], env=environment, capture_output=True, text=True)
            found = json.loads(done.stdout or "{}").get("findings")
            if found is None or bool(found) != bool(done.returncode):
                raise RuntimeError(f"oncebox doctor ended with status {done.returncode}:\n{done.stdout}{done.stderr}")
            mistakes |= {f"{each['check']} of {each['resource']}: {each['problem']}" for each in found}
        for mistake in sorted(mistakes):
            say(f"The doctor finds {mistake}")
        return len(mistakes)

    def package(self, function: str, *command: str | Path) -> None:
        """Writes a package that only starts a program, because packing a debug build takes long."""
        file = self.folder / "target" / "lambda" / function / "bootstrap.zip"
        file.parent.mkdir(parents=True, exist_ok=True)
        with zipfile.ZipFile(file, "w") as archive:
            archive.writestr(zipfile.ZipInfo("bootstrap"), f"#!/bin/sh\nexec {shlex.join(map(str, command))}\n")

    def apply(self, title: str, source: steps.Source, may_lose_queues: bool = True) -> None:
        say(title)
        source.write(self.folder)
        self.terraform.run("get")
        if not may_lose_queues:
            plan = self.terraform.plan()
            queues = {name: action for name, action in changes(plan).items() if "aws_sqs_queue." in name}
            if errors(plan) or {"replace", "delete"} & set(queues.values()):
                raise RuntimeError(f"the plan fails or loses a queue: {queues} {list(map(describe, errors(plan)))}")
        self.terraform.apply()

    def queue(self) -> str:
        resources = self.terraform.resources()
        return str((resources.get("aws_sqs_queue.payments") or resources["module.credits.aws_sqs_queue.this"])["attributes"]["url"])

    def backlog(self) -> int:
        name = "ApproximateNumberOfMessages"
        return int(self.aws["sqs"].get_queue_attributes(QueueUrl=self.traffic.queue, AttributeNames=[name])["Attributes"][name])

    def has_used_its_deliveries(self, event: str) -> bool:
        deliveries = self.traffic.seen_by_old_code()[event].count("received")
        return deliveries > OLD_MAX_RECEIVE_COUNT or any(event == dead for dead, _, _ in self.traffic.dead_letters())

    def wait_for_empty_queue(self) -> None:
        self.wait("an empty queue", lambda: depth(self.aws, self.traffic.queue) == 0)

    def wait(self, what: str, is_done: Callable[[], bool]) -> None:
        deadline = time.monotonic() + PATIENCE_SECONDS
        while not is_done():
            if time.monotonic() > deadline:
                raise RuntimeError(f"gave up waiting for {what}; see {self.emulator.log}")
            time.sleep(2)


def say(text: str) -> None:
    print(f"{time.strftime('%H:%M:%S')} {text}", flush=True)


def main() -> int:
    if SABOTAGE and SABOTAGE not in SABOTAGES:
        raise RuntimeError(f"SABOTAGE must be one of {', '.join(SABOTAGES)}")
    for program in ("oncebox", "outbox-relay", "outbox-sweeper", "examples/adopted"):
        if not (BINARIES / program).exists():
            raise RuntimeError(f"{BINARIES / program} is missing; run `make build`")

    with Emulator(LOCAL, longest_retry_delay=5) as emulator, ThreadPoolExecutor() as pool:
        say(f"The logs and the configuration are in {emulator.log.parent}")
        adoption = Adoption(emulator)
        traffic = adoption.traffic
        sending = pool.submit(traffic.run)
        try:
            adoption.switch()
            adoption.finish()
            mistakes = adoption.doctor()
            if not SABOTAGE:
                adoption.go_back()
            adoption.wait("more traffic", lambda: sending.done() or len(traffic.sent) >= LEAST_SENT)
        finally:
            traffic.stop()
        sending.result()
        adoption.wait_for_empty_queue()
        figures = traffic.count(f"{SYSTEM}-quarantine") | {"doctor_mistakes": mistakes}

    print(json.dumps(figures))
    # Without duplicates of the old code, no batch has failed as it should, and the run shows nothing.
    is_meaningful = figures["sent"] >= LEAST_SENT and figures["old_duplicates"] > 0
    return int(not is_meaningful or any(figures[name] for name in ("lost", "added_duplicates", "doctor_mistakes")))


if __name__ == "__main__":
    try:
        sys.exit(main())
    except RuntimeError as failure:
        sys.exit(str(failure))
