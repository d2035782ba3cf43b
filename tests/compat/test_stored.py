"""Builds and runs the tests in stored/, which link the libraries of the releases and today's into one program."""

import unittest

from build import HERE, OUT, compile_file, for_each, released, run, today
from releases import BEFORE_FINAL_DISCARDS, IS_QUICK, NEWEST, RELEASES, in_between

BUILT = OUT / "stored"
# Building a release takes about a minute. One that is left out stores the same format as the one before it.
FIRST_OF_FORMATS = [commit for commit in RELEASES if (HERE / "stored" / f"since_{commit}.rs").exists()]
# The newest release has the newest format, so a quick run needs no second release of that format.
COMPARED = list(dict.fromkeys([*(FIRST_OF_FORMATS[:-1] if IS_QUICK else FIRST_OF_FORMATS), NEWEST]))


def programs_of(version):
    """Returns the programs that the libraries of a release, or today's, can run."""
    releases = RELEASES if version == "today" else RELEASES[: RELEASES.index(version) + 1]
    return [f"since_{commit}" for commit in FIRST_OF_FORMATS if commit in releases]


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
        crates = dict(common)
        comparisons = [f"compare!({name}_with_{commit}, with_{commit}, {name});\n" for commit in COMPARED for name in programs_of(commit)]
        rollbacks = "".join(f"roll_back!(with_{commit});" for commit in COMPARED)
        comparisons.append(f"mod a_call_that_today_discarded_is_not_made_again {{ {rollbacks} }}\n")

        def build(version):
            """One crate has all programs of a version, so that the library's generic code is compiled once."""
            name, libraries = f"with_{version}", today() if version == "today" else released(version)
            used = common | {name: libraries[name] for name in ("oncebox", "oncebox-testing")}
            root = BUILT / f"{name}.rs"
            root.write_text("".join(f'#[path = "{HERE}/stored/{each}.rs"]\npub mod {each};\n' for each in programs_of(version)))
            crates[name] = compile_file(root, BUILT / f"lib{name}.rlib", used, f"--crate-name={name}", "--crate-type=lib")

        BUILT.mkdir(parents=True, exist_ok=True)
        for_each([*COMPARED, "today"], build)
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
