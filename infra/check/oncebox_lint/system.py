"""What the rules know about a template."""

import json
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any, NamedTuple

from .nested import UNKNOWN, VARIABLE, Stack, as_text, from_text
from .values import Json, alternatives, as_dict, as_list

# Functions share these tables, so each partition key begins with the name of the function that owns the row.
SHARED_TABLES = ("INBOX_TABLE", "QUARANTINE_TABLE", "PENDING_CALLS_TABLE")
TABLES = ("AWS::DynamoDB::Table", "AWS::DynamoDB::GlobalTable", "AWS::Serverless::SimpleTable")


class Mapping(NamedTuple):
    """What starts a function: an event of a SAM function, or an event source mapping."""

    path: tuple[str, ...]
    properties: Json
    function: str
    source: object


def metrics_of(alarm: Json) -> list[Json]:
    """The metric of an alarm, or those in its expression."""
    queries = (as_dict(as_dict(each).get("MetricStat")).get("Metric") for each in as_list(alarm.get("Metrics")))
    return list(map(as_dict, (alarm, *queries)))


class System:
    """The resources of a template and its nested stacks, and what they refer to."""

    def __init__(self, template: Json, file: Path) -> None:
        self.template = template
        self.parameters = template.get("Parameters") or {}
        stack = Stack(template, file)
        self.resources, self.unreadable = dict(stack.resources()), stack.unreadable
        self.outputs = stack.outputs()
        self.global_settings, self.interfaces = stack.global_settings, stack.interfaces

    def of(self, *types: str) -> Iterator[tuple[str, Json]]:
        """The names and properties of all resources of a type."""
        for name, resource in self.resources.items():
            if resource.get("Type") in types:
                yield name, resource.get("Properties") or {}

    def functions(self) -> Iterator[tuple[str, Json]]:
        return self.of("AWS::Serverless::Function", "AWS::Lambda::Function")

    def own_functions(self) -> list[str]:
        """The functions that use oncebox."""
        return [name for name, _ in self.functions() if {*SHARED_TABLES, "OUTBOX_TABLE"} & self.settings(name).keys()]

    def function(self, reference: Any) -> str:
        """The function that a reference means, also through an alias or a version. Of an undecided `!If`, the last branch counts."""
        reference = alternatives(reference)[-1]
        is_function = str(self.resources.get(self.name(reference), {}).get("Type")).endswith("::Function")
        return self.name(reference if is_function else self.properties(reference).get("FunctionName", reference))

    def all_tables(self) -> Iterator[tuple[str, Json]]:
        return self.of(*TABLES)

    def has_alarm(self, metric: str, of: Any) -> bool:
        """Whether an alarm watches a metric of a resource or a name, or of anything if `of` is `None`."""
        for _, alarm in self.of("AWS::CloudWatch::Alarm"):
            for watched in (each for each in metrics_of(alarm) if each.get("MetricName") == metric):
                values = [as_dict(each).get("Value") for each in as_list(watched.get("Dimensions"))]
                if of is None or (self.name(of) or of) in [self.name(each) or each for each in values]:
                    return True
        return False

    def tables(self, *settings: str) -> set[str]:
        """The tables that functions have in these settings."""
        return {table for name, _ in self.functions() for each in settings if (table := self.name(self.settings(name).get(each)))}

    def mappings(self) -> Iterator[Mapping]:
        """What starts the functions that use oncebox."""
        others = {name for name, _ in self.functions()} - set(self.own_functions())
        return (mapping for mapping in self._mappings() if mapping.function not in others)

    def _mappings(self) -> Iterator[Mapping]:
        for name, properties in self.of("AWS::Serverless::Function"):
            for event, source in (properties.get("Events") or {}).items():
                settings = source.get("Properties") or {}
                if source.get("Type") in ("SQS", "DynamoDB") or settings.get("SqsSubscription"):
                    path = (name, "Properties", "Events", event, "Properties")
                    yield Mapping(path, settings, name, settings.get("Queue", settings.get("Stream")))
        for name, properties in self.of("AWS::Lambda::EventSourceMapping"):
            function = self.function(properties.get("FunctionName"))
            yield Mapping((name, "Properties"), properties, function, properties.get("EventSourceArn"))

    def queues(self) -> Iterator[tuple[Mapping, str, Json]]:
        """What starts each consumer, with the name and properties of its queue."""
        for mapping in self.mappings():
            if mapping.function and self.is_queue(mapping.source):
                yield mapping, self.name(mapping.source), self.properties(mapping.source)

    def relays(self) -> Iterator[Mapping]:
        """What starts each relay: the stream of its outbox."""
        for mapping in self.mappings():
            outbox = self.settings(mapping.function).get("OUTBOX_TABLE")
            tables = {self.name(outbox), self.name(mapping.source)} - {""}
            if outbox and "StartingPosition" in mapping.properties and len(tables) < 2:
                yield mapping

    def firing_functions(self) -> list[str]:
        """The functions that fire timers. They run the code of the sweeper, but publish nothing."""
        return [name for name, _ in self.functions() if self.value(self.settings(name).get("SWEEP")) == "timers"]

    def is_a(self, name: str, *types: str) -> bool:
        """Whether the template has this resource, and its type ends with one of these texts."""
        return str(self.resources.get(name, {}).get("Type")).endswith(types)

    def is_queue(self, reference: Any) -> bool:
        return self.is_a(self.name(reference), "AWS::SQS::Queue")

    def settings(self, function: str) -> Json:
        """The environment variables of a function."""
        return (self.properties({"Ref": function}).get("Environment") or {}).get("Variables") or {}

    def value(self, value: Any) -> Any:
        """The value with the defaults of its parameters. The default of a parameter from SSM is only the place of its value."""
        match value:
            case {"Ref": str(name)} if "SSM::Parameter::Value" not in str(as_dict(self.parameters.get(name)).get("Type")):
                value = as_dict(self.parameters.get(name)).get("Default", value)
            case {"Fn::Sub": str(text)}:
                value = from_text(VARIABLE.sub(lambda found: as_text(self.value({"Ref": found[1]})), text))
        return UNKNOWN if "{{resolve:" in as_text(value) else value

    def lacks(self, value: Any, text: str) -> bool:
        """Whether the value has no such text. `!If` has it if one of its branches does, and so has what only the deployment knows."""
        known = json.dumps(self.value(value))
        return text not in known and not re.search(r'"(Ref|Fn::FindInMap|Fn::ImportValue)"', known)

    def number(self, value: Any, default: float | None = None) -> float | None:
        """The value, or `None` if only the deployment knows it."""
        try:
            return float(self.value(default if value is None else value))
        except (TypeError, ValueError):
            return None

    def setting(self, function: str, name: str, default: float) -> float:
        """A number in the environment of a function, or the library's default if it is missing or unknown."""
        found = self.number(self.settings(function).get(name))
        return default if found is None else found

    def is_on(self, value: Any) -> bool:
        return str(self.value(value)).lower() == "true"

    def is_disabled(self, trigger: Json) -> bool:
        """Whether a mapping or schedule is always off. One that a parameter switches is off on purpose."""
        return str(trigger.get("Enabled")).lower() == "false" or trigger.get("State") == "DISABLED"

    def is_fifo(self, reference: Any) -> bool:
        return any(self.is_on(self.properties(reference).get(each)) for each in ("FifoTopic", "FifoQueue"))

    def name(self, reference: Any) -> str:
        """The resource that `!Ref`, `!GetAtt` or `!Sub` refers to, or an empty text."""
        reference = as_dict(reference)
        named = re.findall(r"\$\{([\w/]+)", str(reference.get("Fn::Sub")))
        target = reference.get("Ref") or reference.get("Fn::GetAtt") or [each for each in named if each in self.resources]
        return target.split(".")[0] if isinstance(target, str) else str((target or [""])[0])

    def properties(self, reference: Any) -> Json:
        return self.resources.get(self.name(reference), {}).get("Properties") or {}

    def dead_letters(self, properties: Json) -> Any:
        """What the redrive policy of a queue or subscription refers to."""
        return as_dict(properties.get("RedrivePolicy")).get("deadLetterTargetArn")
