"""Lets commands in another terminal find the running project, and send it a message or open its web UI."""

import fcntl
import os
import shlex
import shutil
import subprocess
import sys
import uuid
import webbrowser
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from .clients import Clients
from .emulator import REGION
from .files import decode
from .stack import Names
from .terminal import say

ENDPOINT, WATCHED, WATCHED_REGION = "endpoint", "watched", "region"


@contextmanager
def advertised(local: Path, endpoint: str, is_watched: bool = False) -> Iterator[None]:
    """The file is locked while the emulator runs, because another program can get its port afterwards."""
    (local / ENDPOINT).unlink(missing_ok=True)
    with (local / ENDPOINT).open("w") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        print(endpoint, *[WATCHED] * is_watched, file=file, flush=True)
        yield


def endpoint(local: Path) -> str:
    return _advertisement(local).partition(" ")[0]


def is_watched(local: Path) -> bool:
    """Whether another tool deploys to the running emulator."""
    return _advertisement(local).endswith(WATCHED)


def region(local: Path) -> str:
    """Another tool can deploy to any Region."""
    return (local / WATCHED_REGION).read_text() if is_watched(local) else REGION


def _advertisement(local: Path) -> str:
    if (local / ENDPOINT).exists():
        with (local / ENDPOINT).open() as file:
            try:
                fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
            except BlockingIOError:
                return file.read().strip()
    raise RuntimeError("the project is not running in this folder; go to its folder, or start `make dev` or `oncebox-dev --watch` here")


def write_exports(file: Path, settings: dict[str, str]) -> str:
    """Writes a file for the shell's `source`, and returns its quoted path."""
    exports = "".join(f"export {name}={shlex.quote(value)}\n" for name, value in settings.items())
    tools = shlex.quote(str(file.parent.resolve() / "bin"))  # where `make ui` installs the CLI
    file.write_text(f'unset AWS_PROFILE AWS_SESSION_TOKEN ONCEBOX_STACK\n{exports}export PATH="$PATH":{tools}\n')
    return shlex.quote(os.path.relpath(file))


def send(aws: Clients, names: Names, consumer: str, file: str) -> None:
    """Sends a file, or the standard input for `-`, as one message."""
    if consumer not in names.queues:
        raise RuntimeError(f"there is no queue of {consumer!r}; the template has {', '.join(sorted(names.queues))}")
    try:
        body = decode(sys.stdin.buffer.read() if file == "-" else Path(file).read_bytes(), file)
    except OSError as error:
        raise RuntimeError(f"the message {file!r} cannot be read: {error}") from error
    queue = names.queues[consumer]
    fifo = {"MessageGroupId": "oncebox-dev", "MessageDeduplicationId": str(uuid.uuid4())} if queue.endswith(".fifo") else {}
    aws["sqs"].send_message(QueueUrl=queue, MessageBody=body, **fifo)


def open_ui(local: Path, selection: list[str], settings: dict[str, str]) -> None:
    """Runs `oncebox ui` with these arguments and variables until Ctrl-C."""
    cli = shutil.which("oncebox", path=f"{os.environ.get('PATH', '')}{os.pathsep}{local / 'bin'}")
    if not cli:
        raise RuntimeError("the CLI `oncebox` is not installed; docs/how-to/install.md in the repository of oncebox has the command")
    command = [cli, "ui", "--allow-writes", *selection]
    with subprocess.Popen(command, env=settings | {"XDG_STATE_HOME": str(local.resolve() / "state")}, stdout=subprocess.PIPE) as ui:
        try:
            address = ui.stdout.readline().decode().strip() if ui.stdout else ""
            if address:
                say(f"The web UI runs until Ctrl-C: {address}")
                # Without a desktop, a text browser would take over the terminal.
                if sys.platform == "darwin" or os.environ.get("DISPLAY") or os.environ.get("WAYLAND_DISPLAY"):
                    webbrowser.open(address)
            if ui.wait():
                raise RuntimeError("the web UI has failed")
        finally:
            ui.terminate()
