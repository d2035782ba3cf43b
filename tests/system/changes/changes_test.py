"""`make check-changes`: follows the manual's recipes for a running system under traffic, and counts the effects.

`ONLY` chooses recipes. `SABOTAGE` makes a mistake in one recipe, so that the check must fail. The last line has the figures as JSON.
"""

import json
import os
import sys
from collections import Counter
from concurrent.futures import ProcessPoolExecutor
from contextlib import redirect_stdout

from bootstrap import LOCAL
from oncebox_dev.emulator import Emulator

from system.changes.helpers.recipes import RECIPES, SABOTAGE, SABOTAGES
from system.helpers.services import denials

ZEROS = ("lost", "double_applied", "unwanted", "quarantined", "detached_queues", "unreconciled", "failed_replays", "denied")
LEAST_SENT = 100  # by all recipes together
AT_ONCE = 3  # a recipe mostly waits


def check(name):
    with Emulator(LOCAL, longest_retry_delay=10) as emulator:
        print(f"{name}: its steps and commands are logged in {emulator.log.parent}", flush=True)
        with emulator.log.with_name("steps.log").open("w") as log, redirect_stdout(log):
            shop = RECIPES[name](emulator)
            figures = Counter(recipes=1, sent=len(shop.traffic.events))
            for stack in shop.stacks:
                stack.fix_errors()
                stack.settle()
                stack.reconcile(waits=stack is shop)
                figures += stack.count()
            figures.update(denied=len(denials(emulator)))
    print(f"{name}: {json.dumps(+figures)}", flush=True)
    return figures


def chosen():
    if SABOTAGE and SABOTAGE not in SABOTAGES:
        sys.exit(f"SABOTAGE={SABOTAGE} is unknown; choose one of {', '.join(SABOTAGES)}")
    names = os.environ.get("ONLY", "").replace(",", " ").split()
    if unknown := [name for name in names if name not in RECIPES]:
        sys.exit(f"ONLY={unknown[0]} is unknown; choose among {', '.join(RECIPES)}")
    return [SABOTAGES[SABOTAGE]] if SABOTAGE else names


def main():
    names = chosen()
    with ProcessPoolExecutor(AT_ONCE, max_tasks_per_child=1) as pool:
        figures = sum(pool.map(check, names or RECIPES), Counter())

    missed = [name for name in ZEROS if figures[name]] + ["sent"] * (not names and figures["sent"] < LEAST_SENT)
    print(f"Missed: {', '.join(missed)}" if missed else "Passed")
    print(json.dumps({name: figures[name] for name in ("recipes", "sent", "applied", "replays", *ZEROS)}), flush=True)
    sys.exit(bool(missed))


if __name__ == "__main__":
    main()
