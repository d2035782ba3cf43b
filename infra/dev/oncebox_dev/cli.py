"""Builds the project in this folder, and runs it on an emulator of AWS until Ctrl-C. Every event is delivered twice, and a saved file is
reloaded."""

import argparse
import itertools
import os
import signal
import sys
import threading
import time
import traceback
from collections.abc import Callable
from pathlib import Path
from typing import NoReturn

from botocore.exceptions import BotoCoreError, ClientError

from . import lambda_build, running, stack
from .binaries import Prebuilt
from .cargo import Cargo
from .checks.lint import TemplateFile
from .clients import Json, clients
from .discovery import Deployed
from .emulator import OPERATOR, REGION, Emulator, variables
from .examples import commands, invocation_url
from .external import LOCALSTACK, External, stack_name
from .project import KEEP_DAYS, STACK, Builder, Project
from .running import write_exports
from .saved_files import SavedFiles
from .seed import Seed
from .skip import Skip, milliseconds
from .template import Template
from .terminal import printable, say
from .values.parameters import Overrides
from .watch_mode import WatchMode

LOCAL = Path(".local")
STOP_SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)
NEWS_SECONDS = 0.1


def main(builder: Builder | None = None, local: Path = LOCAL) -> None:
    """Runs the command. `builder` replaces Cargo in this folder, and `local` is the folder for the runner's own files."""
    options = _options()
    for number in STOP_SIGNALS:
        if signal.getsignal(number) != signal.SIG_IGN or number != signal.SIGHUP:  # nohup keeps its meaning
            signal.signal(number, _stop)
    is_command = options.ui or options.send or options.skip is not None
    try:
        if is_command:
            _command(options, local)
        elif options.lint:
            TemplateFile(options.template).check(is_strict=True)
            say(f"{options.template} has no errors.")
        elif options.endpoint is not None:
            try:
                _deploy(options, _builder(options, builder), local)
            except SystemExit as stop:  # which is no normal end here
                raise RuntimeError("the deployment was interrupted; start it again") from stop
        elif options.watch:
            _watch(options, local)
        elif options.no_deploy:
            with Emulator(local) as emulator:
                exports = write_exports(local / "emulator.sh", variables(emulator.endpoint))
                say("Running until Ctrl-C.", f"  For aws and sam:  source {exports}")
                signal.pause()
        else:
            _run(options, _builder(options, builder), local)
    except (RuntimeError, OSError, BotoCoreError, ClientError) as failure:
        text = str(failure) if is_command or options.lint else f"the project could not run: {failure}"
        print(*map(printable, text.split("\n")), sep="\n", file=sys.stderr)
        sys.exit(2)


def _stop(*_: object) -> NoReturn:
    """This is the normal end, which make must not report as an error. A second Ctrl-C must not interrupt the cleaning up."""
    for number in STOP_SIGNALS:
        signal.signal(number, signal.SIG_IGN)
    sys.exit()


def _builder(options: argparse.Namespace, builder: Builder | None) -> Builder:
    return Prebuilt(options.binaries) if options.binaries else builder or Cargo(Path.cwd())


def _external(options: argparse.Namespace) -> External:
    return External(options.endpoint, stack_name(options.stack, Path.cwd().name))


def _command(options: argparse.Namespace, local: Path) -> None:
    external = None if options.endpoint is None else _external(options)
    endpoint = external.endpoint if external else running.endpoint(local)
    region = REGION if external else running.region(local)
    aws = external.aws if external else clients(endpoint, region)
    watched = Deployed.read(aws) if not external and running.is_watched(local) else None
    system = options.system or options.stack or None  # CDK names a system after its stack
    if options.system and not watched:
        raise RuntimeError("--system chooses among the services that --watch has found; leave it out here")
    if options.ui:
        selection = watched.selection(system) if watched else ["--stack", external.name if external else STACK]
        running.open_ui(local, selection, variables(endpoint, region=region) if external or watched else variables(endpoint, OPERATOR))
        return

    if watched:
        names = watched.queue(aws, options.send[0], system) if options.send else watched.timers(aws, system)
    else:
        names = external.names() if external else stack.names(aws, STACK)
    if options.send:
        running.send(aws, names, *options.send)
        place = "`oncebox trace 'SOURCE#ID'`" if external else "The terminal of the running project"
        say(f"Sent to {options.send[0]}. {place} shows the result.")
    else:
        total = milliseconds(options.skip)
        Skip(aws, names, starts_runs=bool(external)).ahead(total)


def _deploy(options: argparse.Namespace, builder: Builder, local: Path) -> None:
    """Deploys to the user's emulator, and ends."""
    external = _external(options)
    external.check()  # before the build, which takes minutes
    template, overrides = TemplateFile(options.template).check(), Overrides(options.parameter_overrides)
    overrides.check(template, external.name)
    overrides.supply(template, external.aws, external.name)
    examples, seed = _examples(options, template), options.seed and Seed(options.seed)
    local.mkdir(parents=True, exist_ok=True)
    binaries = lambda_build.build(builder, list(itertools.chain(*template.binaries())), local / "package")
    template.keep_rows(KEEP_DAYS, overrides.values)
    with overrides.masked_errors():
        names = external.deploy(template, binaries, seed, overrides.of(template))
    routes = external.routes(template, names)
    exports = write_exports(local / "localstack.sh", variables(external.endpoint) | {"ONCEBOX_STACK": external.name})
    lines = [f"The stack {external.name} runs at {external.endpoint}.", f"  For aws and oncebox:  source {exports}"]
    lines += [f"  {route}" for route in routes]
    lines += [f"  POST {invocation_url(external.endpoint, function)}" for function in external.called_directly(names)]
    if missing := external.missing_types():
        lines.append(f"The emulator lacks {', '.join(missing)}, so the stack runs without them.")
    if calls := list(commands(examples, external.endpoint, names, routes)):
        lines += ["", "Try this:", "", *calls]
    say(*lines)


def _run(options: argparse.Namespace, builder: Builder, local: Path) -> None:
    file = TemplateFile(options.template)
    template, overrides = file.check(), Overrides(options.parameter_overrides)
    overrides.check(template, STACK)
    examples = _examples(options, template)
    with Emulator(local, is_development=True) as emulator, SavedFiles() as files:
        project = Project(emulator, local, file, overrides, builder, options.seed and Seed(options.seed), options.verbose)
        files.watch(*project.inputs())  # before the first build, which leaves minutes for an edit
        project.start(template)
        files.watch(*project.inputs())
        with running.advertised(local, emulator.endpoint):
            _announce(examples, project, emulator, local)
            threading.Thread(target=_print_news, args=(project.print_news, emulator), daemon=True).start()
            while True:
                emulator.check()
                if files.has_saved(1):
                    files.watch(*project.inputs())
                    project.reload()
                    files.watch(*project.inputs())


def _watch(options: argparse.Namespace, local: Path) -> None:
    with Emulator(local, is_development=True, is_watched=True) as emulator:
        mode = WatchMode(emulator, local, options.verbose)
        with running.advertised(local, emulator.endpoint, is_watched=True):
            say(
                "Watching until Ctrl-C. The consumers of oncebox get every message twice.",
                f"  For cdk, terraform, aws and oncebox:  source {mode.exports}",
                "",
            )
            threading.Thread(target=_print_news, args=(mode.print_news, emulator), daemon=True).start()
            while True:
                emulator.check()
                time.sleep(1)


def _print_news(print_news: Callable[[], None], emulator: Emulator) -> None:
    """Runs beside the reloads, because the old code goes on during a build."""
    while emulator.journal.exists():
        try:
            print_news()
        except FileNotFoundError:
            return  # the emulator has stopped
        except Exception:
            traceback.print_exc()  # one entry that cannot be printed must not hide the later ones
        time.sleep(NEWS_SECONDS)


def _examples(options: argparse.Namespace, template: Template) -> dict[str, Json]:
    """Returns the calls to suggest: that of the arguments, or else those of the template."""
    if options.function in template.places():
        return {options.function: {"Body": options.input}}
    if options.function:
        say(f"There is no function {options.function} to suggest a call of. Remove its name from the Makefile.")
    return template.examples()


def _announce(examples: dict[str, Json], project: Project, emulator: Emulator, local: Path) -> None:
    lines = [
        "Running until Ctrl-C. Every message is delivered twice, and a saved file is reloaded.",
        f"  For aws and sam:  source {write_exports(local / 'emulator.sh', variables(emulator.endpoint))}",
        f"  For oncebox:      source {write_exports(local / 'operator.sh', variables(emulator.endpoint, OPERATOR))}",
        *(f"  {route}" for route in project.routes),
    ]
    if calls := list(commands(examples, emulator.endpoint, project.names, project.routes)):
        lines += ["", "Run this in another terminal:", "", *calls]
    say(*lines, "")


def _options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="oncebox-dev", description=__doc__)
    add = parser.add_argument
    add("function", nargs="?", help="print a command that calls this function, instead of the examples of the template")
    add("input", nargs="?", default="{}", help="the JSON for that call")
    add("--template", type=Path, default="template.yaml", help="the SAM template (template.yaml)")
    add("--parameter-overrides", nargs="+", action="extend", default=[], metavar="NAME=VALUE", help="values for the template's parameters")
    add("--binaries", type=Path, default=os.environ.get("BINARIES") or None, help="a folder with built functions, instead of cargo build")
    add("--seed", type=Path, metavar="FILE", help="a JSON file with a list of items for each table")
    add("--verbose", action="store_true", help="also print every log line, every written item and every filter")
    add("--endpoint", nargs="?", const=LOCALSTACK, metavar="URL", help=f"use an emulator that you run, by default {LOCALSTACK}")
    add("--stack", help="the name of the stack at this endpoint (that of the folder)")
    add("--lint", action="store_true", help="only check the template, and fail if it has an error")
    add("--no-deploy", action="store_true", help="start only the emulator")
    add("--watch", action="store_true", help="start the emulator, and print the events of whatever CDK or Terraform deploys to it")
    add("--system", metavar="NAME", help="with several watched services, the one for --send, --skip or --ui")
    add = parser.add_argument_group("while the project runs in another terminal").add_mutually_exclusive_group().add_argument
    add("--send", nargs=2, metavar=("CONSUMER", "FILE"), help="send a file to the queue of a consumer")
    add("--skip", metavar="TIME", help="fire the timers that are due within this time, such as 15m, and bring the others nearer")
    add("--ui", action="store_true", help="open the web UI")
    options = parser.parse_args()
    if options.watch and (options.endpoint is not None or options.seed or options.parameter_overrides):
        parser.error("--watch starts its own emulator and deploys nothing, so it takes no --endpoint, --seed or --parameter-overrides")
    return options
