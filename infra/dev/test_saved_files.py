"""Watching files never ends the project."""

import contextlib
import errno
import io
import tempfile
import unittest
from pathlib import Path
from unittest import mock

from oncebox_dev.saved_files import SavedFiles


class Limits(unittest.TestCase):
    def test_a_folder_that_cannot_be_watched_is_named_once_and_tried_again(self) -> None:
        folder, watcher = Path(self.enterContext(tempfile.TemporaryDirectory())), self.enterContext(SavedFiles())
        full = mock.patch("watchdog.observers.api.BaseObserver.schedule", side_effect=OSError(errno.ENOSPC, "inotify watch limit reached"))
        with full, contextlib.redirect_stdout(io.StringIO()) as printed:
            watcher.watch([folder], [])
            watcher.watch([folder], [])
        self.assertEqual(printed.getvalue().count("are not reloaded: inotify watch limit reached"), 1)
        watcher.watch([folder], [])
        (folder / "lib.rs").touch()
        self.assertTrue(watcher.has_saved(300))
