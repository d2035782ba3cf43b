"""`make check-copies`: follows "Keep a read model" while products change, and compares every copy with the publisher's table.

It then simulates a restore of that table, and compares the copies again.
`ROWS` is the number of products at the start. The last line has the figures as JSON.
`timeouts` and `api_errors` must be 0 on an idle machine. They depend on its speed, so they do not change the exit status.
"""

import json
import os
import random
import re
import shutil
import signal
import subprocess
import sys
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor

from bootstrap import LOCAL, ROOT
from oncebox_dev.clients import depth
from oncebox_dev.emulator import Emulator

from system.copies.helpers.catalog import PAGE, Catalog, page_command, ten_tags, webdav
from system.copies.helpers.catalog_restore import restore_and_repair
from system.helpers.services import denials

CATEGORIES = ("garden", "kitchen", "toys & games")
SKUS = [f"sku-{number}" for number in range(int(os.environ.get("ROWS") or 300))]
# They never change, so only the snapshot can repair them.
MISNAMED = SKUS[::10]
BUSY = [SKUS[1], "new", "faq?", "100% a+b #1", "größe"]
# No copy has them yet.
UNTIDY = [
    {"sku": "customer", "kind": "customer", "name": "Jane", "category": "garden"},
    {"sku": "order", "kind": "order", "version": "v2", "tags": {"gift": True}},
    {"sku": "from-a-form", "name": "Lamp", "category": "", "tags": None},
    {"sku": "softly-deleted", "version": 2, "category": "garden", "tags": {"red"}},
]
LEAST = {"entities": 300, "changes": 200, "repaired": 20, "ghosts_removed": 1}
ZEROS = ("wrong", "quarantined", "mistakes", "denied")


def add_old_products(catalog):
    """Writes products without versions or events, and a view that has some wrong names."""
    rows = [{"sku": sku, "name": f"Old {sku}", "category": CATEGORIES[number % len(CATEGORIES)]} for number, sku in enumerate(SKUS)]
    for row in UNTIDY:
        catalog.put("products", row)
    for row in rows:
        catalog.put("products", row | {"tags": set(ten_tags(row["name"]))})
        catalog.put("view", row | {"version": 0, "name": "wrong" if row["sku"] in MISNAMED else row["name"]})
    for category, count in Counter(row["category"] for row in rows).items():
        catalog.put("counts", {"category": category, "products": count})


def change_products(catalog, may_stop):
    """Creates, changes and deletes products."""
    chance, existing, changes = random.Random(1), set(SKUS), catalog.changes
    others = sorted(existing - set(MISNAMED))
    while changes.total() < LEAST["changes"] or not may_stop.is_set():
        sku = chance.choice(chance.choice([BUSY, others]))
        if sku in existing and chance.random() < 0.3:
            catalog.delete(sku)
            existing.remove(sku)
        else:
            catalog.save(sku, f"Name {changes.total()}", chance.choice([*CATEGORIES, None]))
            existing.add(sku)
        time.sleep(0.1)


def take_interrupted_snapshot(catalog):
    """Kills the page's command after its first invocation, and runs it again."""
    command = page_command("./snapshot.sh")
    other = catalog.run(command[0], catalog.names.functions["outbox-sweeper"], stderr=subprocess.STDOUT)
    assert other.returncode == 1 and "Name the snapshot's function" in other.stdout, other.stdout

    options = {"cwd": catalog.folder, "stdout": subprocess.PIPE, "text": True}
    with subprocess.Popen(command, env=catalog.environment | {"PAUSE": "600"}, start_new_session=True, **options) as first:
        progress = first.stdout.readline()
        os.killpg(first.pid, signal.SIGKILL)

    rest = catalog.run(*command, check=True).stdout
    print(f"{progress}(killed)\n{rest}", end="", flush=True)
    assert progress.endswith(" rows so far\n") and rest.startswith(f"Continuing after {progress.split()[0]} rows")
    emitted = sum(row["event_type"] == "ProductSnapshot" for row in catalog.items("outbox"))
    assert f"all {emitted} rows" in rest, f"the outbox has {emitted} events of the snapshot"


def documents(items):
    def document(item):
        return {"name": item["name"], "category": item.get("category")} | ({"tags": sorted(item["tags"])} if item.get("tags") else {})

    return {item["sku"]: document(item) for item in items if "name" in item}


def item_of_view(row):
    tombstone = {"sku": row["sku"], "version": row.get("version", 0)}
    return tombstone | {name: value for name, value in row.items() if value} if "name" in row else tombstone


def differences(what, found, expected):
    keys = [key for key in found.keys() | expected.keys() if found.get(key) != expected.get(key)]
    for key in keys:
        print(f"{what} has {found.get(key)} for {key}, instead of {expected.get(key)}")
    return len(keys)


def count_wrong(catalog, index, *views):
    rows = [row for row in catalog.items("products") if "kind" not in row]
    products, items = documents(rows), {row["sku"]: item_of_view(row) for row in rows}
    categorised = {sku: product for sku, product in products.items() if product["category"]}
    counts = Counter(product["category"] for product in categorised.values())

    wrong = differences("the search index", {file.name: json.loads(file.read_text()) for file in index.iterdir()}, products)
    for table in views:
        wrong += differences(table, {item["sku"]: item for item in catalog.items(table)}, items)
    for table in (view.replace("view", "counts") for view in views):
        wrong += differences(table, {item["category"]: item["products"] for item in catalog.items(table)}, counts)
    wrong += differences("the API", documents(item for category in CATEGORIES for item in catalog.listed(category)), categorised)
    return wrong + differences("history", {item["sku"]: item["changes"] for item in catalog.items("history")}, catalog.changes)


def count_failures(catalog, functions):
    assert any('"Applied"' in line for line in catalog.log_lines(functions, "Applied")), "the consumers' logs were not found"
    return Counter(
        mistakes=sum('"mistake":' in line for line in catalog.log_lines(functions, "mistake")),
        timeouts=sum("Task timed out after" in line for line in catalog.log_lines(functions, "timed")),
    )


def check(catalog, emulator, index):
    assert re.search(r"`(\.ignore\(.*?\))`", PAGE)[1] in (ROOT / "tests/support/examples/product_history.rs").read_text()
    add_old_products(catalog)

    print("Deploying a new view and taking a snapshot, while products change", flush=True)
    may_stop = threading.Event()
    with ThreadPoolExecutor() as pool:
        traffic = pool.submit(change_products, catalog, may_stop)
        try:
            catalog.add_view("new")
            take_interrupted_snapshot(catalog)
        finally:
            may_stop.set()
    traffic.result()

    print("Waiting for the consumers", flush=True)
    catalog.settle()
    catalog.browse_view("new")
    view, wrong = documents(catalog.items("view")), count_wrong(catalog, index, "view", "new-view")
    # The stack loses the view's log and its dead-letter queue.
    failures = count_failures(catalog, ["view"])
    assert not any(depth(catalog.aws, queue) for queue in catalog.names.dlqs.values()), "a consumer has dead letters"
    catalog.remove_first_view()

    print("Restoring the publisher's table, and filling new tables", flush=True)
    ghosts_removed = restore_and_repair(catalog, index)
    wrong += count_wrong(catalog, index, "restored-view")

    failures += count_failures(catalog, catalog.names.functions)
    return {
        "entities": sum("kind" not in row for row in catalog.items("products")),
        "changes": catalog.changes.total(),
        "resent": sum(row["event_type"] == "DocumentOutdated" for row in catalog.items("outbox")),
        "repaired": sum(view[sku]["name"] == f"Old {sku}" for sku in MISNAMED),
        "ghosts_removed": ghosts_removed,
        "wrong": wrong,
        "quarantined": len(catalog.items("quarantine")) + sum(depth(catalog.aws, queue) for queue in catalog.names.dlqs.values()),
        "mistakes": failures["mistakes"],
        "denied": len(denials(emulator)),
        "timeouts": failures["timeouts"],
        "api_errors": catalog.api_errors,
    }


def main():
    if missing := [tool for tool in ("aws", "jq") if not shutil.which(tool)]:
        sys.exit(f"the snapshot's script needs {' and '.join(missing)}; install what is missing, and try again")
    if len(SKUS) < LEAST["entities"]:
        sys.exit(f"ROWS must be at least {LEAST['entities']}")
    with Emulator(LOCAL, longest_retry_delay=5) as emulator:
        index = emulator.folder / "index/products"
        index.mkdir(parents=True)
        with webdav(index.parent) as url:
            figures = check(Catalog(emulator, url), emulator, index)

    missed = [name for name in ZEROS if figures[name]] + [name for name, least in LEAST.items() if figures[name] < least]
    print(f"Missed: {', '.join(missed)}" if missed else "Passed")
    print(json.dumps(figures), flush=True)
    sys.exit(bool(missed))


if __name__ == "__main__":
    main()
