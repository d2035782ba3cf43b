"""Installs pinned programs of conda-forge under .local/."""

import shutil
import subprocess
import sys
from pathlib import Path

from bootstrap import LOCAL, locked


def install(name: str, *packages: str) -> Path | None:
    """Returns the folder with these packages, or `None` if they are missing and there is no micromamba."""
    folder, pins = LOCAL / name, " ".join(packages)
    stamp = folder / "pin"
    with locked(LOCAL / "micromamba.lock"):
        if not stamp.exists() or stamp.read_text() != pins:
            if not shutil.which("micromamba"):
                return None
            print(f"installing {pins} into .local/{name}", file=sys.stderr, flush=True)
            shutil.rmtree(folder, ignore_errors=True)
            create = ["micromamba", "create", "--yes", "--quiet", "--override-channels", "--channel", "conda-forge"]
            subprocess.run([*create, "--root-prefix", LOCAL / "mamba", "--prefix", folder, *packages], stdout=sys.stderr, check=True)
            stamp.write_text(pins)
    return folder
