"""Lets a change set change only the outputs of a stack, as CDK's does when another stack begins to refer to that stack.

MiniStack compares only resources, and refuses such a change set as empty.
"""

from ministack.services import cloudformation
from ministack.services.cloudformation import handlers


def install() -> None:
    original = handlers._ACTION_HANDLERS["CreateChangeSet"]

    def create_change_set(parameters: object) -> object:
        earlier = set(cloudformation._change_sets.keys())
        response = original(parameters)
        for key, created in cloudformation._change_sets.items():
            if key in earlier or "didn't contain changes" not in created["StatusReason"]:
                continue
            deployed = cloudformation._stacks[created["StackName"]].get("_template", {})
            if created["_template"].get("Outputs") != deployed.get("Outputs"):
                created.update(Status="CREATE_COMPLETE", ExecutionStatus="AVAILABLE", StatusReason="")
        return response

    handlers._ACTION_HANDLERS["CreateChangeSet"] = create_change_set
