"""Keeps the emulator up to date with the code, the template and the seed file of a project."""

import difflib
import itertools
import shlex
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import suppress
from pathlib import Path
from typing import Protocol

from botocore.exceptions import ClientError

from . import stack
from .binaries import Installed
from .checks.agreement import disagreements
from .checks.lint import TemplateFile
from .clients import clients
from .emulator import REGION, Emulator, variables
from .output.advice import Advice
from .output.story import Story
from .permissions import Decisions, create_operator
from .routes import Route, routes
from .seed import Seed
from .template import Template
from .terminal import say
from .values.parameters import Overrides

STACK = "oncebox"
KEEP_DAYS = 7  # so that `oncebox trace` finds published events
SILENT_SECONDS = 2  # a build that takes longer is announced
NEEDS_RESTART = "The emulator could not undo the update. Correct the template, and restart `make dev`, which loses the local data."
MAY_NEED_RESTART = "Correct the template, and save it. If that fails too, restart `make dev`, which loses the local data."


class Builder(Protocol):
    sources: set[Path]

    def build(self, names: list[str], quiet: bool) -> Iterator[tuple[str, Path]]: ...


class Project:
    def __init__(
        self, emulator: Emulator, local: Path, file: TemplateFile, overrides: Overrides, builder: Builder, seed: Seed | None, verbose: bool
    ) -> None:
        self._emulator, self._local, self._file, self._builder, self._seed = emulator, local, file, builder, seed
        self._overrides = overrides
        self._aws = clients(emulator.endpoint)
        self._installed = Installed(emulator.folder / "functions", emulator.folder / "functions")
        self._story, self._decisions = Story(emulator.journal, verbose), Decisions(emulator.permission_log)
        self._next: Template | None = None  # checked, and waiting for its functions to compile
        self._template: Template
        self._is_broken = False  # whether the last build has failed
        self._saved_at = 0.0
        self._is_announced = False  # whether the last build has taken long
        self._notice: threading.Timer | None = None
        self.names = stack.Names(STACK)
        self.routes: list[Route] = []

    def start(self, template: Template) -> None:
        self._overrides.supply(template, self._aws, STACK)
        self._deploy(stack.deploy, template, quiet=False)
        if self._seed:
            self._seed.load(self._aws, self.names)

    def inputs(self) -> tuple[set[Path], list[Path]]:
        """Returns the packages and the single files whose changes need a reload."""
        built = [] if self._builder.sources else self._installed.origins()
        return self._builder.sources, [*self._file.files, *built, *([self._seed.file] if self._seed else [])]

    def print_news(self) -> None:
        advice = self._story.advice
        say(*(advice.denial(line) if advice else line for line in self._decisions.read()))
        self._story.print_news()

    def reload(self) -> None:
        """Applies what has changed. After a mistake, the previous version goes on."""
        self._saved_at, self._is_announced = time.monotonic(), False
        if self._file.has_changed():
            self._next = None
            _attempt(self._check, "The previous template stays")
        _attempt(self._reload_stack if self._next else self._reload_code, "What ran before goes on")
        _attempt(self._reload_seed, "Its other items may be missing too")

    def _check(self) -> None:
        template = self._file.check()
        self._overrides.supply(template, self._aws, STACK)
        self._next = template

    def _reload_stack(self) -> None:
        assert self._next
        known = self.routes
        try:
            self._deploy(stack.update, self._next, quiet=True)
        except (RuntimeError, ClientError) as failure:
            if self._next:
                raise  # the code does not compile
            raise RuntimeError(f"{failure}\n{MAY_NEED_RESTART if self._recover() else NEEDS_RESTART}") from failure
        self._report("the template")
        say(*(f"  {route}" for route in self.routes if route not in known))

    def _recover(self) -> bool:
        """Goes on with what the rollback has left, and returns whether the stack can take another update."""
        try:
            self.names = stack.names(self._aws, STACK)
            stack.correct(self._aws, self.names)
            self._restart_all()  # the new code is installed, so no function may stay on the old one
            return str(self._aws["cloudformation"].describe_stacks(StackName=STACK)["Stacks"][0]["StackStatus"]).endswith("_COMPLETE")
        except ClientError:
            return False

    def _reload_code(self) -> None:
        was_broken, self._is_broken = self._is_broken, True
        self._story.deployed(self.names, self._template.places())
        has_reloaded = False
        for names in self._template.binaries():
            # Each function is replaced as soon as it is linked, so the first result does not wait for the last function.
            functions = [function for name in self._install(names, quiet=True) for function in self._restart(name)]
            if functions:
                self._report(", ".join(sorted(functions)))
                has_reloaded = True
        self._is_broken = False
        if has_reloaded:
            self._compare_handlers()
        if was_broken and not has_reloaded:
            say("The code compiles again, and has not changed.")
        elif self._is_announced and not has_reloaded:
            say("The build has ended, and no function has changed.")

    def _reload_seed(self) -> None:
        if self._seed and (count := self._seed.load(self._aws, self.names)):
            self._report(f"{count} of the items in {self._seed.file}")

    def _report(self, what: str) -> None:
        if self._notice:
            self._notice.cancel()  # after this line, it would promise another reload
        say(f"Reloaded {what} in {time.monotonic() - self._saved_at:.1f} s.")

    def _install(self, names: list[str], quiet: bool) -> Iterator[str]:
        """Builds the binaries, and yields the name of each one that has changed."""
        return (name for name, file in self._build(names, quiet) if self._installed.install(name, file))

    def _build(self, names: list[str], quiet: bool) -> Iterator[tuple[str, Path]]:
        """Says so if a build that prints nothing takes long."""

        def announce() -> None:
            self._is_announced = True
            say("Building. What ran before goes on meanwhile.")

        self._notice = threading.Timer(SILENT_SECONDS, announce)
        self._notice.daemon = True
        if quiet and self._builder.sources and not self._is_announced:
            self._notice.start()
        try:
            yield from self._builder.build(names, quiet)
        finally:
            self._notice.cancel()

    def _restart(self, binary: str) -> list[str]:
        """Replaces the code of the functions with this binary, and returns their short names."""
        functions = [name for name in self.names.functions if self._template.binary_of(name) == binary]
        client = self._aws["lambda"]
        for function in (self.names.functions[name] for name in functions):
            for alias in client.list_aliases(FunctionName=function)["Aliases"]:  # whose published version would keep its old code
                client.update_alias(FunctionName=function, Name=alias["Name"], FunctionVersion="$LATEST")
            client.update_function_code(FunctionName=function, ZipFile=self._installed.zip(binary).read_bytes())
        return functions

    def _deploy(self, apply: Callable[..., stack.Names], template: Template, quiet: bool) -> None:
        binaries = list(itertools.chain(*template.binaries()))
        # Nothing is installed before all has compiled, because the new code can need the new template.
        for name, file in list(self._build(binaries, quiet)):
            self._installed.install(name, file)
        template.keep_rows(KEEP_DAYS, self._overrides.values)
        self._next = None  # a deployment that fails is not repeated before the template changes
        self._story.secrets = self._overrides.secrets(template)
        with self._overrides.masked_errors():
            self.names, self._template = apply(self._aws, STACK, template, self._installed, self._overrides.of(template)), template
        stack.correct(self._aws, self.names)
        create_operator(self._aws, STACK)
        self._story.deployed(self.names, template.places())
        self._story.advice = Advice(template, stack.resources(self._aws, STACK))
        self._decisions.denials.clear()
        self.routes = list(routes(self._aws, self.names))
        settings = {name: self._settings(function) for name, function in self.names.functions.items()}
        for name, own in settings.items():
            write_settings(self._local, name, own, self._emulator.endpoint)
        say(*dict.fromkeys(self._missing_tables(settings)))
        if self._seed:
            # A replaced table needs its items before the restart retries the waiting messages. The next load reports a mistake.
            with suppress(RuntimeError):
                self._seed.load(self._aws, self.names)
        self._restart_all()
        self._compare_handlers()

    def _compare_handlers(self) -> None:
        """Asks in the background, because the functions have to start first."""
        functions, places, printed = self.names.functions, self._template.places(), self._file.findings
        threading.Thread(target=lambda: say(*disagreements(self._aws, functions, places, printed)), daemon=True).start()

    def _restart_all(self) -> None:
        for binary in itertools.chain(*self._template.binaries()):
            self._restart(binary)

    def _settings(self, function: str) -> dict[str, str]:
        return dict(self._aws["lambda"].get_function_configuration(FunctionName=function).get("Environment", {}).get("Variables", {}))

    def _missing_tables(self, settings: dict[str, dict[str, str]]) -> Iterator[str]:
        tables = set(self._aws["dynamodb"].get_paginator("list_tables").paginate().search("TableNames"))
        logical_ids = [name for name, _ in self._template.resources("AWS::DynamoDB::Table", "AWS::Serverless::SimpleTable")]
        for function, own in settings.items():
            for name, value in own.items():
                if name.endswith("_TABLE") and value and value.rpartition("/")[2] not in tables:
                    similar = difflib.get_close_matches(value.title(), logical_ids, 1, cutoff=0.5) or ["and the table's logical id"]
                    place = self._template.place(function, name)
                    yield f"{place}: {name} is {self._overrides.masked(value)}, but no table has this name; use !Ref {similar[0]}"


def write_settings(local: Path, function: str, settings: dict[str, str], endpoint: str, region: str = REGION) -> Path:
    """Writes the file for `cargo lambda watch --env-file`."""
    file = local / f"{function}.env"
    file.write_text("".join(f"{name}={shlex.quote(value)}\n" for name, value in (settings | variables(endpoint, region=region)).items()))
    return file


def _attempt(step: Callable[[], None], consequence: str) -> None:
    try:
        step()
    except (RuntimeError, OSError, ClientError) as failure:
        first, *details = str(failure).split("\n")
        say(f"Not reloaded: {first}. {consequence}.", *details)
    except Exception as failure:  # ending here would lose the tables and the queues
        say(f"Not reloaded: {failure!r}. {consequence}.")
