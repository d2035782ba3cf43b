"""Starts and stops the emulator of AWS, which runs the functions."""

import ctypes
import os
import platform
import shutil
import signal
import socket
import subprocess
import sys
import time
import urllib.error
import urllib.request
from contextlib import suppress
from pathlib import Path
from typing import Self

ACCOUNT, REGION = "000000000000", "us-east-1"
ACCESS_KEY_ID = SECRET_ACCESS_KEY = "test"  # of the account's root, whose requests are not checked
OPERATOR = "operator"  # the name of the operator's role, and its access key id
ARCHITECTURE = "arm64" if platform.machine() in ("arm64", "aarch64") else "x86_64"
# With these, an SDK reads no profile, and does not ask the instance metadata service for credentials.
NO_REAL_CREDENTIALS = {"AWS_CONFIG_FILE": os.devnull, "AWS_SHARED_CREDENTIALS_FILE": os.devnull, "AWS_EC2_METADATA_DISABLED": "true"}
START_SECONDS, STOP_SECONDS = 30, 15
# Without the caller's proxy, because everything is on this machine.
http = urllib.request.build_opener(urllib.request.ProxyHandler({}))


def variables(endpoint: str, access_key_id: str = ACCESS_KEY_ID, region: str = REGION) -> dict[str, str]:
    """Returns the environment variables with which an SDK or a tool uses the emulator and nothing else."""
    return NO_REAL_CREDENTIALS | {
        "AWS_ENDPOINT_URL": endpoint,
        "AWS_REGION": region,
        "AWS_DEFAULT_REGION": region,
        "AWS_ACCESS_KEY_ID": access_key_id,
        "AWS_SECRET_ACCESS_KEY": SECRET_ACCESS_KEY,
        "NO_PROXY": "127.0.0.1,localhost",
    }


class Emulator:
    """MiniStack on a free port of 127.0.0.1, with its files below `local`. Its queues can shorten retry delays to some seconds.

    With `is_development`, it behaves as `server/development.py` describes, and writes a journal.
    `is_watched` adds `server/deployments.py`. While the file `old_filters` exists, a changed filter of a subscription has no effect.
    """

    def __init__(self, local: Path, longest_retry_delay: int | None = None, is_development: bool = False, is_watched: bool = False) -> None:
        with socket.socket() as probe:
            probe.bind(("127.0.0.1", 0))
            port = probe.getsockname()[1]
        self.endpoint = f"http://127.0.0.1:{port}"
        folder = local.resolve() / "run" / str(port)
        shutil.rmtree(folder, ignore_errors=True)  # of an earlier emulator on this port
        self.log = folder / "emulator.log"
        faults = folder / "faults"  # where fault points count how often they were hit
        faults.mkdir(parents=True)
        (folder / "tmp").mkdir()
        self.folder = folder / "tmp"  # for what is of no use after the emulator has stopped
        self.journal = self.folder / "journal"
        self.journal.touch()
        self.deployments = self.folder / "deployments"
        self.deployments.touch()
        self.old_filters = self.folder / "old-filters"
        self.permission_log = folder / "permissions.log"
        self.permission_log.touch()
        # The functions inherit a part of this environment, so nothing else of the caller's is in it.
        inherited = {
            name: os.environ[name] for name in ("PATH", "HOME", "LANG", "LLVM_PROFILE_FILE") if name in os.environ
        }
        environment = inherited | NO_REAL_CREDENTIALS | {
            "AUTH": "true",
            "PERMISSION_LOG": str(self.permission_log),
            "LONGEST_RETRY_DELAY": str(longest_retry_delay or ""),
            "JOURNAL": str(self.journal) if is_development else "",
            "DEPLOYMENTS": str(self.deployments) if is_watched else "",
            "OLD_FILTERS": str(self.old_filters),
            "BIND_HOST": "127.0.0.1",
            "GATEWAY_PORT": str(port),
            "MINISTACK_HOST": "127.0.0.1",
            "MINISTACK_REGION": REGION,
            "AWS_ENDPOINT_URL": self.endpoint,
            "NO_PROXY": "127.0.0.1,localhost",
            "FAULT_DIR": str(faults),
            "TMPDIR": str(folder / "tmp"),
            "S3_DATA_DIR": str(folder / "tmp" / "s3"),
            "IOT_MTLS_ENABLED": "0",
            "LAMBDA_EXECUTOR": "local",
            "LOG_LEVEL": "WARNING",
        }
        with self.log.open("wb") as log:
            self._process = subprocess.Popen(
                [sys.executable, "-m", "oncebox_dev.server"],
                cwd=Path(__file__).parent.parent,  # where Python finds this package, even if it is not installed
                env=environment,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
                preexec_fn=end_with_parent,
            )
        try:
            self._wait_until_ready()
        except BaseException:
            self.stop()
            raise

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()

    def _wait_until_ready(self) -> None:
        deadline = time.monotonic() + START_SECONDS
        while self._process.poll() is None and time.monotonic() < deadline:
            try:
                with http.open(f"{self.endpoint}/_ministack/health", timeout=2):
                    return
            except (urllib.error.URLError, OSError):
                time.sleep(0.05)
        raise RuntimeError(
            f"the emulator did not start within {START_SECONDS} s:\n{self.log.read_text(errors='replace')[-2000:]}"
        )

    def check(self) -> None:
        if self._process.poll() is not None:
            raise RuntimeError(f"the emulator has stopped; its log is {self.log}")

    def stop(self) -> None:
        """Ends the emulator and the functions. They are one process group."""
        self._process.terminate()
        with suppress(subprocess.TimeoutExpired):
            self._process.wait(STOP_SECONDS)
        with suppress(ProcessLookupError, PermissionError):  # the whole group has ended
            os.killpg(self._process.pid, signal.SIGKILL)
        self._process.wait(STOP_SECONDS)
        shutil.rmtree(self.log.parent / "tmp", ignore_errors=True)  # the unpacked functions are large


def end_with_parent() -> None:
    """On Linux, a child process also ends if this process is killed."""
    with suppress(OSError, AttributeError):
        ctypes.CDLL(None).prctl(1, signal.SIGTERM)  # PR_SET_PDEATHSIG
