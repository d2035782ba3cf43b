"""Small corrections of MiniStack, which need no module of their own."""

import json
from typing import Any

from hypercorn.asyncio.tcp_server import TCPServer
from hypercorn.config import Config
from ministack.core import lambda_runtime
from ministack.services import cloudformation, eventbridge, lambda_svc, sqs
from ministack.services.cloudformation import engine, provisioners


def install() -> None:
    keep_connections_open()
    release_closed_connections()
    move_dead_letters()
    find_buses_by_arn()
    read_concurrency_as_number()
    split_in_conditions()
    keep_attributes_in_updates()
    log_crashes()
    pass_variables_to_functions()


def pass_variables_to_functions() -> None:
    """Gives functions what the runner has set for them. Without that, an SDK would look for real credentials."""
    lambda_runtime._HOST_PROCESS_ENV += ("HOME", "NO_PROXY", "FAULT_DIR", "LLVM_PROFILE_FILE")
    lambda_runtime._HOST_PROCESS_ENV += ("AWS_CONFIG_FILE", "AWS_SHARED_CREDENTIALS_FILE", "AWS_EC2_METADATA_DISABLED")


def limit_retry_delays(seconds: int) -> None:
    """Delivers a message again after this time, even if its consumer asks for a longer delay."""
    change = sqs._HANDLERS["ChangeMessageVisibilityBatch"]

    def limited(request: dict[str, Any], queue: str) -> Any:
        for entry in request.get("Entries", []):
            entry["VisibilityTimeout"] = min(int(entry.get("VisibilityTimeout", seconds)), seconds)
        return change(request, queue)

    sqs._HANDLERS["ChangeMessageVisibilityBatch"] = limited


def move_dead_letters() -> None:
    """Adds `StartMessageMoveTask`, which the runbook needs and MiniStack lacks. The task ends before its response."""
    def queue(arn: str | None) -> dict[str, Any]:
        if not (found := sqs._queue_by_arn(arn or "")):
            raise sqs._Err("ResourceNotFoundException", "The source or the destination does not exist.")
        return dict(found)

    def move(request: dict[str, Any], _queue: str) -> dict[str, str]:
        letters = queue(request.get("SourceArn"))["messages"]
        for letter in list(letters):
            destination = queue(request.get("DestinationArn") or letter.get("sys", {}).get("DeadLetterQueueSourceArn"))
            message = {"MessageBody": letter["body"], "MessageAttributes": letter.get("message_attributes")}
            message["MessageGroupId"] = letter.get("group_id")
            if destination["is_fifo"]:
                message["MessageDeduplicationId"] = letter["id"]
            sqs._act_send_message(message, sqs._queue_url(destination["name"]))
            letters.remove(letter)
        return {"TaskHandle": "finished"}

    sqs._HANDLERS["StartMessageMoveTask"] = move


def find_buses_by_arn() -> None:
    """Lets `DescribeEventBus` take an ARN, as EventBridge does. The relay would otherwise take every bus for a missing one."""
    describe = eventbridge._describe_event_bus

    def by_name(request: dict[str, Any]) -> Any:
        return describe(request | {"Name": request.get("Name", "default").rpartition(":event-bus/")[2]})

    eventbridge._describe_event_bus = by_name


def read_concurrency_as_number() -> None:
    """Converts a mapping's `MaximumConcurrency`. From a parameter, MiniStack would store it as text, and stop polling the queue.

    It would also take the text `false` in `Enabled` for true.
    """
    def converted(properties: dict[str, Any]) -> dict[str, Any]:
        scaling = {name: int(value) for name, value in (properties.get("ScalingConfig") or {}).items()}
        switch = {"Enabled": provisioners._cfn_bool(properties["Enabled"])} if "Enabled" in properties else {}
        return properties | switch | ({"ScalingConfig": scaling} if scaling else {})

    handlers = provisioners._RESOURCE_HANDLERS["AWS::Lambda::EventSourceMapping"]
    create, update = handlers["create"], handlers["update"]
    handlers["create"] = lambda name, properties, stack: create(name, converted(properties), stack)
    handlers["update"] = lambda name, old, new, stack: update(name, old, converted(new), stack)


def split_in_conditions() -> None:
    """Resolves `Fn::Split`, mappings, the account and the Region in conditions. MiniStack resolves them only in resources and outputs."""
    evaluate = engine._evaluate_conditions

    def resolved(value: Any, parameters: dict[str, Any], mappings: dict[str, Any]) -> Any:
        match value:
            case {"Fn::Split": _} | {"Fn::FindInMap": _} | {"Ref": "AWS::AccountId" | "AWS::Region"}:
                return engine._resolve_refs(value, {}, parameters, {}, mappings, "", "")
            case dict():
                return {key: resolved(each, parameters, mappings) for key, each in value.items()}
            case list():
                return [resolved(each, parameters, mappings) for each in value]
        return value

    def evaluated(template: dict[str, Any], parameters: dict[str, Any]) -> Any:
        return evaluate({"Conditions": resolved(template.get("Conditions", {}), parameters, template.get("Mappings", {}))}, parameters)

    for module in ("changesets", "engine", "handlers", "stacks"):
        getattr(cloudformation, module)._evaluate_conditions = evaluated


def keep_attributes_in_updates() -> None:
    """In the update of a nested stack, MiniStack forgets the `Fn::GetAtt` attributes of resources that do not change."""
    update = provisioners._update_resource

    def keeping(kind: str, physical_id: str, old: Any, new: Any, stack: str, name: str | None = None, attributes: Any = None) -> Any:
        known = (cloudformation._stacks.get(stack) or {}).get("_resources", {}).get(name, {}).get("Attributes")
        return update(kind, physical_id, old, new, stack, name, attributes or known)

    provisioners._update_resource = keeping


def log_crashes() -> None:
    """Logs why a function could not start, crashed or timed out, as Lambda does. MiniStack tells only the caller."""
    execute = lambda_svc._execute_function_provided_warm

    def logged(*arguments: Any, **options: Any) -> Any:
        result = execute(*arguments, **options)
        if result.get("error") and str(result["body"].get("errorType")).startswith(("Runtime.", "Sandbox.")):
            line = json.dumps({"level": "ERROR", "message": result["body"].get("errorMessage")})
            result["log"] = f"{result.get('log', '')}\n{line}".strip()
        return result

    lambda_svc._execute_function_provided_warm = logged


def keep_connections_open() -> None:
    """MiniStack sets a timeout of 75 seconds, and a client that reuses a connection at that moment gets an error."""
    Config.keep_alive_timeout = property(lambda _: 3600, lambda _, _seconds: None)


def release_closed_connections() -> None:
    """Hypercorn holds a connection that the client has closed until its idle timeout. A running request still gets its answer."""
    read = TCPServer._read_data

    async def no_wait() -> None:
        pass

    async def read_and_release(server: Any) -> None:
        await read(server)
        server._idle_timeout = no_wait  # the end of a running request starts this task again
        await server.idle_task.stop()

    TCPServer._read_data = read_and_release
