"""Packs built functions as Lambda expects."""

import filecmp
import hashlib
import os
import shlex
import shutil
import subprocess
import tempfile
import zipfile
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path


@dataclass(frozen=True)
class Binaries:
    folder: Path  # the output of `cargo build` or of `cargo lambda build`
    cache: Path

    def find(self, name: str) -> Path:
        found = [path for path in (self.folder / name, *self.folder.glob(f"{name}/bootstrap*")) if path.is_file()]
        if not found:
            raise RuntimeError(f"{self.folder / name} is missing; build it, or correct the function's Binary in the template")
        # cargo-lambda leaves the binary of one build beside the zip of another.
        return max(found, key=lambda path: path.stat().st_mtime_ns)

    def zip(self, name: str) -> Path:
        """Returns a zip with the binary as `bootstrap`, which is made once per build."""
        binary = self.find(name)
        if binary.suffix == ".zip":
            return binary
        # Other folders can have binaries with the same names.
        cache = self.cache / hashlib.sha256(bytes(self.folder.resolve())).hexdigest()[:8]
        target = cache / f"{name}.{binary.stat().st_mtime_ns}.zip"
        if not target.exists():
            cache.mkdir(parents=True, exist_ok=True)
            for old in set(cache.glob(f"{name}.*.zip")) - {target}:
                old.unlink(missing_ok=True)
            with tempfile.TemporaryDirectory(dir=cache) as folder:
                # Without the symbols, which are most of a debug build.
                subprocess.run(["strip", "-o", f"{folder}/bootstrap", binary], check=True)
                with zipfile.ZipFile(f"{folder}/zip", "w", zipfile.ZIP_DEFLATED, compresslevel=1) as archive:
                    archive.write(f"{folder}/bootstrap", "bootstrap")
                os.replace(f"{folder}/zip", target)
        return target


class Prebuilt:
    """Takes the functions from a folder, instead of building them."""

    def __init__(self, folder: Path) -> None:
        self._binaries = Binaries(folder, folder)
        self.sources: set[Path] = set()

    def build(self, names: list[str], quiet: bool) -> Iterator[tuple[str, Path]]:
        return ((name, self._binaries.find(name)) for name in names)


@dataclass(frozen=True)
class Installed(Binaries):
    """Copies of the binaries, whose packages have only a script that starts them. Packing a whole debug build would take seconds."""

    _origins: dict[str, tuple[Path, int]] = field(default_factory=dict)  # the file that each was copied from, and its time

    def install(self, name: str, file: Path) -> bool:
        """Returns whether the binary is a new one."""
        origin = (file, Binaries(file.parent, self.cache).find(file.name).stat().st_mtime_ns)
        is_known, self._origins[name] = self._origins.get(name) == origin, origin
        copy = self.folder / (f"{name}.zip" if file.suffix == ".zip" else name)
        filecmp.clear_cache()
        if is_known or (copy.exists() and filecmp.cmp(file, copy, shallow=False)):
            return False
        self.folder.mkdir(parents=True, exist_ok=True)
        # Running functions keep the file that is replaced.
        os.replace(shutil.copy(file, self.folder / ".new"), copy)
        if file.suffix != ".zip":
            copy.chmod(0o755)
            with zipfile.ZipFile(self.zip(name), "w") as archive:
                archive.writestr(zipfile.ZipInfo("bootstrap"), f"#!/bin/sh\nexec {shlex.quote(str(copy))}\n")
        return True

    def zip(self, name: str) -> Path:
        return self.folder / f"{name}.zip"

    def origins(self) -> list[Path]:
        return [file for file, _ in self._origins.values()]


class Copied(Binaries):
    """Installs each binary in `cache` when its package is needed. Only an emulator on this machine can run such a package."""

    def zip(self, name: str) -> Path:
        installed = Installed(self.cache, self.cache)
        installed.install(name, self.find(name))
        return installed.zip(name)
