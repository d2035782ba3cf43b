"""The programs of each release compile unchanged against today's libraries."""

import functools
import unittest

from build import HERE, OUT, Package, compile_file, for_each, functions, released, run, sources, today
from releases import BEFORE_GUARDS, BEFORE_NEW_HTTP, NEWEST, OLDEST, WITH_PROGRAMS

# In BEFORE_NEW_HTTP, this test builds a header from a string that is not ASCII. http 1.6 refuses that before the function runs.
NEEDS_OLD_HTTP = "trace::tests::a_correlation_id_is_used_if_it_is_harmless"


def built(commit):
    return OUT / "programs" / commit


@functools.cache
def crates(commit):
    events = Package(sources(commit) / "events").library(built(commit), today())
    return Package(sources(commit) / "shared" / "provider-token").library(built(commit), events)


def distinct(folder):
    """Returns one release for each version of a folder. The oldest and the newest come first, because they also run their tests."""
    by_content = {}
    for commit in (NEWEST, OLDEST, *WITH_PROGRAMS):
        if (sources(commit) / folder).exists():
            by_content.setdefault(run("git", "rev-parse", f"{commit}:{folder}"), commit)
    return list(by_content.values())


class Programs(unittest.TestCase):
    def setUp(self):
        for_each(WITH_PROGRAMS, crates)

    def passes(self, commit, package, tests, crates, *arguments):
        program = package.compile(tests, built(commit) / package.name / "tests", crates, "--test")
        self.assertRegex(run(program, *arguments), r"ok\. [1-9]\d* passed")

    def test_the_functions_compile_and_pass_their_tests(self):
        def check(job):
            commit, function = job
            function.check(built(commit), crates(commit))
            if function.root.exists() and commit in (OLDEST, NEWEST):
                skips = [f"--skip={NEEDS_OLD_HTTP}"] if commit in BEFORE_NEW_HTTP else []
                self.passes(commit, function, function.root, crates(commit), *skips)

        for_each([(commit, each) for commit in distinct("functions") for each in functions(commit, "fault-injection")], check)

    def test_the_starter_compiles_and_passes_its_tests(self):
        def check(commit):
            starter = Package(sources(commit) / "templates" / "starter", "default")
            starter.check(built(commit) / "checked", today())
            if commit in (OLDEST, NEWEST):
                self.passes(commit, starter, starter.folder / "tests" / "orders.rs", starter.library(built(commit), today()))

        for_each(distinct("templates/starter"), check)

    def test_the_catalog_passes_its_tests(self):
        catalog = Package(sources(NEWEST) / "examples" / "catalog")
        tests, libraries = catalog.folder / "tests" / "catalog" / "main.rs", catalog.library(built(NEWEST), today())
        # These compute for minutes, and today's catalog has the same histories.
        self.passes(NEWEST, catalog, tests, libraries, "--skip=random_histories")

    def test_careless_handlers_work_as_in_the_release_before_guards(self) -> None:
        def check(version: str) -> None:
            libraries = today() if version == "today" else released(version)
            names = ("aws-sdk-dynamodb", "oncebox", "oncebox-testing", "serde", "serde_json", "tokio")
            used = {name: libraries[name] for name in names}
            tests = compile_file(HERE / "careless" / "main.rs", OUT / "careless" / version, used, "--test")
            self.assertRegex(run(tests), r"ok\. 3 passed")

        for_each((BEFORE_GUARDS, "today"), check)

    def test_the_tool_the_kit_the_simulation_the_ticket_shop_and_the_catalog_compile(self):
        def check(job):
            commit, folder = job
            Package(sources(commit) / folder).check(built(commit) / "checked", crates(commit))

        folders = ("infra/cli", "shared/oncebox-testing", "tests/sim", "examples/tickets", "examples/catalog")
        for_each([(commit, folder) for folder in folders for commit in distinct(folder)], check)

    def test_the_examples_and_the_tests_of_the_library_compile(self):
        packages = {commit: Package(sources(commit) / "tests", "fault-injection") for commit in WITH_PROGRAMS}
        with_harness = {commit: tests.check(built(commit), crates(commit)) for commit, tests in packages.items()}

        def check(job):
            commit, name = job
            main, output = packages[commit].folder / name / "main.rs", built(commit) / name / "main.rmeta"
            packages[commit].compile(main, output, with_harness[commit], "--test", "--emit=metadata")

        jobs = [(commit, name) for name in ("docs", "consumer", "http", "relay", "router") for commit in distinct(f"tests/{name}")]
        for commit in distinct("tests/examples"):
            jobs += [(commit, f"examples/{main.parent.name}") for main in sources(commit).glob("tests/examples/*/main.rs")]
        for_each(jobs, check)
