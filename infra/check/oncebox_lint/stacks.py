"""Rules for nested stacks."""

import re
from collections.abc import Collection, Iterator
from typing import Any

from .nested import Interface, as_text
from .rule import Problems, rule
from .system import System
from .values import Json, as_dict, as_list, as_object

OUTPUT = re.compile(r"\$\{(\w+)\.Outputs\.(\w+)\}")
# The parameters of consumer.yaml that have a default only because Shared can give their values.
IN_SHARED = ("Topic", "Tables", "Stack", "AlarmTopic")


@rule("W9121", "The template of a nested stack must be readable")
def nested_templates(system: System) -> Problems:
    for name, reason in system.unreadable.items():
        yield (name, "Properties"), f"{reason}, so the rules of oncebox cannot check its resources; correct the path or the file"


@rule("E9127", "A nested stack must have the parameters and outputs that its parent uses")
def nested_interfaces(system: System) -> Problems:
    for stack in system.interfaces():
        problems = [*_outputs(stack)] + [(stack.name, each) for each in _parameters(system, stack)]
        for resource, problem in problems:
            yield (stack.prefix + resource, "Properties"), f"the deployment would fail, because {problem}"


def _outputs(stack: Interface) -> Iterator[tuple[str, str]]:
    """The resource that reads a missing output, and the problem. An output of the parent is shown at the nested stack."""
    known = as_dict(stack.template.get("Outputs"))
    for resource, part in (*as_dict(stack.parent.get("Resources")).items(), (stack.name, stack.parent.get("Outputs"))):
        used = sorted({output for owner, output in _outputs_in(part) if owner == stack.name})
        for each in _missing(used, known):
            yield resource, f"{stack.file} has no output {each}; {_remedy(known)}"
        is_conditional = as_dict(known.get("Shared")).get("Condition") == "HasInbox"
        if "Shared" in used and is_conditional and _missing(["InboxTable"], as_dict(stack.arguments)):
            yield resource, f"{stack.file} has the output Shared only with the parameter InboxTable; add it to {stack.name}"


def _parameters(system: System, stack: Interface) -> Iterator[str]:
    known = {name: as_dict(each) for name, each in as_dict(stack.template.get("Parameters")).items()}
    arguments = as_dict(stack.arguments)
    for name in _missing(arguments, known):
        yield f"{stack.file} has no parameter {name}; {_remedy(known)}"
    for name in _missing([name for name, each in known.items() if "Default" not in each], arguments):
        yield f"{stack.file} needs the parameter {name}; add it to the Parameters"
    if {"Shared", *IN_SHARED} <= known.keys() and _missing(["Shared"], arguments):
        for name in _missing(IN_SHARED, arguments):
            yield f"{stack.file} needs the parameter {name}; add it to the Parameters, or add Shared: !GetAtt Outbox.Outputs.Shared"
        if arguments.get("Emits"):
            yield f"{stack.file} needs the parameter Shared for Emits; add Shared: !GetAtt Outbox.Outputs.Shared"
    if {"Shared", "Emits"} <= known.keys() and _is_other_output(arguments.get("Shared")):
        yield f"the parameter Shared of {stack.file} must be the output Shared of outbox.yaml"
    size, window = system.number(arguments.get("BatchSize")), system.number(arguments.get("BatchingWindow"), 0)
    if "BatchingWindow" in known and size and size > 10 and window == 0:
        yield f"a BatchSize above 10 needs a BatchingWindow of at least 1 in {stack.file}"
    if "FilterPolicy" in known and (policy := system.value(arguments.get("FilterPolicy", ""))) != "":
        yield from _filter_policy(policy, system.value(arguments.get("EventTypes", "")), stack.file)
    for name, value in arguments.items():
        if name in known and (needed := _unmet_constraint(system, known[name], system.value(value))):
            yield f"the parameter {name} of {stack.file} must be {needed}"


def _filter_policy(policy: Any, types: Any, file: str) -> Iterator[str]:
    is_function = any(each == "Ref" or str(each).startswith("Fn::") for each in as_dict(policy))
    if not is_function and not (isinstance(policy, str) and as_object(policy)):
        yield f"""the parameter FilterPolicy of {file} must be a JSON object in quotes, such as '{{"tenant": ["acme"]}}'"""
    elif not is_function and types != "":
        yield f"FilterPolicy replaces EventTypes in {file}; list the types in it as event_type"


def _is_other_output(shared: Any) -> bool:
    """Whether a value is known to lack the first field of `Shared`. An import or a parameter can have it."""
    text = as_text(shared)
    return shared is not None and not text.startswith("oncebox,") and ("/" in text or "${" not in text)


def _unmet_constraint(system: System, parameter: Json, value: Any) -> str | None:
    if isinstance(value, list):
        return "one text, with commas between its items"
    if isinstance(value, str) and not _matches_pattern(parameter, value):
        described = str(parameter.get("ConstraintDescription"))
        return described.removeprefix("must be ") if described.startswith("must be ") else f"like {parameter['AllowedPattern']}"
    if isinstance(value, dict) or parameter.get("Type") not in ("String", "Number"):
        return None
    allowed = list(map(as_text, as_list(parameter.get("AllowedValues", value))))
    if as_text(value) not in allowed:
        return " or ".join(allowed)
    if parameter["Type"] == "Number":
        number, least, most = (system.number(each) for each in (value, parameter.get("MinValue"), parameter.get("MaxValue")))
        if number is None:
            return "a number"
        if least is not None and number < least:
            return f"at least {least:g}"
        if most is not None and number > most:
            return f"at most {most:g}"
    return None


def _matches_pattern(parameter: Json, text: str) -> bool:
    """The patterns are Java's, so one that Python can read differently counts as a match."""
    pattern = parameter.get("AllowedPattern")
    if not isinstance(pattern, str) or "&&" in pattern or "[[" in pattern or parameter.get("Type") not in ("String", "CommaDelimitedList"):
        return True
    items = [text] if parameter["Type"] == "String" else [each.strip() for each in text.split(",")]
    try:
        return all(re.fullmatch(pattern, each) for each in items)
    except re.error:
        return True


def _outputs_in(value: Any) -> list[tuple[str, str]]:
    """The nested stack and the name of each output that a part of a template reads."""
    match value:
        case {"Fn::GetAtt": _} | {"Fn::Sub": str()}:
            return OUTPUT.findall(as_text(value))
        case {"Fn::Sub": [str(text), variables]}:
            return OUTPUT.findall(text) + _outputs_in(variables)
        case dict():
            return _outputs_in(list(value.values()))
        case list():
            return [each for item in value for each in _outputs_in(item)]
    return []


def _missing(wanted: Collection[str], known: Collection[str]) -> list[str]:
    """A function such as `Fn::Transform` can stand for any name."""
    has_function = any(each == "Ref" or str(each).startswith("Fn::") for each in (*wanted, *known))
    return [] if has_function else [each for each in wanted if each not in known]


def _remedy(known: Collection[str]) -> str:
    return f"use one of {', '.join(known)}" if known else "add it there, or remove it here"
