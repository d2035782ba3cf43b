"""Installs pinned tools under .local/, and again when their pins change.

It needs only the standard library. `python3 infra/local/bootstrap.py emulator sam` installs what requirements/emulator.txt and
requirements/sam.txt list, and prints the path of each Python.
"""

from __future__ import annotations  # so that an old Python gets as far as the check of its version

import contextlib
import fcntl
import hashlib
import json
import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

HERE = Path(__file__).resolve().parent
ROOT = HERE.parent.parent
LOCAL = ROOT / ".local"
# The scripts of this folder use the package `oncebox_dev` without installing it.
sys.path.append(str(ROOT / "infra" / "dev"))

# Each file names all packages with their dependencies and hashes. pip must not add others, such as zig, 400 MB that cargo-lambda
# declares and that only a release build needs.
# After you have changed a version, get the new hashes with `uv pip compile --universal --no-deps --generate-hashes --no-annotate FILE`.
REQUIREMENTS = HERE / "requirements"
# The newest Python on which an environment with this package installs. The strictest limit comes first.
NEWEST_PYTHON = {"aws-sam-cli": (3, 14), "aws-sam-translator": (3, 15)}
# Templates and the models of the AWS SDK are large trees that stay in memory. By default, Python's garbage collector spends up to a
# fifth of the tools' time on searching them. A .pth file runs this line at every start of an environment's Python.
FEWER_COLLECTIONS = "import gc; gc.set_threshold(50_000, 20, 20)\n"


def _target() -> Path:
    """Asks Cargo where it builds, because a variable or a file of the user can change that. The bundle has no workspace to ask for."""
    if not (shutil.which("cargo") and (ROOT / "Cargo.lock").exists()):
        return ROOT / "target"
    done = subprocess.run(["cargo", "metadata", "--no-deps", "--format-version=1"], cwd=ROOT, stdout=subprocess.PIPE)
    return ROOT / "target" if done.returncode else Path(json.loads(done.stdout)["target_directory"])


TARGET = _target()


def python_of(name: str) -> Path:
    return LOCAL / name / "bin" / "python"


def ensure(name: str, python: Path | None = None) -> Path:
    """Installs an environment if its pins or its Python have changed, which is this one by default. Returns the environment's Python."""
    if sys.version_info < (3, 11):
        raise SystemExit(f"Python 3.11 or newer is needed, this is {sys.version.split()[0]}")
    requirements = REQUIREMENTS / f"{name}.txt"
    included = [REQUIREMENTS / each for each in re.findall(r"(?m)^-r (.+)", requirements.read_text())]
    if not python:
        _refuse_newer_python("".join(each.read_text() for each in [requirements, *included]))
    wanted = hashlib.sha256(b"".join(map(Path.read_bytes, [requirements, *included])) + str(python or sys.version).encode()).hexdigest()
    stamp = LOCAL / name / "pins.sha256"
    with locked(LOCAL / f"{name}.lock"):
        if not stamp.exists() or stamp.read_text() != wanted:
            print(f"installing {requirements.relative_to(ROOT)} into .local/{name}", file=sys.stderr, flush=True)
            _run([str(python or sys.executable), "-m", "venv", "--clear", str(LOCAL / name)])
            _run([str(python_of(name)), "-m", "pip", "install", "--quiet", "--disable-pip-version-check",
                  "--no-input", "--no-compile", "--require-hashes", "--no-deps", "-r", str(requirements)])
            for packages in (LOCAL / name).glob("lib/*/site-packages"):
                (packages / "fewer_collections.pth").write_text(FEWER_COLLECTIONS)
            # Written last, so that an interrupted installation starts again.
            stamp.write_text(wanted)
    return python_of(name)


def enter(name: str = "emulator") -> None:
    """Restarts this script with the Python of the environment, in the same process."""
    if Path(sys.prefix).resolve() == (LOCAL / name).resolve():
        return
    python = ensure(name)
    os.execv(python, [str(python), *sys.argv])


@contextlib.contextmanager
def locked(path: Path):
    # Tests start several processes at once: the first one installs, the others wait.
    path.parent.mkdir(parents=True, exist_ok=True)
    with path.open("w") as handle:
        fcntl.flock(handle, fcntl.LOCK_EX)
        yield


def _refuse_newer_python(pins: str) -> None:
    for package, (major, minor) in NEWEST_PYTHON.items():
        if f"{package}==" in pins and sys.version_info[:2] > (major, minor):
            raise SystemExit(f"the pinned {package} needs Python 3.11 to {major}.{minor}, and this is {sys.version.split()[0]}; "
                             "put such a python3 first on your PATH")


def _run(command: list[str]) -> None:
    done = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=900)
    if done.returncode != 0:
        raise SystemExit(f"this step failed with status {done.returncode}: {' '.join(command)}\n{done.stdout}")


if __name__ == "__main__":
    for each in sys.argv[1:] or ["emulator"]:
        print(ensure(each).relative_to(ROOT))
