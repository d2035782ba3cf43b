"""Rules for the tables of oncebox."""

from typing import Any, NamedTuple

from .rule import Problems, rule
from .system import System
from .values import Json, alternatives, as_dict, as_list

# The partition key and the sort key of each index, with their types.
INDEX_KEYS = {
    "by_owner": [("owner", "S"), ("last_failed_at", "N")],
    "pending": [("pending", "S"), ("sk", "S")],
    "due": [("due_shard", "N"), ("due_at", "N")],
}
WITHOUT_INDEX = {"by_owner": "nobody can list its messages", "pending": "the sweeper fails", "due": "no timer fires"}


class Use(NamedTuple):
    """What a function needs of a table."""

    setting: str
    keys: list[Any]
    needed_index: str | None = None
    ttl: Any = None


@rule("E9108", "What needs a person must not be forgotten")
def expiry(system: System) -> Problems:
    lost = {
        "PENDING_CALLS_TABLE": "a call that may have been made is forgotten, and made again",
        "QUARANTINE_TABLE": "messages are deleted before a person has repaired them",
        "TIMERS_TABLE": "timers can be deleted before they fire",
    }
    for table, properties in system.all_tables():
        for setting, loss in lost.items():
            ttl = as_dict(properties.get("TimeToLiveSpecification"))
            # No waiting timer has this attribute.
            spares_rows = setting == "TIMERS_TABLE" and system.value(ttl.get("AttributeName")) == "expires_at"
            if table in system.tables(setting) and system.is_on(ttl.get("Enabled")) and not spares_rows:
                yield (table, "Properties", "TimeToLiveSpecification"), f"this {setting} has a TTL, so {loss}"


@rule("E9113", "A table must have the keys and indexes that oncebox uses")
def table_keys(system: System) -> Problems:
    for table, properties, use in _uses(system):
        found = _keys(system, properties)
        if found != use.keys and all(isinstance(each, str) for each in found + use.keys) and not _is_format_1(use, found):
            remedy = "name its keys in INBOX_PARTITION_KEY and INBOX_SORT_KEY" if use.setting == "INBOX_TABLE" else "change its keys"
            yield (table, "Properties"), (
                f"this {use.setting} has the keys {' and '.join(found)}, but needs the string keys {' and '.join(use.keys)}, so every "
                f"write fails; {remedy}, or use another table"
            )
        if use.needed_index and system.lacks(properties.get("GlobalSecondaryIndexes"), f'"IndexName": "{use.needed_index}"'):
            loss = WITHOUT_INDEX[use.needed_index]
            yield (table, "Properties"), f"this {use.setting} has no index {use.needed_index}, so {loss}; docs/reference.md describes it"
        if use.needed_index and _has_other_keys(system, properties, use.needed_index):
            needed = " and the sort key ".join(f"{name} (type {kind})" for name, kind in INDEX_KEYS[use.needed_index])
            yield (table, "Properties", "GlobalSecondaryIndexes"), (
                f"the index {use.needed_index} of this {use.setting} has other keys than oncebox uses, so rows can be refused, missed or "
                f"read out of order; create it with the partition key {needed}"
            )


@rule("W9114", "Rows that are no longer needed must expire")
def table_ttl(system: System) -> Problems:
    for table, properties, use in _uses(system):
        ttl = as_dict(properties.get("TimeToLiveSpecification"))
        if isinstance(use.ttl, str) and (system.lacks(ttl, f'"{use.ttl}"') or system.is_disabled(ttl)):
            remedy, existing = f"enable TTL on {use.ttl}", system.value(ttl.get("AttributeName"))
            # A table has one TTL attribute, so another one would end the expiry of the user's own items.
            if use.setting == "INBOX_TABLE" and isinstance(existing, str) and not system.is_disabled(ttl):
                remedy = f"set INBOX_TTL_ATTRIBUTE to {existing}, which is the table's TTL attribute"
            yield (table, "Properties"), f"the rows of this {use.setting} are kept and paid for without end; {remedy}"


@rule("W9115", "Only a table of stored format 1 can have a sort key that no setting names")
def table_format(system: System) -> Problems:
    for table, properties, use in _uses(system):
        if _is_format_1(use, _keys(system, properties)):
            remedy = "set INBOX_SORT_KEY to sk" if use.setting == "INBOX_TABLE" else "remove the sort key"
            yield (table, "Properties", "KeySchema"), (
                f"this {use.setting} has the keys pk and sk of stored format 1 (UPGRADING.md#format-1); "
                f"if it has no such rows, {remedy}"
            )


@rule("W9122", "A consumer must have a quarantine, and inbox rows of its own")
def consumer_tables(system: System) -> Problems:
    owners: dict[str, str] = {}
    for function in dict.fromkeys(mapping.function for mapping, _, _ in system.queues()):
        settings, path = system.settings(function), (function, "Properties", "Environment", "Variables")
        if "INBOX_TABLE" in settings and "QUARANTINE_TABLE" not in settings:
            yield path, "a message that can never succeed is retried for days, and leaves no error; set QUARANTINE_TABLE"
        rows = (settings.get("INBOX_TABLE"), settings.get("CONSUMER_NAME"))
        if all(rows) and (other := owners.setdefault(str(rows), function)) != function:
            yield path, f"{other} has the same CONSUMER_NAME and inbox, so each skips the events that the other applied; rename one"


def _uses(system: System) -> list[tuple[str, Json, Use]]:
    """The name and properties of each table of the template, once for each different use."""
    tables, found = dict(system.all_tables()), []
    for function, _ in system.functions():
        settings = system.settings(function)
        partition, sort, ttl = (system.value(settings.get(f"INBOX_{each}")) for each in ("PARTITION_KEY", "SORT_KEY", "TTL_ATTRIBUTE"))
        keeps_rows = system.setting(function, "OUTBOX_KEEP_DAYS", 0) > 0
        keeps_fired = function in system.firing_functions()
        for use in (
            Use("INBOX_TABLE", [partition or "pk", *([sort] if sort else [])], ttl=ttl or "expires_at"),
            Use("OUTBOX_TABLE", ["pk", "sk"], *(("pending", "expires_at") if keeps_rows else ())),
            Use("QUARANTINE_TABLE", ["pk", "sk"], "by_owner"),
            Use("PENDING_CALLS_TABLE", ["pk"]),
            Use("TIMERS_TABLE", ["pk", "sk"], "due", "expires_at" if keeps_fired else None),
        ):
            if (table := system.name(settings.get(use.setting))) in tables and (table, tables[table], use) not in found:
                found.append((table, tables[table], use))
    return found


def _keys(system: System, table: Json) -> list[Any]:
    """The names of the partition key and the sort key, with their type unless it is a string."""
    if "KeySchema" not in table:  # a SimpleTable of SAM
        key = as_dict(table.get("PrimaryKey"))
        keys = [(key.get("Name", "id"), str(key.get("Type", "String"))[:1])]
    else:
        attributes = map(as_dict, as_list(table.get("AttributeDefinitions")))
        types = {str(each.get("AttributeName")): str(each.get("AttributeType")) for each in attributes}
        names = [as_dict(each).get("AttributeName") for each in as_list(table["KeySchema"])]
        keys = [(name, types.get(str(name), "S")) for name in names]
    return [f"{system.value(name)} (type {kind})" if kind in ("N", "B") else system.value(name) for name, kind in keys]


def _has_other_keys(system: System, table: Json, index: str) -> bool:
    """Whether the table has this index, and its keys are known to be wrong in every branch of `!If`."""

    def named(section: str, field: str, name: str) -> list[Json]:
        return [each for each in map(as_dict, alternatives(table.get(section))) if system.value(each.get(field)) == name]

    def differs(candidates: list[Any], needed: list[str]) -> bool:
        values = [[system.value(each) for each in candidate] for candidate in candidates]
        return bool(values) and needed not in values and all(isinstance(each, str) for value in values for each in value)

    schemas = [as_list(each.get("KeySchema")) for each in named("GlobalSecondaryIndexes", "IndexName", index)]
    names = [[as_dict(key).get("AttributeName") for key in schema] for schema in schemas]
    roles = [[as_dict(key).get("KeyType") for key in schema] for schema in schemas]
    has_other_types = any(
        differs([[each.get("AttributeType")] for each in named("AttributeDefinitions", "AttributeName", name)], [kind])
        for name, kind in INDEX_KEYS[index]
    )
    has_other_names = differs(names, [name for name, _ in INDEX_KEYS[index]])
    return bool(schemas) and (has_other_names or differs(roles, ["HASH", "RANGE"]) or has_other_types)


def _is_format_1(use: Use, keys: list[Any]) -> bool:
    return (use.keys, keys) == (["pk"], ["pk", "sk"])
