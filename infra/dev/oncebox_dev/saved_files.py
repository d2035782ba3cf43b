"""Waits until the user saves a file."""

import os
import queue
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any, Self

from watchdog.events import FileSystemEventHandler
from watchdog.observers import Observer

from .terminal import say

QUIET_SECONDS = 0.1  # an editor writes a file in several steps
SOURCES = (".rs", ".toml", ".lock", ".yaml")
CHANGES = ("created", "modified", "moved", "deleted")  # a compiler only opens and closes files


class SavedFiles(FileSystemEventHandler):
    def __init__(self) -> None:
        self._observer = Observer()
        self._saves: queue.SimpleQueue[None] = queue.SimpleQueue()
        self._watches: dict[tuple[Path, bool], tuple[int, Any]] = {}  # the inode of each folder, and its watch
        self._packages: set[Path] = set()
        self._files: set[Path] = set()
        self._refused: set[Path] = set()

    def __enter__(self) -> Self:
        self._observer.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._observer.stop()

    def watch(self, packages: Iterable[Path], files: Iterable[Path]) -> None:
        """Adds the sources of Rust packages, and single files. Call it again after a save, which can have created folders."""
        self._packages = self._packages | {each.resolve() for each in packages}
        self._files = self._files | {each.resolve() for each in files}
        for folder in self._packages:
            self._add_tree(folder)
        for file in self._files:
            self._add(file.parent, recursive=False)

    def has_saved(self, seconds: float) -> bool:
        """Waits this long for a save. One that happened since the last call counts too."""
        is_saved = False
        with suppress(queue.Empty):
            while True:
                self._saves.get(timeout=QUIET_SECONDS if is_saved else seconds)
                is_saved = True
        return is_saved

    def on_any_event(self, event: Any) -> None:
        paths = [Path(each) for each in (event.src_path, event.dest_path) if each]
        if event.is_directory:
            is_change = event.event_type in ("created", "moved") and not _is_generated(paths[-1])
        else:
            is_change = event.event_type in CHANGES and any(map(self._is_input, paths))
        if is_change:
            self._saves.put(None)

    def _is_input(self, file: Path) -> bool:
        # Any file in src can be part of a binary, through include_str!.
        is_source = file.suffix in SOURCES or any(file.is_relative_to(each / "src") for each in self._packages)
        return file in self._files or (is_source and not file.name.startswith(".") and not file.name.endswith("~"))

    def _add_tree(self, folder: Path) -> None:
        """Leaves out the thousands of generated folders, because each would count against the system's limit of watches."""
        with self._if_possible(folder):
            children = [each for each in folder.iterdir() if each.is_dir() and not each.is_symlink()]
            has_generated = any(map(_is_generated, children))
            self._add(folder, recursive=not has_generated)
            for child in children if has_generated else ():
                if not _is_generated(child):
                    self._add_tree(child)

    def _add(self, folder: Path, recursive: bool) -> None:
        with self._if_possible(folder):
            inode, (known, watch) = folder.stat().st_ino, self._watches.get((folder, recursive), (None, None))
            # git can replace a whole folder, which ends its watch.
            if inode == known and any(each.watch == watch and each.is_alive() for each in self._observer.emitters):
                return
            if watch:
                self._observer.unschedule(self._watches.pop((folder, recursive))[1])
            self._watches[folder, recursive] = inode, self._observer.schedule(self, str(folder), recursive=recursive)

    @contextmanager
    def _if_possible(self, folder: Path) -> Iterator[None]:
        """The project also runs if a folder belongs to another user, or if the system's limit of watches is reached."""
        try:
            yield
        except (FileNotFoundError, NotADirectoryError):
            pass
        except OSError as error:
            if folder not in self._refused:
                self._refused.add(folder)
                say(f"Files saved in {os.path.relpath(folder)} are not reloaded: {error.strerror}.")


def _is_generated(folder: Path) -> bool:
    is_hidden = folder.name.startswith(".") and folder.name != ".cargo"
    return is_hidden or folder.name in ("target", "node_modules", "cdk.out") or os.path.exists(folder / "CACHEDIR.TAG")
