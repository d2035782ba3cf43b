"""Creates the operator's role on the emulator, and reads the decisions that `server/iam.py` records."""

import json
from contextlib import suppress
from pathlib import Path

from .clients import Clients
from .emulator import ACCOUNT, OPERATOR
from .stack import resources

OPERATOR_ROLE_ARN = f"arn:aws:iam::{ACCOUNT}:role/{OPERATOR}"


def create_operator(aws: Clients, stack: str) -> None:
    """Creates or updates the role of the access key `OPERATOR`, with `ReadOnlyAccess` and each `OperatorPolicy` of the stack."""
    create_operator_role(aws)
    own = [
        each["PhysicalResourceId"]
        for _, each in resources(aws, stack)
        if each["ResourceType"] == "AWS::IAM::ManagedPolicy" and "OperatorPolicy" in each["LogicalResourceId"]
    ]
    for policy in own:
        aws["iam"].attach_role_policy(RoleName=OPERATOR, PolicyArn=policy)


def create_operator_role(aws: Clients) -> None:
    """Creates the role of the access key `OPERATOR`, which can only read so far."""
    trust = {"Effect": "Allow", "Principal": {"AWS": f"arn:aws:iam::{ACCOUNT}:root"}, "Action": "sts:AssumeRole"}
    with suppress(aws["iam"].exceptions.EntityAlreadyExistsException):
        aws["iam"].create_role(RoleName=OPERATOR, AssumeRolePolicyDocument=json.dumps({"Version": "2012-10-17", "Statement": [trust]}))
    aws["iam"].attach_role_policy(RoleName=OPERATOR, PolicyArn="arn:aws:iam::aws:policy/ReadOnlyAccess")


class Decisions:
    """The permission checks of an emulator, up to the last call of `read`."""

    def __init__(self, log: Path) -> None:
        self._log, self._position = log, 0
        self.checks = 0
        self.denials: list[str] = []

    def read(self) -> list[str]:
        """Reads the new decisions, and returns the denials that differ from all earlier ones."""
        with self._log.open("rb") as log:
            log.seek(self._position)
            lines = [line for line in log if line.endswith(b"\n")]
        self._position += sum(map(len, lines))
        self.checks += len(lines)
        denials = [line.decode().strip() for line in lines if line.startswith(b"denied")]
        new = [each for each in dict.fromkeys(denials) if each not in self.denials]
        self.denials += denials
        return new
