"""Builds and runs the tests in stored/, which link the libraries of the releases and today's into one program."""

import unittest

from build import HERE, OUT, compile_file, for_each, released, run, today
from releases import BEFORE_FINAL_DISCARDS, NEWEST, RELEASES, in_between

BUILT = OUT / "stored"
# Building a release takes about a minute. One that is left out stores the same format as the one before it.
COMPARED = [commit for commit in RELEASES if commit == NEWEST or (HERE / "stored" / f"since_{commit}.rs").exists()]


def run_beside(commit, program, *dependencies):
    """Runs the tests of a program with today's libraries. They reach the same program with a release's libraries as `released`."""
    source, old = HERE / "stored" / f"{program}.rs", released(commit)
    names = ("aws-sdk-dynamodb", "serde_json", "oncebox", "oncebox-testing", *dependencies)
    library = compile_file(source, BUILT / f"{program}_with_{commit}" / "libreleased.rlib", {name: old[name] for name in names},
                           "--crate-name=released", "--crate-type=lib")
    crates = {name: today()[name] for name in names} | {"released": library}
    return run(compile_file(source, BUILT / program, crates, "--test", f"-Ldependency={old['oncebox'].parent}"))


class Stored(unittest.TestCase):
    def test_each_version_opens_what_the_other_wrote(self):
        common = {name: today()[name] for name in ("aws-sdk-dynamodb", "axum", "serde", "serde_json", "tokio")}
        crates, comparisons, jobs = dict(common), [], []
        for program in sorted(HERE.glob("stored/since_*.rs")):
            commits = COMPARED[COMPARED.index(program.stem.removeprefix("since_")) :]
            jobs += [(program, version) for version in (*commits, "today")]
            comparisons += [f"compare!({program.stem}_with_{commit}, {program.stem}_with_today);\n" for commit in commits]
        rollbacks = "".join(f"roll_back!(since_f67e256_with_{commit});" for commit in COMPARED)
        comparisons.append(f"mod a_call_that_today_discarded_is_not_made_again {{ {rollbacks} }}\n")

        def build(job):
            program, version = job
            name, libraries = f"{program.stem}_with_{version}", today() if version == "today" else released(version)
            used = common | {name: libraries[name] for name in ("oncebox", "oncebox-testing")}
            crates[name] = compile_file(program, BUILT / f"lib{name}.rlib", used, f"--crate-name={name}", "--crate-type=lib")

        for_each(COMPARED, released)
        for_each(jobs, build)
        (BUILT / "comparisons.rs").write_text("".join(comparisons))
        folders = {f"-Ldependency={libraries['oncebox'].parent}" for libraries in (today(), *map(released, COMPARED))}
        main, listed = HERE / "stored" / "main.rs", str(BUILT / "comparisons.rs")
        tests = compile_file(main, BUILT / "tests", crates, "--test", *folders, COMPARISONS=listed)
        self.assertRegex(run(tests), r"ok\. [1-9]\d* passed")

    def test_a_route_moves_from_the_api_of_a_release_to_a_router_and_back(self):
        self.assertRegex(run_beside("4df894d4", "requests", "axum"), r"ok\. 1 passed")

    @in_between
    def test_a_final_discard_holds_after_a_rollback(self):
        self.assertRegex(run_beside(BEFORE_FINAL_DISCARDS, "discards", "lambda_runtime", "tokio"), r"ok\. 3 passed")
