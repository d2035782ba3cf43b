"""The Terraform configuration after each step of docs/how-to/existing-system.md, from the samples of that page and of the README."""

import os
import re
from dataclasses import dataclass
from pathlib import Path

from bootstrap import ROOT
from oncebox_dev.emulator import ARCHITECTURE
from tools.terraform import FOLDER

HERE = Path(__file__).parent
# Each is a mistake that the README names, as a pattern in its sample and what replaces it.
MISTAKES = {
    "delete-policy": (r"(?ms)^removed \{.*?^\}", ""),
    "module-environment": (r"environment, local\.settings", "environment, { APP_TABLE = local.settings.APP_TABLE }"),
    "no-sender": (r"(?m)^  senders .*", ""),
    "no-queue-name": (r"(?m)^  queue_name .*", ""),
    "move-dead-letters": (r"\Z", "moved {\n  from = aws_sqs_queue.failed\n  to   = module.credits.aws_sqs_queue.dlq\n}\n"),
}


def samples(page: str) -> list[str]:
    return re.findall(r"(?ms)^```hcl\n(.*?)^```", (ROOT / "docs" / "how-to" / page).read_text())


def blocks(text: str) -> list[str]:
    return re.findall(r"(?ms)^\w[^\n]*\{(?:\}|\n.*?^\})$", text)


def address(block: str) -> str | None:
    """Returns the address of the resource that a block declares."""
    found = re.match(r'resource "(\w+)" "(\w+)"', block)
    return found and f"{found[1]}.{found[2]}"


@dataclass(frozen=True)
class Source:
    """The blocks of a root module. A later block of a resource has only what changes, as the page's samples do."""

    blocks: tuple[str, ...] = ()

    def add(self, *texts: str) -> "Source":
        return Source((*self.blocks, *blocks("\n".join(texts))))

    def remove(self, *addresses: str) -> "Source":
        return Source(tuple(block for block in self.blocks if address(block) not in addresses))

    def replace(self, old: str, new: str) -> "Source":
        return Source(tuple(block.replace(old, new) for block in self.blocks))

    def write(self, folder: Path) -> None:
        """Writes each later block of a resource to an override file, which Terraform merges into the first block."""
        for file in folder.glob("*.tf"):
            file.unlink()
        declared = set()
        for number, block in enumerate(self.blocks):
            name = f"{number:02}_override.tf" if address(block) in declared else f"{number:02}.tf"
            declared.add(address(block) or "")
            local = re.sub(r"git::URL//infra/terraform(.*)\?ref=REV", rf"{os.path.relpath(FOLDER, folder)}\1", block)
            (folder / name).write_text(local.replace("arm64", ARCHITECTURE) + "\n")


PREPARE, RETRIES = samples("existing-system.md")
[MODULE] = samples("../../infra/terraform/README.md")
_, _, TABLES, OUTBOX, ALARM_TOPIC, _ = blocks(samples("terraform.md")[0])

EXISTING = Source().add((HERE / "existing.tftpl").read_text())
PREPARED = EXISTING.add(TABLES, (HERE / "prepare.tftpl").read_text(), PREPARE)
RETRYING = PREPARED.add(RETRIES)


def in_module(mistake: str) -> Source:
    sample = MODULE
    if mistake in MISTAKES:
        sample, count = re.subn(*MISTAKES[mistake], sample)
        if count != 1:
            raise RuntimeError(f"the README's sample has changed, so correct the pattern of {mistake}")
    moved = re.findall(r"moved \{\s+from = (\S+)", sample)
    own = RETRYING.remove("aws_sqs_queue_policy.payments", *moved).replace("aws_sqs_queue.payments.arn", "module.credits.queue_arn")
    return own.add(OUTBOX.replace("module.billing", "module.credits"), ALARM_TOPIC, sample)


def out_of_module() -> Source:
    moves = [block for block in blocks(MODULE) if block.startswith("moved")]
    back = [re.sub(r"from = (\S+)(\s+to +=) (\S+)", r"from = \3\2 \1", block) for block in moves]
    [removed] = [block for block in blocks(MODULE) if block.startswith("removed")]
    kept = removed.replace("aws_sqs_queue_policy.payments", "module.credits.aws_sqs_queue.dlq")
    return RETRYING.add(OUTBOX.replace("module.billing.subscription", ""), ALARM_TOPIC, *back, kept)
