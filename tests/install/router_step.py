"""Creates the project of `make check-install STEP=router`, and talks to it over HTTP.

The project is in a workspace with this checkout, as in `make test`, so that the AWS SDK is not compiled again.
"""

import json
import os
import re
import urllib.error
import urllib.request
from collections.abc import Iterator
from contextlib import contextmanager
from functools import cache
from typing import Any

from bootstrap import ROOT, TARGET
from oncebox_dev.emulator import http
from projects import home
from tests.starter_test import WORKSPACE, create_workspace, install_runner
from user import Shell, documented

FIRST_BUILD_SECONDS = 3600


@cache
def project() -> Shell:
    create_workspace()
    # Those of the other steps choose another target folder, and other settings for the compiler.
    own = {name: value for name, value in home().environment.items() if not re.match("CARGO_(?!HOME)|RUSTFLAGS|AWS_LC", name)}
    inherited = {name: value for name, value in os.environ.items() if re.match("CARGO_|RUSTFLAGS|AWS_LC", name)}
    folders = {"CARGO_BUILD_BUILD_DIR": TARGET, "CARGO_TARGET_DIR": WORKSPACE / "target", "BINARIES": WORKSPACE / "target" / "debug"}
    shell = Shell(WORKSPACE, own | inherited | {name: str(folder) for name, folder in folders.items()})
    shell.run(re.sub(r"(?m)^url=.*", "url=../oncebox", documented("getting-started.md", "cargo lambda new")))
    install_runner(WORKSPACE / "shop")
    return shell.cd("shop")


@contextmanager
def running() -> Iterator[tuple[str, str]]:
    """Builds the project and runs `make dev`. Yields the address of the emulator, and that of the router."""
    # Without `--workspace`, Cargo would choose the features for the project alone.
    project().run("cargo test --quiet --offline --workspace --test orders --no-run")
    with project().start("make dev") as dev:
        url = dev.wait_for(r"(?<=ANY )http\S+(?=/\s)", FIRST_BUILD_SECONDS)
        yield url.partition("/_aws")[0], url


def send(url: str, body: object = None, key: str = "") -> tuple[int, str | None, Any]:
    """Sends a GET, or a POST with a key. Returns the status, the header that marks a replay, and the body."""
    headers = {"content-type": "application/json", "idempotency-key": key} if key else {}
    try:
        response = http.open(urllib.request.Request(url, json.dumps(body).encode() if key else None, headers))
    except urllib.error.HTTPError as refusal:
        response = refusal
    with response:
        content = response.read()
        # A function URL gives this type to an empty response too.
        is_json = content and "json" in response.headers.get("content-type", "")
        return response.status, response.headers["idempotent-replayed"], json.loads(content) if is_json else content


def application() -> str:
    """Returns the existing application as one file."""
    folder = ROOT / "tests" / "support" / "examples" / "notes"
    return (folder / "main.rs").read_text().replace("mod app;", f"mod app {{\n{(folder / 'app.rs').read_text()}}}")
