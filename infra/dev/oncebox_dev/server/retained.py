"""Lists the resources that have outlived the rollback of a first deployment, as CloudFormation does. MiniStack forgets them."""

from ministack.services import cloudformation
from ministack.services.cloudformation import handlers


def install() -> None:
    original = handlers._ACTION_HANDLERS["ListStackResources"]

    def list_stack_resources(parameters: object) -> object:
        stack = handlers._resolve_stack(handlers._p(parameters, "StackName"))
        if not stack or stack["StackStatus"] != "ROLLBACK_COMPLETE":
            return original(parameters)
        events, own = cloudformation._stack_events[stack["StackId"]], stack["_resources"]
        stack["_resources"] = own | {each["LogicalResourceId"]: each for each in events if each["ResourceStatus"] == "DELETE_SKIPPED"}
        try:
            return original(parameters)
        finally:
            stack["_resources"] = own

    handlers._ACTION_HANDLERS["ListStackResources"] = list_stack_resources
