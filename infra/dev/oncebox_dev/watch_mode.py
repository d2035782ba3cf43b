"""`--watch`: reports what CDK, Terraform or another tool deploys to the emulator, and what then happens there."""

import json
import threading
from contextlib import suppress
from pathlib import Path

from botocore.exceptions import ClientError

from . import running
from .checks.agreement import disagreements
from .clients import clients
from .discovery import Deployed
from .emulator import REGION, Emulator, variables
from .output.story import Story
from .permissions import Decisions
from .project import write_settings
from .routes import Route, all_routes
from .terminal import say

# Handlers and filters differ in the middle of a deployment, and Terraform does not tell the emulator when it has finished.
QUIET_SECONDS = 2


class WatchMode:
    def __init__(self, emulator: Emulator, local: Path, verbose: bool) -> None:
        self._emulator, self._local = emulator, local
        self._story, self._decisions = Story(emulator.journal, verbose), Decisions(emulator.permission_log)
        self._deployment = ""  # the last report of the emulator that was followed
        self._code: dict[str, str] = {}  # by the full name of each function of oncebox
        self._files: set[Path] = set()
        self._routes: list[Route] = []
        self._unwatched: set[str] = set()  # the Regions that have had their warning
        self._comparison: threading.Timer | None = None
        self._select(REGION)

    def _select(self, region: str) -> None:
        """Makes the runner, its commands and the user's tools look at this Region."""
        self._region, self._aws = region, clients(self._emulator.endpoint, region)
        (self._local / running.WATCHED_REGION).write_text(region)
        self.exports = running.write_exports(self._local / "emulator.sh", variables(self._emulator.endpoint, region=region))

    def print_news(self) -> None:
        if (deployment := self._emulator.deployments.read_text()) != self._deployment:
            report = json.loads(deployment)
            self._follow_region(report["regions"])
            with suppress(ClientError):  # the deployment has removed something meanwhile, so the next call looks again
                self._follow(deployed := Deployed.read(self._aws))
                self._compare_handlers(deployed, report["is_deploying"])
                self._deployment = deployment
        say(*self._decisions.read())
        self._story.print_news()

    def _compare_handlers(self, deployed: Deployed, is_deploying: bool) -> None:
        """Asks in the background, unless the deployment goes on."""
        if self._comparison:
            self._comparison.cancel()
        if not is_deploying:
            consumers = {short: each.name for short, each in deployed.functions.items() if each.uses_oncebox and each.queues}
            self._comparison = threading.Timer(QUIET_SECONDS, lambda: say(*disagreements(self._aws, consumers, {})))
            self._comparison.daemon = True
            self._comparison.start()

    def _follow_region(self, regions: list[str]) -> None:
        """Stays in one Region for as long as it has functions."""
        if regions and self._region not in regions:
            self._select(regions[0])
            say(f"Watching {self._region}. For aws and oncebox, run this again:  source {self.exports}")
        unwatched = set(regions) - {self._region}
        for region in sorted(unwatched - self._unwatched):
            say(f"warning: the runner does not watch the functions in {region}; deploy to {self._region}, like the others")
        self._unwatched = unwatched

    def _follow(self, deployed: Deployed) -> None:
        routes = list(all_routes(self._aws, {short: each.name for short, each in deployed.functions.items()}))
        own = {short: each for short, each in deployed.functions.items() if each.uses_oncebox or each.may_be_reader}
        # A reader can have only its generated name, which would widen every line.
        self._story.named(deployed.short_names(), {short: "" for short, each in own.items() if each.uses_oncebox or short != each.name})
        self._decisions.denials.clear()

        files = {write_settings(self._local, short, each.settings, self._emulator.endpoint, self._region) for short, each in own.items()}
        for file in self._files - files:
            file.unlink(missing_ok=True)

        for short, each in sorted(own.items()):
            if each.code != self._code.get(each.name):
                say(f"{'Reloaded' if each.name in self._code else 'Found'} {short}.")
        say(*(f"  {route}" for route in routes if route not in self._routes))
        self._code, self._files, self._routes = {each.name: each.code for each in own.values()}, files, routes
