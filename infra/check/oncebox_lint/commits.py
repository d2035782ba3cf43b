"""The rule for the permissions that a commit needs because its code has read an item."""

from .nested import as_text
from .permissions import business_tables
from .policies import includes
from .roles import covers, grants
from .rule import Problems, rule
from .system import SHARED_TABLES, System
from .values import Json, alternatives


@rule("W9143", "A function that commits must be able to check and update the items that it reads")
def read_permissions(system: System) -> Problems:
    """It is a warning, because a denied commit is retried, and because the rule cannot see whether the code reads unchecked."""
    of_oncebox = system.tables(*SHARED_TABLES, "OUTBOX_TABLE", "TIMERS_TABLE") - business_tables(system)
    tables = [name for name, _ in system.all_tables() if name not in of_oncebox]
    for function in system.own_functions():
        allowed = grants(system, function) or []
        if not _commits(system, function, allowed):
            continue
        has_policies = "Policies" in system.properties({"Ref": function})
        for table in tables:
            gets, queries, puts = (_names(system, allowed, f"dynamodb:{each}", table) for each in ("GetItem", "Query", "PutItem"))
            for is_needed, action, reason in (
                (gets or queries, "dynamodb:ConditionCheckItem", "a commit checks the items that were read"),
                (gets and puts, "dynamodb:UpdateItem", "a put of an item that was read is sent as an update"),
            ):
                if is_needed and not any(covers(system, each, action, table) for each in allowed):
                    yield (function, "Properties", "Policies" if has_policies else "Role"), (
                        f"{function} reads {table}, and {reason}; allow {action} on {table}, or such a commit is denied"
                    )


def _commits(system: System, function: str, allowed: list[Json]) -> bool:
    """`Globals` give the tables to an API that only reads too, so only its permissions show that a function is a producer."""
    tables = [system.name(system.settings(function).get(each)) for each in ("OUTBOX_TABLE", "INBOX_TABLE")]
    is_producer = any(covers(system, each, "dynamodb:PutItem", table) for each in allowed for table in tables)
    return is_producer or any(mapping.function == function for mapping, _, _ in system.queues())


def _names(system: System, allowed: list[Json], action: str, table: str) -> bool:
    """Whether a statement allows the action on this very table, and not only on an index."""
    resources = [each for statement in allowed if includes(statement, action) for each in alternatives(statement.get("Resource"))]
    return any(system.name(each) == table and "/index/" not in as_text(each) for each in resources)
