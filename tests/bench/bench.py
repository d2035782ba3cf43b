"""Measures oncebox beside hand-written Rust and Powertools, or beside an earlier version of itself.

    BASE=REF   compares the working tree with the functions of this git commit, branch or tag, and fails if it is too slow
    ROUNDS=20  how often each contestant does each work
    QUICK=1    one short round, to see that everything works
    WRITE=1    puts the CPU ratios into docs/figures.md, and the other figures into tests/bench/README.md
"""

import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
from datetime import date
from pathlib import Path
from statistics import median

import limits

HERE = Path(__file__).resolve().parent
ROOT = HERE.parent.parent
TARGET = ROOT / "target"
sys.path.insert(0, str(ROOT / "infra" / "local"))

import bootstrap  # noqa: E402  (it is found through the line above)

FUNCTIONS = {"consumer": "billing", "relay": "outbox-relay"}
SAMPLES = {"consumer": "sqs-order-placed.json", "relay": "stream-insert.json", "route": "http-post-order.json"}
# The function, events per invocation, and whether they have failed once before or all change one item.
BATCHES = (("consumer", 10, ""), ("consumer", 100, ""), ("consumer", 1000, ""), ("consumer", 10, "redelivered"),
           ("consumer", 100, "one item"), ("relay", 100, ""))
# The work of the programs in `usual/`, with its size in bytes or rows.
USUAL = {("route", 1, "1 KB"): 1000, ("route", 1, "1 KB, repeated"): 1000, ("route", 1, "200 KB"): 200_000,
         ("route", 1, "200 KB, repeated"): 200_000, ("put", 10, "1 KB"): 1000, ("put", 10, "100 KB"): 100_000,
         ("list", 10, "100 rows"): 100, ("call", 10, ""): None}
BATCHES += tuple(USUAL)
# With order-api and calls, as in a deployment, the functions share their build of the AWS SDK with the examples.
CALLS = ("--features", "oncebox/http")
PACKAGES = ("-p", "billing", "-p", "outbox-relay", "-p", "order-api", "--bin", "billing", "--bin", "outbox-relay", *CALLS)
USUAL_PROGRAM = ("-p", "oncebox-bench", "--example", "oncebox-usual", *CALLS)
LATENCY_MS = 5
# A batch with the milliseconds per AWS call. The largest one shows only rate and memory.
WORKS = [(*batch, latency) for latency in (0, LATENCY_MS) for batch in BATCHES if latency or batch[1] < 1000]


def main() -> None:
    base, quick = os.environ.get("BASE"), os.environ.get("QUICK") == "1"
    build(ROOT, TARGET, *PACKAGES)
    build(ROOT, TARGET, *((*USUAL_PROGRAM, "--example", "stub") if base else ("-p", "oncebox-bench", "--examples")))
    programs = contestants(base)
    rounds, seconds = (1, 0.3) if quick else (int(os.environ.get("ROUNDS") or 20), 1)
    runs = {work: {name: [] for name in programs if takes_part(name, work)} for work in WORKS}
    for number in range(rounds):
        print(f"round {number + 1} of {rounds}", file=sys.stderr, flush=True)
        for work in runs:
            names = list(runs[work])[::-1 if number % 2 else 1]
            # One run shows how well calls overlap.
            if number == 0 or not work[-1]:
                for name, figures in zip(names, measure([programs[name] for name in names], work, seconds), strict=True):
                    runs[work][name].append(figures)
    reference = next(iter(programs))
    table, medians = report(runs, reference)
    excesses = limits.exceeded(medians, base)
    if base:
        table += f"\n\n{sizes(programs[base][1], programs['oncebox'][1])}"
    print(f"\n{table}\n\n{limits.describe(excesses, base)}")
    print(json.dumps({"cpu_ratio_to": reference, "medians": medians, "above_limit": [each._asdict() for each in excesses]}))
    if os.environ.get("WRITE") == "1" and not base:
        write_pages(table, rounds)
    if base and excesses:
        sys.exit(1)


def sizes(old: dict[str, list], new: dict[str, list]) -> str:
    """Returns a line for each binary, with its size relative to the base."""
    ratios = {command[0].name: command[0].stat().st_size / old[kind][0].stat().st_size for kind, command in new.items()}
    return "\n".join(f"{name} has {ratio:.3f} times the size" for name, ratio in ratios.items())


def takes_part(name: str, work: tuple) -> bool:
    return name != "Python" or work[:3] not in USUAL or work[:3] == ("route", 1, "1 KB")


def title_of(kind: str, batch: int, variant: str) -> str:
    return ", ".join(filter(None, [kind, str(batch) if batch > 1 else "", variant]))


def usual(contestant: str, folder: Path = TARGET / "release" / "examples") -> dict[str, list]:
    return {kind: [folder / f"{contestant}-usual", kind] for kind, _, _ in USUAL}


def contestants(base: str | None) -> dict[str, tuple[Path, dict[str, list]]]:
    """The sample payloads and the commands of each contestant. The first one is the reference for ratios."""
    samples, release = ROOT / "events" / "samples", TARGET / "release"
    if base:
        old = build_commit(base)
        return {base: (old, functions(old) | usual("oncebox", old)), "oncebox": (samples, functions(release) | usual("oncebox"))}
    python = [bootstrap.ensure("bench-python"), "-m", "awslambdaric"]
    return {
        "hand-written": (samples, {work: [release / "examples" / f"hand-written-{work}"] for work in FUNCTIONS} | usual("hand-written")),
        "oncebox": (samples, functions(release) | usual("oncebox")),
        "Python": (samples, {work: [*python, f"{work}.handler"] for work in SAMPLES}),
    }


def functions(folder: Path) -> dict[str, list]:
    return {work: [folder / function] for work, function in FUNCTIONS.items()}


def build(source: Path, target: Path, *packages: str) -> None:
    command = ["cargo", "build", "--release", "--locked", "--target-dir", target, *packages]
    if subprocess.run(command, cwd=source).returncode:
        sys.exit("bench: the build failed")


def build_commit(ref: str) -> Path:
    """Builds the functions of a commit in a temporary worktree. Returns the folder with them and their sample payloads."""
    commit = git("rev-parse", "--verify", f"{ref}^{{commit}}")
    folder, target = TARGET / "bench" / commit, TARGET / "bench" / "target"
    if (folder / "oncebox-usual").exists():
        return folder
    if not target.exists():
        # Copies the compiled dependencies, because a shared folder would mix up the sources of both versions.
        shutil.copytree(TARGET / "release", target / "release")
    with tempfile.TemporaryDirectory() as source:
        git("worktree", "add", "--detach", source, commit)
        try:
            # Both versions run the same program, which can have more kinds of work by now.
            shutil.copytree(HERE / "usual", Path(source, "tests", "bench", "usual"), dirs_exist_ok=True)
            build(Path(source), target, *PACKAGES)
            build(Path(source), target, *USUAL_PROGRAM)
            shutil.copytree(Path(source) / "events" / "samples", folder, dirs_exist_ok=True)
        finally:
            git("worktree", "remove", "--force", source)
    for function in FUNCTIONS.values():
        shutil.copy(target / "release" / function, folder)
    shutil.copy(target / "release" / "examples" / "oncebox-usual", folder)
    return folder


def git(*arguments: object) -> str:
    done = subprocess.run(["git", *arguments], cwd=ROOT, stdout=subprocess.PIPE, text=True)
    if done.returncode:
        sys.exit("bench: git failed")
    return done.stdout.strip()


def measure(programs: list[tuple[Path, dict]], work: tuple, seconds: float) -> list[dict[str, float]]:
    """Runs these contestants in turns and returns the figures of each."""
    kind, batch, variant, latency = work
    options = {"contestants": [], "batch": batch, "redelivered": variant.endswith(("redelivered", "repeated")),
               "one_item": variant == "one item", "latency_ms": latency, "seconds": seconds}
    if work[:3] in USUAL:
        options["usual"] = {kind: USUAL[work[:3]]}
    sample = SAMPLES.get(kind, SAMPLES["consumer"])
    with tempfile.TemporaryDirectory() as folder:
        for place, (samples, commands) in enumerate(programs):
            program, *arguments = commands[kind]
            if "awslambdaric" not in arguments:
                # Where a file lies in memory changes its speed by some per cent, so every run has new copies.
                program = shutil.copy(program, f"{folder}/{place}-{program.name}")
            options["contestants"].append({"command": [str(program), *arguments], "sample": str(samples / sample)})
        stub = [TARGET / "release" / "examples" / "stub", json.dumps(options)]
        # Python looks for its handlers in the current folder.
        done = subprocess.run(stub, cwd=HERE / "python", stdout=subprocess.PIPE, text=True)
    if done.returncode:
        sys.exit("bench: a contestant did not do the work")
    return json.loads(done.stdout)


def report(runs: dict, reference: str) -> tuple[str, dict[str, dict[str, float]]]:
    """Returns a table of medians, and the CPU time relative to the reference in the same round."""
    lines = ["| Events per invocation | Contestant | CPU µs/event | CPU ratio | Half of the rounds | Events/s "
             f"| Events/s at {LATENCY_MS} ms per call | Calls/event | Peak MiB | First event ms |", "|---|---|" + "--:|" * 8]
    medians = {}
    for kind, batch, variant in (work[:3] for work in runs if work[-1]):
        title = title_of(kind, batch, variant)
        fast = runs.get((kind, batch, variant, 0), {})
        for name, slow in runs[kind, batch, variant, LATENCY_MS].items():
            figures = fast.get(name, slow)
            cpu, rate, calls, peak, first = (median(one[key] for one in figures) for key in figures[0])
            ratio, half = "1", ""
            if fast and name != reference:
                ratios = sorted(one["cpu_us_per_event"] / other["cpu_us_per_event"]
                                for one, other in zip(figures, fast[reference], strict=True))
                ratio, half = f"{median(ratios):.2f}", f"{ratios[len(ratios) // 4]:.2f}-{ratios[-1 - len(ratios) // 4]:.2f}"
                medians.setdefault(title, {})[name] = round(median(ratios), 3)
            speed = [f"{cpu:,.1f}", ratio, half, f"{rate:,.0f}"] if fast else [""] * 4
            others = [f"{slow[0]['events_per_second']:,.0f}", f"{calls:.2f}", f"{peak:.1f}", f"{first:.1f}" if fast else ""]
            lines.append(f"| {' | '.join([title, name, *speed, *others])} |")
    return "\n".join(lines), medians


def write_pages(table: str, rounds: int) -> None:
    """Writes the CPU ratios of the table into the manual, and its other columns into the benchmark's README."""
    rows = [[cell.strip() for cell in line.split("|")[1:-1]] for line in table.splitlines()]
    column = rows[0].index("CPU ratio")
    ratios = {(row[0], row[1]): row[column] for row in rows[2:] if row[column]}
    summary = [["Function, events per invocation", "oncebox", "Python"], ["---", "--:", "--:"]]
    summary += [[title, ratio, ratios.get((title, "Python"), "")] for (title, name), ratio in ratios.items() if name == "oncebox"]
    model = re.search(r"model name\s*: (.*)", Path("/proc/cpuinfo").read_text())
    machine = f"{os.cpu_count()} cores ({model[1] if model else 'unknown processor'}, {os.uname().machine})"
    measured = f"Measured with `make bench` on {date.today():%-d %B %Y}, on {machine}, in {rounds} rounds.\n"
    write_section("docs/figures.md", "cpu ratios", f"{markdown(summary)}\n{measured}")
    write_section("tests/bench/README.md", "benchmark", markdown([row[:column] + row[column + 1:] for row in rows]))


def markdown(rows: list[list[str]]) -> str:
    return "".join(f"| {' | '.join(row)} |\n" for row in rows)


def write_section(file: str, name: str, text: str) -> None:
    """Replaces what stands between the two comments with this name in a page."""
    page = ROOT / file
    begin, end = f"<!-- {name} -->\n", f"<!-- end of {name} -->"
    before, _, rest = page.read_text().partition(begin)
    _, found, after = rest.partition(end)
    if not found:
        sys.exit(f"bench: {page} has no comments that mark the table {name!r}")
    page.write_text(f"{before}{begin}{text}{end}{after}")


if __name__ == "__main__":
    main()
