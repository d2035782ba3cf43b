"""What happens to a consumer's queue in the checks, and what its operator does about that."""

import json
import re
import shlex

from oncebox_dev.clients import depth

from system.helpers.services import next_second, wait_until

SET_BY_SQS = ("Approximate", "CreatedTimestamp", "LastModifiedTimestamp", "QueueArn")
POSTPONED_SECONDS = 3600  # longer than a check takes


def attributes(aws, queue):
    return aws["sqs"].get_queue_attributes(QueueUrl=queue, AttributeNames=["All"])["Attributes"]


def postpone(aws, queue):
    """Hides the only message of a paused queue, as a long retry delay does. Returns a function that ends the delay."""
    messages = []

    def receive():
        messages.extend(aws["sqs"].receive_message(QueueUrl=queue, VisibilityTimeout=POSTPONED_SECONDS).get("Messages", []))
        return messages

    wait_until(receive, "the message is visible")
    return lambda: aws["sqs"].change_message_visibility(QueueUrl=queue, ReceiptHandle=messages[0]["ReceiptHandle"], VisibilityTimeout=0)


def make_dead_letter(aws, queue):
    """Uses up the receives of the only message of a paused queue, as a function that crashes does."""
    sqs, policy = aws["sqs"], attributes(aws, queue)["RedrivePolicy"]
    assert depth(aws, queue) == 1
    sqs.set_queue_attributes(QueueUrl=queue, Attributes={"RedrivePolicy": json.dumps(json.loads(policy) | {"maxReceiveCount": 1})})
    wait_until(lambda: not sqs.receive_message(QueueUrl=queue, VisibilityTimeout=0).get("Messages"), "the message is a dead letter")
    sqs.set_queue_attributes(QueueUrl=queue, Attributes={"RedrivePolicy": policy})


def move_dead_letters(service):
    """Starts the task that `status` prints, with the operator's role."""
    _, status = service.ask("status")
    [(source, destination)] = set(re.findall(r"move-task --source-arn (\S+) --destination-arn ([\w:.-]+)", json.dumps(status)))
    service.operator_client("sqs").start_message_move_task(SourceArn=source, DestinationArn=destination)
    wait_until(lambda: not any(depth(service.aws, url) for url in service.names.dlqs.values()), "the dead letters have moved")
    service.settle()


def delete(aws, queue):
    """Deletes a queue with its messages, and returns what `create_again` needs."""
    settings = {name: value for name, value in attributes(aws, queue).items() if not name.startswith(SET_BY_SQS)}
    aws["sqs"].delete_queue(QueueUrl=queue)
    return {"QueueName": queue.rpartition("/")[2], "Attributes": settings}


def create_again(aws, deleted):
    next_second()
    aws["sqs"].create_queue(**deleted)
    next_second()


def repair_recreated(service, orders, *question):
    """Runs a question's replays under "Next", and then the one beside its condition. Only that one may apply these orders."""
    figures = service.repair(question)
    before = service.effects()
    figures.update(unwanted=sum(order in before for order in orders))

    commands = conditional_commands(service, question)
    lines = [line.strip() for line in service.oncebox(*question).stdout.splitlines()]
    figures.update(not_found=int(len(commands) != 1 or commands[0] not in lines))
    figures.update(service.run_replays(shlex.split(command)[1:] for command in commands))
    service.settle()

    applied = service.effects()
    figures.update(
        doubtful_repaired=sum(order not in before and applied.count(order) == 1 for order in orders),
        unwanted=len(set(applied) - set(before) - set(orders)),
        still_printed=len(conditional_commands(service, question)),
    )
    return figures


def conditional_commands(service, question):
    """Returns the commands that stand beside a condition. The CLI of an earlier release has none."""
    _, answer = service.ask(*question)
    return [each["command"] for each in answer.get("conditional", []) if each["condition"]]
