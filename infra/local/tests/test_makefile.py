"""Every Python test has a make target, `make help` lists every target, and every slow check has a workflow and a row in the map."""

import os
import re
import subprocess
import tempfile
import tomllib
import unittest
from pathlib import Path, PurePosixPath

import sources
import yaml
from bootstrap import ROOT

MAKEFILE = (ROOT / "Makefile").read_text()
WORKFLOWS = ROOT / ".github" / "workflows"
# The slow checks that no workflow runs, each with its reason.
WITHOUT_WORKFLOW = {
    "bench": "CPU times need a quiet machine, and hosted runners share theirs.",
    "latency": "It measures wall time for the manual, which needs a quiet machine too.",
}


def commands(makefile):
    """Returns the lines of all recipes, with the values of the variables that are set in one line."""
    values = dict(re.findall(r"^(\w+) :?= (.*)", makefile, re.MULTILINE))
    lines = re.findall(r"^\t(?!@?#)(.*)", makefile.replace("\\\n", " "), re.MULTILINE)
    return [re.sub(r"\$\((\w+)\)", lambda found: values.get(found[1], ""), line) for line in lines]


def is_run(file, makefile):
    """unittest finds a `test_*.py` in its folder, but a command must name a `*_test.py`. Several folders have the same names."""
    path = PurePosixPath(file)
    folder, name = "/".join(path.parent.parts[:2]), rf"(?<![\w.])(tests\.)?{path.stem}\b"
    if folder == "tests/system":
        # unittest looks only into packages.
        if not all((ROOT / each / "__init__.py").exists() for each in path.parents[:-2]):
            return False
        if not path.name.startswith("test_"):
            folder, name = "", rf" {re.escape('.'.join(path.with_suffix('').parts[1:]))}\b"
    run = r"unittest( discover .*| --verbose.*)?$" if path.name.startswith("test_") else name
    return any(folder in command and re.search(run, command.strip()) for command in commands(makefile))


def groups():
    """Returns the targets that `make help` describes under each heading."""
    printed = subprocess.check_output(["make", "--no-print-directory", "help"], cwd=ROOT, text=True)
    return {part.splitlines()[0]: re.findall(r"^  (\S+) +\S", part, re.MULTILINE) for part in printed.strip().split("\n\n")}


def slow_checks():
    return set(groups()["Slow checks (see CONTRIBUTING.md)"])


def targets_of(workflow):
    """Returns the make targets that the steps of a workflow run, each with its entry in the job's matrix."""
    targets = {}
    for job in yaml.safe_load(workflow)["jobs"].values():
        script = "\n".join(step.get("run", "") for step in job["steps"])
        for entry in job.get("strategy", {}).get("matrix", {}).get("include", [{}]):
            expanded = script.replace("${{ matrix.make }}", entry.get("make", ""))
            targets |= dict.fromkeys(re.findall(r"^make ([a-z0-9-]+)", expanded, re.MULTILINE), entry)
    return targets


def map_of_checks():
    """Returns the columns "Code" and "Also needs" of each slow check in CONTRIBUTING.md."""
    section = (ROOT / "CONTRIBUTING.md").read_text().partition("## Slow checks")[2].partition("\n## ")[0]
    return {name: (code, needs) for name, code, needs in re.findall(r"^\| `([\w-]+)` \|.*\| `(.*)` \|(.*)\|$", section, re.MULTILINE)}


class Makefile(unittest.TestCase):
    def test_every_python_test_has_a_target(self):
        files = [*sources.listed(ROOT, "*_test.py"), *sources.listed(ROOT, "*/test_*.py")]
        self.assertIn("infra/local/tests/test_makefile.py", files)
        self.assertEqual([file for file in files if not is_run(file, MAKEFILE)], [], "add a target that runs these to the Makefile")

    def test_a_file_without_a_target_is_noticed(self):
        makefile = "RUN := cd infra/a && python -m unittest\nall: ## old_test\n\t@# infra/a/old_test.py\n\t$(RUN) shop_test\n"
        self.assertTrue(is_run("infra/a/shop_test.py", makefile))
        for file in ("infra/b/shop_test.py", "infra/a/op_test.py", "infra/a/old_test.py", "infra/a/test_shop.py"):
            self.assertFalse(is_run(file, makefile), file)

    def test_a_file_of_the_system_without_a_target_is_noticed(self):
        for file in ("repairs/repairs_test.py", "repairs/test_new.py"):
            self.assertTrue(is_run(f"tests/system/{file}", MAKEFILE), file)
        for file in ("repairs/new_test.py", "copies/repairs_test.py", "no_package/test_new.py"):
            self.assertFalse(is_run(f"tests/system/{file}", MAKEFILE), file)

    def test_help_lists_every_target(self):
        targets = set(re.findall(r"^([a-z0-9-]+):", MAKEFILE, re.MULTILINE))
        listed = [target for group in groups().values() for target in group]
        self.assertCountEqual(listed, targets, "describe each target with ##, and add it to one group of `help`")

    def test_help_begins_with_daily_work(self):
        self.assertEqual(next(iter(groups().values())), ["demo", "quick", "test", "fmt", "lint"])


def is_quick(file, name):
    """Returns whether `make test` runs the test with this name, whose file is in tests/."""
    [suites] = re.findall(r"(?m)^SUITES := (.*)", MAKEFILE)
    [slow] = re.findall(r"(?m)^SLOW := (.*)", MAKEFILE)
    roots = {PurePosixPath(each["path"]).parent: each["name"] for each in tomllib.loads((ROOT / "tests/Cargo.toml").read_text())["test"]}
    path = PurePosixPath(file)
    suite = next((roots[folder] for folder in path.parents if folder in roots), None)
    is_test = re.search(rf"\n\n(///.*\n)*#\[(tokio::)?test.*\]\n(async )?fn {name}\(", (ROOT / "tests" / file).read_text())
    return bool(is_test) and suite in suites.split() and slow not in "::".join([*path.parts, name])


class Invariants(unittest.TestCase):
    def test_make_test_runs_a_test_of_each(self):
        section = (ROOT / "ARCHITECTURE.md").read_text().partition("\n## Invariants")[2].partition("\n## ")[0]
        invariants = section.split("\n* ")[1:]
        self.assertGreater(len(invariants), 30)
        for invariant in invariants:
            [test] = re.findall(r"Test in `(\S+)`: `(\w+)`", invariant)
            self.assertTrue(is_quick(*test), f"`make test` does not run {test}; give the invariant a small case")

    def test_a_slow_or_missing_test_and_one_of_another_suite_are_noticed(self):
        for test in [
            ("consumer/deliveries/isolation.rs", "slow_every_record_of_the_largest_batch_has_its_own_verdict"),
            ("consumer/deliveries/isolation.rs", "check_verdicts_of_batch"),
            ("consumer/puts/law.rs", "a_put_changes_only_what_the_code_has_changed_whoever_wrote_the_item"),
            ("sim/tests/sim.rs", "the_mistake_of_every_mutant_is_found"),
        ]:
            self.assertFalse(is_quick(*test), test)


class Isolation(unittest.TestCase):
    def test_every_target_isolates_its_rust_tests(self):
        runs = re.findall(r"(?m)^(?:\t|\w+ :=).*(?:cargo test|nextest run) (\S+)", MAKEFILE)
        self.assertEqual(set(runs), {"$(TESTS)"})

    def test_a_rust_test_gets_no_setting_of_aws_or_of_a_proxy(self):
        crate = Path(self.enterContext(tempfile.TemporaryDirectory()))
        (crate / "Cargo.toml").write_text('package = { name = "shows", edition = "2024" }\nlib = { path = "lib.rs" }\n[workspace]\n')
        (crate / "lib.rs").write_text('#[test] fn show() { for (name, value) in std::env::vars() { println!("\\n{name}={value}") } }')
        names = ("AWS_ENDPOINT_URL", "AWS_ENDPOINT_URL_SQS", "AWS_PROFILE", "HTTP_PROXY", "https_proxy", "ALL_PROXY", "WHOLE")
        [config] = re.findall(r"(?m)^TESTS := .* --config (\S+)", MAKEFILE)
        command = ["cargo", "test", "--quiet", "--offline", "--lib", "--manifest-path", crate / "Cargo.toml", "--config", config]
        environment = os.environ | dict.fromkeys(names, "callers") | {"CARGO_TARGET_DIR": str(crate / "target")}
        printed = subprocess.check_output([*command, "--", "--nocapture"], cwd=ROOT, env=environment, text=True)
        self.assertEqual(re.findall(r"(?m)^(\w+)=callers$", printed), ["WHOLE"])
        self.assertCountEqual(re.findall(r"(?m)^AWS_(\w+)=/dev/null$", printed), ["CONFIG_FILE", "SHARED_CREDENTIALS_FILE"])


class SlowChecks(unittest.TestCase):
    def test_each_has_a_workflow_or_a_reason(self):
        run = {target for file in WORKFLOWS.glob("*.yml") for target in targets_of(file.read_text())}
        self.assertIn("check-repairs", slow_checks())
        self.assertEqual(slow_checks() - run, set(WITHOUT_WORKFLOW), "add a job to checks.yml, or a reason to WITHOUT_WORKFLOW")

    def test_a_workflow_that_only_mentions_a_target_does_not_run_it(self):
        steps = [{"name": "make check-named", "run": "# make check-comment\nmake check-run"}]
        job = {"strategy": {"matrix": {"include": [{"make": "check-unused"}]}}, "steps": steps}
        self.assertEqual(list(targets_of(yaml.safe_dump({"jobs": {"one": job}}))), ["check-run"])

    def test_the_map_leads_to_the_code_of_each(self):
        rows = map_of_checks()
        self.assertEqual(set(rows), slow_checks(), 'give each a row under "Slow checks" in CONTRIBUTING.md')
        self.assertEqual([code for code, _ in rows.values() if not (ROOT / code).exists()], [])

    def test_each_weekly_job_installs_what_the_map_names(self):
        for target, entry in targets_of((WORKFLOWS / "checks.yml").read_text()).items():
            _, needs = map_of_checks()[target]
            for program in ("micromamba", "node", "zsh"):
                self.assertEqual(entry.get(program, False), program in needs.lower(), f"{target}: {program}")
