"""Installs LocalStack under .local/, and runs it without Docker.

CloudFormation, SNS, SQS, streams, schedules and Lambda's pollers are LocalStack's own. Two parts are stand-ins: MiniStack stores the
tables, and the plugins in infra/localstack run functions as processes.
"""

import os
import shutil
import signal
import socket
import subprocess
import sys
import time
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Self

import bootstrap
from bootstrap import LOCAL, ROOT
from oncebox_dev.emulator import ACCESS_KEY_ID, NO_REAL_CREDENTIALS, SECRET_ACCESS_KEY, STOP_SECONDS, end_with_parent, http

FOLDER = ROOT / "infra" / "localstack"
PLUGINS = FOLDER / "plugins"
PYTHON, CONDA_PYTHON = "3.13", "python=3.13"
KINESIS = LOCAL / "kinesis-local"
KINESIS_PLACE = "var/lib/localstack/lib/kinesis-local/0.5.2"  # where LocalStack looks, before it would download it
START_SECONDS = 300  # the first start compiles its modules
SETTINGS = {
    # Other services download their servers.
    "SERVICES": "apigateway,cloudformation,cloudwatch,dynamodb,dynamodbstreams,events,iam,kinesis,kms,lambda,logs,s3,secretsmanager,sns,"
    "sqs,ssm,sts",
    "LS_LOG": "warning",
    "LAMBDA_RUNTIME_EXECUTOR": "process",
    "LAMBDA_RUNTIME_ENVIRONMENT_TIMEOUT": "120",
    "SQS_ENDPOINT_STRATEGY": "off",  # the others put a name of LocalStack's domain into the URLs of queues
    # No telemetry, no downloads and no name server. Its two APIs get addresses that are no URLs.
    "DISABLE_EVENTS": "1",
    "SKIP_SSL_CERT_DOWNLOAD": "1",
    "DNS_ADDRESS": "0",
    "API_ENDPOINT": "none",
    "ANALYTICS_API": "none",
    # It must not look for Docker, even on a machine that has it.
    "OVERRIDE_IN_DOCKER": "0",
    "LEGACY_DOCKER_CLIENT": "1",
    "DOCKER_CMD": "false",
    "DOCKER_BRIDGE_IP": "127.0.0.1",
}


def install() -> Path:
    """Returns LocalStack's Python."""
    if not shutil.which("npm"):
        raise RuntimeError("LocalStack needs Node and npm for its streams; install them")
    with bootstrap.locked(LOCAL / "localstack-tools.lock"):
        python = bootstrap.ensure("localstack", _base_python())
        pins, stamp = (FOLDER / "package-lock.json").read_text(), KINESIS / "pins"
        if not stamp.exists() or stamp.read_text() != pins:
            KINESIS.mkdir(exist_ok=True)
            for file in FOLDER.glob("package*.json"):
                shutil.copy(file, KINESIS)
            subprocess.run(["npm", "ci", "--ignore-scripts", "--no-audit", "--no-fund"], cwd=KINESIS, stdout=sys.stderr, check=True)
            stamp.write_text(pins)
    return python


def _base_python() -> Path:
    """Finds the version of Python that LocalStack needs, also among those of pyenv, or else installs it."""
    own = LOCAL / f"python{PYTHON}"
    for program in (own / "bin" / "python", f"python{PYTHON}"):
        with suppress(OSError, subprocess.CalledProcessError):
            ask = [str(program), "-c", "import ensurepip, os, sys; print(os.path.realpath(sys.executable))"]
            found = subprocess.check_output(ask, env=os.environ | {"PYENV_VERSION": PYTHON}, stderr=subprocess.DEVNULL, text=True)
            return Path(found.strip())
    if not shutil.which("micromamba"):
        raise RuntimeError(f"LocalStack needs python{PYTHON} with its module venv; put it on the PATH, or micromamba, which then gets it")
    create = ["micromamba", "create", "--yes", "--quiet", "--override-channels", "--channel", "conda-forge"]
    subprocess.run([*create, "--root-prefix", LOCAL / "mamba", "--prefix", own, CONDA_PYTHON], stdout=sys.stderr, check=True)
    return (own / "bin" / "python").resolve()


class LocalStack:
    """LocalStack at `endpoint`, and the server of its tables at `storage`, both on free ports of 127.0.0.1."""

    def __init__(self) -> None:
        python = install()
        with socket.socket() as first, socket.socket() as second:
            for probe in (first, second):
                probe.bind(("127.0.0.1", 0))
            port, storage_port = (str(probe.getsockname()[1]) for probe in (first, second))
        self.endpoint, self.storage = f"http://127.0.0.1:{port}", f"http://127.0.0.1:{storage_port}"
        folder = LOCAL / "run" / port
        shutil.rmtree(folder, ignore_errors=True)
        self.log, self._files = folder / "localstack.log", folder / "tmp"
        (self._files / KINESIS_PLACE).parent.mkdir(parents=True)
        (self._files / KINESIS_PLACE).symlink_to(KINESIS)
        (self._files / "faults").mkdir()
        self._processes: list[subprocess.Popen[bytes]] = []
        storage = {"BIND_HOST": "127.0.0.1", "GATEWAY_PORT": storage_port, "IOT_MTLS_ENABLED": "0", "LOG_LEVEL": "WARNING"}
        own = {
            "GATEWAY_LISTEN": f"127.0.0.1:{port}",
            "LOCALSTACK_HOST": f"127.0.0.1:{port}",
            "DYNAMODB_LOCAL_PORT": storage_port,
            "FILESYSTEM_ROOT": str(self._files),
            "FAULT_DIR": str(self._files / "faults"),
            "PYTHONPATH": str(PLUGINS),
            "PYTHONUNBUFFERED": "1",
            "NODE_OPTIONS": f'--require "{PLUGINS / "loopback.js"}"',
        }
        with ExitStack() as unless_ready:
            unless_ready.callback(self.stop)
            self._start(Path(sys.executable), "ministack", storage | {"AWS_ENDPOINT_URL": self.storage})
            self._start(python, "localstack.runtime.main", SETTINGS | own)
            for url in (self.storage, self.endpoint):
                self._wait_for(f"{url}/_localstack/health")
            unless_ready.pop_all()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()

    def _start(self, python: Path, module: str, settings: dict[str, str]) -> None:
        """The process gets no profile, proxy or token of the caller's."""
        keys = {"AWS_ACCESS_KEY_ID": ACCESS_KEY_ID, "AWS_SECRET_ACCESS_KEY": SECRET_ACCESS_KEY}
        places = {"PATH": os.environ["PATH"], "HOME": str(self._files), "TMPDIR": str(self._files)}
        with self.log.open("ab") as log:
            process = subprocess.Popen(
                [python, "-m", module],
                cwd=self._files,
                env=NO_REAL_CREDENTIALS | keys | places | settings,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
                preexec_fn=end_with_parent,
            )
        self._processes.append(process)

    def _wait_for(self, url: str) -> None:
        deadline = time.monotonic() + START_SECONDS
        while all(each.poll() is None for each in self._processes) and time.monotonic() < deadline:
            with suppress(OSError), http.open(url, timeout=10):
                return
            time.sleep(0.2)
        raise RuntimeError(f"LocalStack did not start:\n{self.log.read_text(errors='replace')[-2000:]}")

    def stop(self) -> None:
        """Kills both servers with their process groups, which have the functions and Node. They have nothing to save."""
        for process in self._processes:
            with suppress(ProcessLookupError, PermissionError):  # the whole group has ended
                os.killpg(process.pid, signal.SIGKILL)
            process.wait(STOP_SECONDS)
        self._processes.clear()
        shutil.rmtree(self._files, ignore_errors=True)
