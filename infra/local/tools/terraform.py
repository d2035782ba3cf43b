"""Finds or installs OpenTofu or Terraform, and runs it against the emulator. As a script, it checks the format and runs tflint."""

import json
import os
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Any

from bootstrap import LOCAL, ROOT
from oncebox_dev.emulator import variables
from tools import conda

Json = dict[str, Any]
FOLDER = ROOT / "infra" / "terraform"
# The package of conda-forge for each folder of .local/.
PINS = {"tofu": "opentofu=1.11.5", "tflint": "tflint=0.62.1", "aws-provider": "terraform-provider-aws=6.46.0"}
SERVICES = ("apigatewayv2", "cloudwatch", "dynamodb", "events", "iam", "kms", "lambda", "logs", "s3", "secretsmanager", "sns", "sqs", "sts")


def program(name: str, *alternatives: str) -> Path:
    """Returns a program of the PATH, or else installs it under .local/."""
    if found := next(filter(None, map(shutil.which, (name, *alternatives))), None):
        return Path(found)
    if folder := conda.install(name, PINS[name]):
        return folder / "bin" / name
    raise RuntimeError(f"{' or '.join((name, *alternatives))} is not on the PATH; install it, or micromamba, which then gets {PINS[name]}")


class Configuration:
    """A root module in a folder, whose provider reaches only the emulator."""

    def __init__(self, folder: Path, endpoint: str) -> None:
        self.folder, self._program = folder, program("tofu", "terraform")
        provider = {"skip_metadata_api_check": True, "endpoints": dict.fromkeys(SERVICES, endpoint)}
        (folder / "emulator.tf.json").write_text(json.dumps({"provider": {"aws": provider}}))
        own = {name: value for name, value in os.environ.items() if not name.startswith("AWS_")}
        self._environment = own | variables(endpoint) | {"CHECKPOINT_DISABLE": "1", "TF_INPUT": "0"}
        if installed := conda.install("aws-provider", PINS["aws-provider"]):
            # With this, no command asks a registry, or hashes the provider's 1.3 GB.
            [plugin] = installed.glob("plugins/*/hashicorp/aws/*/*")
            (folder / "tofurc").write_text(f'provider_installation {{ dev_overrides {{ "hashicorp/aws" = {json.dumps(str(plugin))} }} }}')
            self._environment["TF_CLI_CONFIG_FILE"] = str(folder / "tofurc")
            self.run("get")
        else:
            (LOCAL / "providers").mkdir(parents=True, exist_ok=True)
            self._environment.setdefault("TF_PLUGIN_CACHE_DIR", str(LOCAL / "providers"))
            self.run("init")

    def run(self, command: str, *arguments: str) -> str:
        """Returns the output of a command that must succeed."""
        done = self._call(command, *arguments, "-no-color")
        if done.returncode:
            raise RuntimeError(f"{self._program.name} {command} failed in {self.folder}:\n{done.stdout[-4000:]}{done.stderr}")
        return done.stdout

    def plan(self, *arguments: str) -> list[Json]:
        """Returns the messages of a plan, which can fail."""
        return self._messages("plan", *arguments)

    def apply(self, *arguments: str) -> list[Json]:
        """Returns the messages of an apply that must succeed."""
        messages = self._messages("apply", "-auto-approve", *arguments)
        if failures := errors(messages):
            raise RuntimeError("\n".join([f"{self._program.name} apply failed in {self.folder}", *map(describe, failures)]))
        return messages

    def resources(self) -> Json:
        """Returns each deployed resource by its address, with its `type`, `attributes` and `dependencies`."""
        found = {}
        for each in json.loads((self.folder / "terraform.tfstate").read_text())["resources"]:
            address = ".".join(filter(None, (each.get("module"), each["type"], each["name"])))
            for instance in each["instances"] if each["mode"] == "managed" else ():
                key = f"[{json.dumps(instance['index_key'])}]" if "index_key" in instance else ""
                found[address + key] = instance | {"type": each["type"]}
        return found

    def _messages(self, command: str, *arguments: str) -> list[Json]:
        done = self._call(command, "-json", *arguments)
        messages = [json.loads(line) for line in done.stdout.splitlines() if line.startswith("{")]
        if done.returncode and not errors(messages):
            raise RuntimeError(f"{self._program.name} {command} ended with status {done.returncode}:\n{done.stderr}")
        return messages

    def _call(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        return subprocess.run([self._program, *arguments], cwd=self.folder, env=self._environment, capture_output=True, text=True)


def errors(messages: list[Json]) -> list[Json]:
    return [each["diagnostic"] for each in messages if each["type"] == "diagnostic" and each["@level"] == "error"]


def describe(error: Json) -> str:
    place = error.get("range", {})
    return f"{place.get('filename')}:{place.get('start', {}).get('line')}: {error['summary']}: {error['detail']}"


def changes(messages: list[Json]) -> dict[str, str]:
    """Returns what a plan does with each resource that it changes."""
    planned = [each["change"] for each in messages if each["type"] == "planned_change"]
    return {each["resource"]["addr"]: each["action"] for each in planned if each["action"] != "read"}


def lint() -> int:
    format_status = subprocess.call([program("tofu", "terraform"), "fmt", "-check", "-diff", "-recursive"], cwd=FOLDER)
    tflint = [str(program("tflint")), "--recursive", f"--config={FOLDER / '.tflint.hcl'}", "--call-module-type=none"]
    return subprocess.call(tflint, cwd=FOLDER) or format_status


if __name__ == "__main__":
    try:
        sys.exit(lint())
    except RuntimeError as failure:
        sys.exit(str(failure))
