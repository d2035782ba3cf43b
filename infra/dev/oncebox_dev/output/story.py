"""Prints the emulator's journal: one line for each event and function, with the verdict and what has changed.

A write is in the journal before the invocation that made it, and invocations of one function overlap. Each write therefore waits for the
verdict of the event that it names. Verdicts come from the function's log. A line has the position of its write, and later lines wait for
it, so that a cause is printed before its effects.
"""

import itertools
import json
import re
import time
from collections import defaultdict
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from pathlib import Path

from ..clients import Json
from ..stack import Names
from ..terminal import printable, say, shortened
from ..values.parameters import masked
from .advice import Advice
from .changes import Change, as_json, duration, short_id

LINE_LENGTH, ERROR_LENGTH = 200, 300
LIBRARIES = ("oncebox", "aws_", "lambda_", "hyper", "h2", "reqwest", "rustls", "tower")
CANNOT_START = "the function cannot start: "
DENIAL = re.compile(r"(?<=\(AccessDeniedException\)): service error: .*")  # which the line "denied" says in fewer words
HOLD_SECONDS = 10  # how long later lines wait for a verdict, which a crash can delay until the next delivery


@dataclass(frozen=True)
class Commit:
    position: int  # in the journal
    changes: list[Change]
    read_at: float = field(default_factory=time.monotonic)

    def names_event(self, event_id: str) -> bool:
        return any(each.names_event(event_id) for each in self.changes)


class Story:
    def __init__(self, journal: Path, verbose: bool) -> None:
        self._journal, self._position, self._verbose = journal, 0, verbose
        self._short_names: dict[str, str] = {}
        self._places: dict[str, str] = {}
        self._commits: dict[str, list[Commit]] = defaultdict(list)  # by function, until its invocation ends
        self._lines: list[tuple[int, str]] = []  # with their positions, until they are printed
        self._said: set[str] = set()
        self.secrets: list[str] = []  # which a function can log
        self.advice: Advice | None = None

    def deployed(self, names: Names, places: dict[str, str]) -> None:
        """Takes the names of a new deployment, and the file and line of each function. Lasting problems are then printed again."""
        kinds = (names.functions, names.tables, names.queues)
        self.named({full.rpartition("/")[2]: short for kind in kinds for short, full in kind.items()}, places)

    def named(self, short_names: dict[str, str], places: dict[str, str]) -> None:
        """Like `deployed`, with the short name for each full one. The place of a function without a template is empty."""
        self._short_names, self._places, self._said = self._short_names | short_names, places, set()

    def print_news(self) -> None:
        with self._journal.open("rb") as file:
            file.seek(self._position)
            for line in itertools.takewhile(lambda each: each.endswith(b"\n"), file):
                self._position += len(line)
                for text in self._tell(json.loads(line)):
                    self._lines.append((self._position, text))
        waiting = (each for commits in self._commits.values() for each in commits if time.monotonic() - each.read_at < HOLD_SECONDS)
        end = min((each.position for each in waiting), default=self._position)
        ready = sorted((each for each in self._lines if each[0] <= end), key=lambda each: each[0])
        self._lines = [each for each in self._lines if each[0] > end]
        say(*(text for _, text in ready))

    def _tell(self, entry: Json) -> Iterator[str]:
        if entry["kind"] == "publication":
            yield from self._publication(entry)
        elif entry["kind"] == "mistake":
            text = entry["text"].replace(entry["table"], self._short(entry["table"]))
            yield from self._once(f"{self._short(entry['function'])}  {text}")
        elif entry["kind"] == "write":
            function = self._short(entry["function"])
            changes = [Change.read(each, self._short(each["table"])) for each in entry["changes"]]
            if any(each.is_inbox_row or each.describe(None) for each in changes):
                self._commits[function].append(Commit(self._position, changes))
            if self._verbose:
                yield from (self._line(function, f"{each.table}: {as_json(each.old)} -> {as_json(each.new)}") for each in changes)
        else:
            function = self._short(entry["function"])
            yield from self._invocation(function, entry)
            for remedy in self.advice.errors(f"{entry.get('log')} {entry.get('body')}") if self.advice else ():
                yield from self._once(self._line(function, remedy, length=ERROR_LENGTH))

    def _short(self, name: str) -> str:
        return self._short_names.get(name, name)

    def _line(self, function: str, *parts: str, length: int = LINE_LENGTH) -> str:
        width = max((len(name) for name in self._places if "outbox-" not in name), default=0)
        line = printable(masked("  ".join(filter(None, (function.ljust(width), *parts))), self.secrets))
        # An error ends with its cause.
        return line if self._verbose else shortened(line, length, end=length // 2 if length == ERROR_LENGTH else 0)

    def _once(self, line: str) -> Iterator[str]:
        if line not in self._said:
            self._said.add(line)
            yield line

    def _publication(self, entry: Json) -> Iterator[str]:
        event = _object(entry["body"])
        if not {"type", "id"} <= event.keys():
            return  # an alarm, for example
        title = _title(event["type"], event.get("subject") or event["id"])
        is_delivered = any(each["matches"] for each in entry["subscribers"])
        if not is_delivered:
            yield self._line("nobody", title, "no consumer subscribes to it")
        for each in entry["subscribers"]:
            consumer = self._short(each["name"])
            if each["matches"] and each["delay"]:
                yield self._line(consumer, title, f"waits {duration(each['delay'])} in the queue")
            # A filter that names only other types is no surprise.
            elif not each["matches"] and (self._verbose or not _lists_only_types(each["filter"])):
                yield from self._once(self._line(consumer, f"does not get {event['type']}, because its filter is {each['filter']}"))

    def _invocation(self, function: str, entry: Json) -> Iterator[str]:
        event, response = _object(entry["event"]), _object(entry.get("body"))
        error = str(response.get("errorMessage") or entry.get("body")) if entry.get("error") else None
        if error and any(text.startswith(CANNOT_START) for text in map(_text, _log(entry.get("log") or ""))):
            reason = "; ".join(_text(each).removeprefix(CANNOT_START) for each in _log(entry["log"]))
            place = f"{self._places[function]}: " if self._places.get(function) else ""
            yield from self._once(printable(f"{place}{function} cannot start: {masked(reason, self.secrets)}"))
            return
        verdicts: dict[str, list[Json]] = defaultdict(list)
        calls: dict[str, list[str]] = defaultdict(list)
        for line in _log(entry.get("log") or ""):
            if record := _record(line):
                event_id = str(record.get("event_id") or record.get("message_id"))
                if "verdict" in line:
                    verdicts[event_id].append(record | line)
                elif line.get("message") == "call done":
                    calls[event_id].append(_call(line))
            if self._verbose:
                yield self._line(function, line["raw"])
            elif "mistake" in line and "_aws" not in line:
                # It is not shortened, because it ends with its remedy.
                yield from self._once(printable(f"{function}  mistake {line['mistake']}: {line.get('message')}"))
            elif _is_worth_showing(line, error):
                yield self._line(function, _text(line), length=ERROR_LENGTH)
        if event.get("list_handlers"):
            return  # the runner's own question, beside which a batch can be running
        told: list[Commit] = []
        for event_id, deliveries in verdicts.items():
            if self._is_only_dropped(function, event_id, deliveries):
                yield from self._once(self._line(function, f"ignores {deliveries[0].get('event_type')}"))
            else:
                self._lines.append(self._verdict(function, event_id, deliveries, calls[event_id], told))
        records = event.get("Records")
        is_batch = isinstance(records, list) and any(_object(each).get("eventSource") == "aws:sqs" for each in records)
        status = response.get("statusCode") if "requestContext" in event else None
        has_failed = isinstance(status, int) and status >= 400
        # A consumer's write with an inbox row belongs to a verdict that is still to come.
        commits = self._take(function, lambda commit: not (is_batch and any(each.is_inbox_row for each in commit.changes)))
        written = [(commit.position, text) for commit in commits if (text := self._commit(function, commit.changes))]
        self._lines += written
        if error:
            yield self._line(function, f"failed: {error}", length=ERROR_LENGTH)
        elif status and (has_failed or not written):
            detail = _object(response.get("body")).get("detail") if has_failed else None
            if _object(response.get("headers")).get("idempotent-replayed"):
                detail = "the first response again"
            yield self._line(function, _request(event), f"{status}: {detail}" if detail else str(status), length=ERROR_LENGTH)
        elif is_batch and not verdicts and not written:
            failed = len(response.get("batchItemFailures") or [])
            yield self._line(function, f"acknowledged {len(event['Records']) - failed} of {len(event['Records'])} messages")

    def _is_only_dropped(self, function: str, event_id: str, deliveries: list[Json]) -> bool:
        """Every consumer gets every event, so a line for each ignored one would hide the others."""
        has_written = any(commit.names_event(event_id) for commit in self._commits[function])
        return not (self._verbose or has_written) and all(each["verdict"] == "unhandled" for each in deliveries)

    def _take(self, function: str, is_wanted: Callable[[Commit], bool]) -> list[Commit]:
        taken = [commit for commit in self._commits[function] if is_wanted(commit)]
        self._commits[function] = [commit for commit in self._commits[function] if not is_wanted(commit)]
        return taken

    def _verdict(self, function: str, event_id: str, deliveries: list[Json], calls: list[str], told: list[Commit]) -> tuple[int, str]:
        """`told` collects the commits of an invocation that earlier lines show, because events can share one."""
        first = deliveries[0]
        aggregate_id = first.get("aggregate_id")
        title = _title(first.get("event_type") or "message", aggregate_id or event_id)
        commits = self._take(function, lambda commit: commit.names_event(event_id))
        if not commits and first["verdict"] == "applied":
            # `Change` keeps only a hash of the event's id.
            marked = next((commit for commit in self._commits[function] if any(each.lists_events for each in commit.changes)), None)
            commits = self._take(function, lambda commit: commit is marked)
        written = _changes([each for commit in commits for each in commit.changes], aggregate_id)
        position = commits[0].position if commits else self._position
        shared = next((commit for commit in told if commit.names_event(event_id)), None)
        if shared and not commits:
            written, position = "shares the transaction above", shared.position
        told.extend(commits)
        changes = "; ".join(filter(None, [*calls, written]))
        length = ERROR_LENGTH if any("error" in each for each in deliveries) else LINE_LENGTH
        return position, self._line(function, title, _outcomes(deliveries), changes, length=length)

    def _commit(self, function: str, commit: list[Change]) -> str | None:
        """Describes a write without a verdict, such as that of a producer."""
        emitter = next((each for each in commit if each.emitted), None)
        if not emitter or not emitter.emitted:
            changes = _changes(commit, None)
            return self._line(function, changes) if changes else None
        event_type, aggregate_id = emitter.emitted
        event_id = _object(emitter.new.get("body")).get("id")
        if any(each.setting == "TIMERS_TABLE" and each.old.get("event_id") == event_id for each in commit):
            return self._line("timer", _title(event_type, aggregate_id), "fired")
        others = _changes([each for each in commit if each is not emitter], aggregate_id)
        return self._line(function, _title(event_type, aggregate_id), "emitted", others)


def _title(event_type: object, aggregate_id: object) -> str:
    return f"{event_type} {short_id(str(aggregate_id))}"


def _changes(changes: list[Change], aggregate_id: str | None) -> str:
    return "; ".join(filter(None, (each.describe(aggregate_id) for each in changes)))


def _call(line: Json) -> str:
    return f"calls {line.get('provider')} ({line.get('status') or str(line.get('outcome')).replace('_', ' ')})"


def _outcomes(deliveries: list[Json]) -> str:
    first = deliveries[0]
    if not first.get("quarantined"):
        return ", then ".join(outcome for outcome, _ in itertools.groupby(map(_outcome, deliveries)))
    return _outcome(first) + ("; applied since" if any(each["verdict"] == "applied" for each in deliveries) else "")


def _outcome(delivery: Json) -> str:
    if "error" not in delivery:
        return str(delivery["verdict"]).replace("_", " ")
    return f"{'quarantined' if delivery.get('quarantined') else 'will be retried'}: {DENIAL.sub('', str(delivery['error']))}"


def _request(event: Json) -> str:
    http = _object(_object(event.get("requestContext")).get("http"))
    return f"{http.get('method') or event.get('httpMethod') or ''} {http.get('path') or event.get('path') or ''}".strip()


def _lists_only_types(policy: object) -> bool:
    types = _object(policy).get("event_type")
    return len(_object(policy)) == 1 and isinstance(types, list) and all(isinstance(each, str) for each in types)


def _object(value: object) -> Json:
    """Returns an object, also from its JSON. Anything else becomes an empty one."""
    try:
        found = json.loads(value) if isinstance(value, str) else value
    except (ValueError, RecursionError):
        return {}
    return found if isinstance(found, dict) else {}


def _log(text: str) -> Iterator[Json]:
    """Yields the fields of each line, and the whole line as `raw`."""
    return (_object(line) | {"raw": line} for line in text.split("\n") if line.strip())


def _record(line: Json) -> Json | None:
    """Returns the fields of the span that names the event."""
    spans = line.get("spans")
    return next((each for each in spans if _object(each).get("name") == "record"), None) if isinstance(spans, list) else None


def _is_worth_showing(line: Json, error: str | None) -> bool:
    """Shows all that the user's code logs, and the problems of libraries that no other line reports."""
    target = str(line.get("target", ""))
    if "_aws" in line or ("verdict" in line and _record(line)):
        return False
    if error and (line.get("message") == error or target.startswith("lambda_runtime")):
        return False
    return not target.startswith(LIBRARIES) or line.get("level") in ("WARN", "ERROR")


def _text(line: Json) -> str:
    if "message" not in line:
        return str(line["raw"])
    hidden = ("raw", "timestamp", "level", "target", "message", "error", "span", "spans")
    fields = " ".join(f"{name}={value}" for name, value in line.items() if name not in hidden)
    text = ": ".join(str(line[name]) for name in ("message", "error") if name in line)
    return f"{text} {fields}".strip()
