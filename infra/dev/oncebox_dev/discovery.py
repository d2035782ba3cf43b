"""Finds what another tool has deployed to the emulator, and gives it short names. Like the CLI, it knows oncebox's functions by their
settings."""

import re
from collections import Counter
from dataclasses import dataclass

from .clients import Clients
from .stack import Names

# A function that only has an outbox does not recognise duplicates.
CONSUMER_TABLES = frozenset({"INBOX_TABLE", "QUARANTINE_TABLE"})
TABLES = CONSUMER_TABLES | {"OUTBOX_TABLE"}
LIBRARY_TABLES = TABLES | {"TIMERS_TABLE", "PENDING_CALLS_TABLE"}
DEFAULT_SYSTEM = "oncebox"  # the library's default for METRICS_NAMESPACE


@dataclass(frozen=True)
class Function:
    name: str
    settings: dict[str, str]
    code: str  # its checksum
    sources: list[str]  # the ARNs of the queues and streams that it reads
    runtime: str = ""

    @property
    def uses_oncebox(self) -> bool:
        return not TABLES.isdisjoint(self.settings)

    @property
    def may_be_reader(self) -> bool:
        """A router that only reads has no setting of oncebox. It is a binary with a table of its own."""
        return self.runtime.startswith("provided") and any(name.endswith("_TABLE") for name in self.settings)

    @property
    def fires_timers(self) -> bool:
        return self.settings.get("SWEEP") == "timers"

    @property
    def system(self) -> str:
        return self.settings.get("METRICS_NAMESPACE") or DEFAULT_SYSTEM

    @property
    def queues(self) -> list[str]:
        return [each.rpartition(":")[2] for each in self.sources if ":sqs:" in each]

    @property
    def job(self) -> str:
        """Its name within its service, which another service or stage can use too."""
        if not self.uses_oncebox:
            return self.name.removeprefix(f"{self.system}-") if self.may_be_reader else self.name
        if self.fires_timers:
            return "outbox-timers"
        publisher = re.search("-(relay|sweeper)$", self.name)
        stated = self.settings.get("CONSUMER_NAME") or self.settings.get("EVENT_SOURCE")
        return stated or (f"outbox-{publisher[1]}" if publisher else self.name)

    @property
    def names(self) -> list[str]:
        """Its possible short names, from the shortest to the one that is always unique."""
        return [_plain(self.job), _plain(f"{self.system}-{self.job}"), self.name]


class Deployed:
    """The functions of an emulator, by short names that are unique and can name a file."""

    def __init__(self, functions: list[Function]) -> None:
        uses = Counter(name for each in functions for name in set(each.names))
        self.functions = {next((name for name in each.names if uses[name] == 1), each.name): each for each in functions}

    @classmethod
    def read(cls, aws: Clients) -> "Deployed":
        client, functions = aws["lambda"], []
        mappings = list(client.get_paginator("list_event_source_mappings").paginate().search("EventSourceMappings"))
        for each in client.get_paginator("list_functions").paginate().search("Functions"):
            name = each["FunctionName"]
            # After the name, the ARN can have an alias.
            sources = [mapping.get("EventSourceArn", "") for mapping in mappings if mapping["FunctionArn"].split(":")[6] == name]
            settings = each.get("Environment", {}).get("Variables", {})
            functions.append(Function(name, settings, each.get("CodeSha256", ""), sources, each.get("Runtime", "")))
        return cls(functions)

    def short_names(self) -> dict[str, str]:
        """Returns the short name of each function, queue and table. The table in the setting `ACCOUNTS_TABLE` is `accounts`."""
        settings = [setting for each in self.functions.values() for setting in each.settings.items() if setting[0].endswith("_TABLE")]
        settings.sort(key=lambda setting: setting[0] not in LIBRARY_TABLES)  # so that a table which is also the inbox has the user's name
        tables = {table.rpartition("/")[2]: name.removesuffix("_TABLE").lower().replace("_", "-") for name, table in settings}
        return tables | {name: short for short, each in self.functions.items() for name in (each.name, *each.queues)}

    def queue(self, aws: Clients, consumer: str, system: str | None) -> Names:
        """Returns the one queue that a name stands for: that of a consumer, a function or a queue."""
        consumers = {short: each for short, each in self._of(system).items() if each.queues}
        named = {short: each.queues for short, each in consumers.items() if consumer in (each.job, *each.names)}
        named = named or {short: [consumer] for short, each in consumers.items() if consumer in each.queues}
        if not named:
            raise RuntimeError(f"there is no queue of {consumer!r}; the deployed consumers are: {', '.join(sorted(consumers)) or 'none'}")

        # A consumer with a FIFO queue has a standard one too, which `make send` uses.
        every = [queue for queues in named.values() for queue in queues]
        queues = [queue for queue in every if not queue.endswith(".fifo")] or every
        if len(choices := list(named) if len(named) > 1 else queues) > 1:
            raise RuntimeError(f"{consumer!r} is ambiguous; send to one of these: {', '.join(sorted(choices))}")
        return Names("", queues={consumer: _url(aws, queues[0])})

    def timers(self, aws: Clients, system: str | None) -> Names:
        """Returns the one function that fires timers, and the queues of all services, because their consumers can cancel a timer."""
        firing = {short: each for short, each in self._of(system).items() if each.fires_timers}
        if not firing:
            raise RuntimeError("no function fires timers; deploy Outbox with `timers: true` in CDK, or the module `timers` in Terraform")
        if len(firing) > 1:
            raise _choice("several outboxes have timers", list(firing.values()))
        queues = {queue: _url(aws, queue) for each in self.functions.values() for queue in each.queues}
        return Names("", functions={short: each.name for short, each in firing.items()}, queues=queues)

    def selection(self, system: str | None) -> list[str]:
        """Returns the arguments with which the CLI finds each consumer's name only once."""
        consumers = [each for each in self._of(system).values() if each.uses_oncebox and each.queues]
        if system:
            return ["--system", system]
        uses = Counter(each.job for each in consumers)
        if twice := [each for each in consumers if uses[each.job] > 1]:
            raise _choice(f"several consumers have the name {twice[0].job!r}", twice)
        return []

    def _of(self, system: str | None) -> dict[str, Function]:
        found = {short: each for short, each in self.functions.items() if system in (None, each.system, each.name)}
        if system and not found:
            systems = sorted({each.system for each in self.functions.values() if each.uses_oncebox})
            raise RuntimeError(f"there is no system {system!r}; the deployed systems are: {', '.join(systems) or 'none'}")
        return found


def _choice(problem: str, functions: list[Function]) -> RuntimeError:
    """The name of a function selects too, if all of them have the same `METRICS_NAMESPACE`."""
    systems = {each.system for each in functions}
    choices = {each.name for each in functions} if len(systems) == 1 else systems
    return RuntimeError(f"{problem}; add --system with one of these: {', '.join(sorted(choices))}")


def _url(aws: Clients, queue: str) -> str:
    return str(aws["sqs"].get_queue_url(QueueName=queue)["QueueUrl"])


def _plain(name: str) -> str:
    return re.sub(r"[^\w.-]+", "-", name).strip("-.") or "function"
