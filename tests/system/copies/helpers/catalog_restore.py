"""The part of `make check-copies` that sets the publisher's table back, and follows "When you need new tables"."""

import json
import re
import subprocess
from datetime import UTC, datetime

from system.copies.helpers.catalog import PAGE, page_command
from system.helpers.services import CLI, next_second

# They are created after the backup, and never again.
GHOSTS = ("ghost", "it's \"100%\" größer")


def change_and_restore(catalog):
    for sku in ("renamed", "deleted"):
        catalog.save(sku, "In the backup")
    backup = {row["sku"]: row for row in catalog.items("products")}

    for sku in (*GHOSTS, "renamed", "returns") * 2:
        catalog.save(sku, "Lost")
    catalog.delete("deleted")
    catalog.settle()

    for row in catalog.items("products"):
        if row["sku"] not in backup:
            catalog.aws["dynamodb"].delete_item(TableName=catalog.names.tables["products"], Key={"sku": {"S": row["sku"]}})
        elif row != backup[row["sku"]]:
            catalog.put("products", backup[row["sku"]])
    catalog.save("returns", "After the restore")


def write_tombstones(catalog, view):
    def run(products):
        tables = {"VIEW_TABLE": catalog.names.tables[view], "PRODUCTS_TABLE": products}
        return catalog.run(*(tables.get(word, word) for word in page_command("./tombstones.sh")), stderr=subprocess.STDOUT)

    catalog.settle()
    mistyped = run("no-such-table")
    assert mistyped.returncode and "ResourceNotFound" in mistyped.stdout, mistyped.stdout

    before = catalog.items("products")
    for expected in (len(GHOSTS), 0):
        done = run(catalog.names.tables["products"])
        assert done.returncode == 0 and f": {expected}. " in done.stdout, done.stdout
    written = sorted((row for row in catalog.items("products") if row not in before), key=lambda row: row["sku"])
    assert written == [{"sku": sku, "version": 3} for sku in GHOSTS], written


def now():
    next_second()
    return datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%SZ")


def reconcile(catalog, start):
    def ask(*arguments):
        # `--until` saves the minute that a person waits.
        done = catalog.run(CLI, *arguments, "--until", now(), "--stack", catalog.names.stack, "--json")
        return done.returncode, json.loads(done.stdout)

    _, answer = ask("reconcile", "--aggregate", "Product#renamed")
    assert "--consumer restored-view" in json.dumps(answer["conditional"]), answer
    status, answer = ask(*page_command("oncebox reconcile")[1:-1], start)
    assert status == 0 and not answer["next"] and not answer.get("conditional"), answer


def restore_and_repair(catalog, index):
    """Replaces `new-view` with `restored-view`. Returns how many products have left the search index."""
    section = PAGE.partition("## When you need new tables")[2].partition("\n#")[0]
    steps = re.findall(r"(?m)^\d\. \[(.*?)\]", section)
    assert steps == ["Write the missing tombstones", "Take a snapshot", "Remove the old consumer"], "change the check with the page"

    change_and_restore(catalog)
    ghosts = {file.name for file in index.iterdir()} - {row["sku"] for row in catalog.items("products")}
    write_tombstones(catalog, "new-view")

    catalog.add_view("restored")
    start = now()
    print(catalog.run(*page_command("./snapshot.sh"), check=True).stdout, end="", flush=True)
    catalog.save("renamed", "After the snapshot")
    catalog.settle()
    catalog.browse_view("restored")
    # If rows are only gone, the old view is repaired in place.
    assert not [item for item in catalog.items("new-view") if item["sku"] in ghosts and "name" in item]

    # `make check-changes` follows the other steps of a removal.
    reconcile(catalog, start)
    return len(ghosts - {file.name for file in index.iterdir()})
