"""Mistakes in the parameters of the nested applications that the permissions alone do not show."""

from collections.abc import Iterator

from .dependencies import references
from .nested import as_text
from .roles import may_be_role, role_of
from .rule import Problems
from .system import TABLES, Mapping, System
from .values import Json, as_dict

SHARED_ALARM_TOPIC, SHARED_TIMERS = 5, 7  # their positions in the output Shared of outbox.yaml


def argument_problems(system: System, mapping: Mapping) -> Problems:
    stack = mapping.path[0].rpartition("/")[0]
    arguments = as_dict(system.properties({"Ref": stack}).get("Parameters"))
    has_tables = "Shared" in arguments or {"Topic", "Tables"} <= arguments.keys()
    if {"Name", "Function", "Role"} <= arguments.keys() and has_tables and system.is_a(mapping.function, "::Function"):
        for parameter, problem in (*_function(system, mapping.function, arguments), *_topic(system, arguments)):
            yield (stack, "Properties", "Parameters", parameter), problem


def producer_problems(system: System) -> Problems:
    """Checks each application that allows a function to write events."""
    for stack in system.interfaces():
        arguments, path = as_dict(stack.arguments), (stack.prefix + stack.name, "Properties", "Parameters")
        function = system.name(arguments.get("Function"))
        if not ({"Emits", "Role", "Shared"} <= arguments.keys() and system.is_a(function, "::Function")):
            continue
        for parameter, setting in (("Emits", "OUTBOX_TABLE"), ("IdempotentApi", "INBOX_TABLE")):
            if system.value(arguments.get(parameter, "")) != "" and setting not in system.settings(function):
                yield (*path, parameter), (
                    f"this parameter only allows the use of a table, and {function} does not know its name; set {setting} in Globals"
                )
        has_timers = any(as_text(arguments["Shared"]).split(",")[SHARED_TIMERS:][:1])
        if has_timers and system.value(arguments["Emits"]) != "" and not system.settings(function).get("TIMERS_TABLE"):
            yield (*path, "Emits"), (
                f"the outbox has Timers, but {function} does not know their table; set TIMERS_TABLE: !GetAtt Outbox.Outputs.TimersTable "
                "in Globals"
            )
        # The role of a consumer is checked with its queue.
        if "Name" not in arguments and not may_be_role(system, arguments["Role"], role := role_of(system, function)):
            yield (*path, "Role"), f"this is not the name of the role of {function}, so its commits are denied; use !Ref {role}"


def publisher_problems(system: System) -> Problems:
    arguments = {stack.prefix + stack.name: as_dict(stack.arguments) for stack in system.interfaces()}
    allowed = references([each.get("Publishers") for each in arguments.values()])
    for name, each in arguments.items():
        if each.get("Publishing") == "separate" and f"{name}/RelayRole" not in allowed:
            yield (name, "Properties", "Parameters", "Publishing"), (
                "nothing allows the relay to publish, so events stay in the outbox; add publishing.yaml with the parameter "
                f"Publishers: !GetAtt {name}.Outputs.Publishers"
            )


def _function(system: System, function: str, arguments: Json) -> Iterator[tuple[str, str]]:
    settings = system.settings(function)
    if as_text(arguments["Function"]).endswith(".Arn}"):
        yield "Function", f"the log group and the alarms need the function's name, not its ARN; use !Ref {function}"
    stated = system.value(arguments["Name"])
    own = system.value(settings.get("CONSUMER_NAME"))
    is_other = isinstance(own, str) and own != stated
    is_missing = own is None and system.value(system.properties({"Ref": function}).get("FunctionName")) != stated
    if isinstance(stated, str) and (is_other or is_missing):
        yield "Name", (
            f"this queue and its alarms are for {stated}, but {function} reads it, whose CONSUMER_NAME is {own or 'not set'}; set "
            f"Function and Role to those of {stated}, or give the function this CONSUMER_NAME"
        )
    calls = system.value(arguments.get("PendingCallsTable"))
    has_table = calls != "" if isinstance(calls, str) else system.is_a(system.name(calls), *TABLES)
    if has_table and "PENDING_CALLS_TABLE" not in settings:
        yield "PendingCallsTable", (
            f"this parameter only allows the use of the table, and {function} does not know its name; set PENDING_CALLS_TABLE in the "
            "function's environment too"
        )


def _topic(system: System, arguments: Json) -> Iterator[tuple[str, str]]:
    remedy = "use the ARN of the topic with the events, such as !GetAtt Outbox.Outputs.Topic"
    topic = arguments.get("Topic", "")
    resource, text = system.name(topic), as_text(system.value(topic))
    alarms = as_text(arguments.get("AlarmTopic") or arguments.get("Shared")).split(",")
    is_alarm_topic = as_text(topic) == alarms[SHARED_ALARM_TOPIC if len(alarms) > SHARED_ALARM_TOPIC else 0]
    is_other_service = ":sns:" not in text and (system.is_a(resource, *TABLES, "SQS::Queue") or ":sqs:" in text)
    if system.is_a(resource, "SNS::Topic") and is_alarm_topic:
        yield "Topic", f"this is the topic of the alarms, so the consumer gets no event; {remedy}"
    # An optional consumer can have an empty default.
    elif is_other_service or (text not in ("", "none") and not text.startswith(("arn:", "${"))):
        yield "Topic", f"this is not the ARN of a topic; {remedy}"
