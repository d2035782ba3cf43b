"""Rules for the permissions of functions."""

import json
import re
from typing import Any

from .policies import includes, statements
from .roles import grants
from .rule import Problems, rule
from .system import SHARED_TABLES, System
from .values import as_dict, as_list

CLAIMS = "#claim#*"  # the marks in a timers table, which all consumers share
READS = ("GetItem", "BatchGetItem", "Query", "Scan", "ConditionCheckItem")
ITEM_ACTIONS = [f"dynamodb:{action}" for action in (*READS, "PutItem", "UpdateItem", "DeleteItem", "BatchWriteItem")]


@rule("E9111", "A function must not change the rows of others")
def own_rows(system: System) -> Problems:
    shared, outboxes = system.tables(*SHARED_TABLES) - business_tables(system), system.tables("OUTBOX_TABLE", "TIMERS_TABLE")
    # A function that fires timers writes the events of every aggregate. Statements are compared by identity, not by their text.
    firing = {id(each) for function in system.firing_functions() for each in grants(system, function) or []}
    used_text = json.dumps(system.resources)
    for name, resource in system.resources.items():
        if not str(resource.get("Type")).startswith(("AWS::IAM::", "AWS::Serverless::")):
            continue
        if resource["Type"] == "AWS::IAM::ManagedPolicy" and json.dumps({"Ref": name}) not in used_text:
            continue  # it belongs to no function, but to a person who repairs messages
        for statement in statements(resource.get("Properties")):
            actions = [each for each in ITEM_ACTIONS if includes(statement, each)]
            # Relay and sweeper may read and delete every event, but no function may write events of every aggregate.
            writes_events = "dynamodb:PutItem" in actions and id(statement) not in firing
            limited = (shared if actions else set()) | (outboxes if writes_events else set())
            resources = as_list(statement.get("Resource"))
            is_every = any(re.search(r"(^|table/)\*$", str(as_dict(each).get("Fn::Sub", each))) for each in resources)
            used = limited if is_every else limited & {system.name(each) for each in resources}
            keys = ((statement.get("Condition") or {}).get("ForAllValues:StringLike") or {}).get("dynamodb:LeadingKeys")
            # A scan has no leading keys, and `ForAllValues` allows a request without any.
            own = keys and all(_is_prefix(key) for key in as_list(keys)) and "dynamodb:Scan" not in actions
            for table in sorted(used) if statement["Effect"] == "Allow" and not own else ():
                yield (name, "Properties"), (
                    f"allows access to every function's rows in {table}; add the condition ForAllValues:StringLike on "
                    "dynamodb:LeadingKeys with 'NAME#*' (in an outbox, the aggregate type), and allow no Scan"
                )


def business_tables(system: System) -> set[str]:
    """The inboxes that also have items of the user, whose keys can be anything. Settings name their keys, or name them a second time."""
    found = set()
    for function, _ in system.functions():
        settings = system.settings(function)
        has_own_keys = {"INBOX_PARTITION_KEY", "INBOX_SORT_KEY"} & settings.keys()
        found |= {system.name(value) for name, value in settings.items() if name != "INBOX_TABLE" or has_own_keys}
    return found & system.tables("INBOX_TABLE")


def _is_prefix(key: Any) -> bool:
    text = key.get("Fn::Sub") if isinstance(key, dict) else key
    return not isinstance(text, str) or text == CLAIMS or bool(re.fullmatch(r"[^#*?]+#.*", text))
