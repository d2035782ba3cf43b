"""Builds functions, and packs them as Lambda expects."""

import hashlib
import json
import os
import subprocess
import tempfile
import zipfile
from dataclasses import dataclass
from pathlib import Path


def cargo_build(project: Path, *arguments: str) -> Path:
    """Returns the folder with the debug builds. `cargo lambda build` would compile the AWS SDK a second time."""
    subprocess.run(["cargo", "build", *arguments], cwd=project, check=True)
    metadata = subprocess.check_output(["cargo", "metadata", "--no-deps", "--format-version", "1"], cwd=project)
    return Path(json.loads(metadata)["target_directory"], "debug")


@dataclass(frozen=True)
class Binaries:
    folder: Path  # the output of `cargo build` or of `cargo lambda build`
    cache: Path

    def zip(self, name: str) -> Path:
        """Returns a zip with the binary as `bootstrap`, which is made once per build."""
        found = [path for path in (self.folder / name, *self.folder.glob(f"{name}/bootstrap*")) if path.is_file()]
        if not found:
            raise RuntimeError(f"{self.folder / name} is missing; build it, or correct the function's Binary in the template")
        # cargo-lambda leaves the binary of one build beside the zip of another.
        binary = max(found, key=lambda path: path.stat().st_mtime_ns)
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
