# Makes a function a consumer, with its queues, subscription, permissions, log group and alarms.
#
# Queues and subscription must not depend on `function`, `outbox` or `timers`. A function that emits events waits for all subscriptions,
# its own included, so that would be a cycle.

locals {
  queue_name = coalesce(var.queue_name, "${var.shared.name}-${replace(var.name, "/[^A-Za-z0-9_-]/", "-")}")
  target_arn = join(":", compact([var.function.arn, var.alias]))
  queue_key  = var.kms_key_arn != null ? var.kms_key_arn : var.shared.kms_key_arn
  tags       = merge(var.shared.tags, var.tags)

  is_fifo = var.subscribe && var.shared.fifo
  # The standard queue stays subscribed, because the relay publishes to its topic until a switch to FIFO is complete.
  standard_topic_arn = trimsuffix(var.shared.topic_arn, ".fifo")

  filter_policy = length(var.event_types) > 0 ? jsonencode({ event_type = var.event_types }) : var.filter_policy
  # Without a scope, the provider keeps the previous one, which can be MessageBody. It refuses a scope without a policy.
  filter_policy_scope = length(var.event_types) > 0 ? "MessageAttributes" : var.filter_policy == null ? null : var.filter_policy_scope

  # These are the limits of SQS. The consumer gives up earlier, after 48 hours.
  retention_days    = 14
  max_receive_count = 1000
  # The provider's default is a quarter of this.
  max_message_size = 1048576

  environment = merge(
    {
      CONSUMER_NAME     = var.name
      METRICS_NAMESPACE = var.shared.name
      INBOX_TABLE       = var.shared.inbox.name
      QUARANTINE_TABLE  = var.shared.quarantine.name
      MAX_RECEIVE_COUNT = tostring(local.max_receive_count)
    },
    var.makes_calls ? { PENDING_CALLS_TABLE = var.shared.pending_calls.name } : {},
    length(var.emits) > 0 ? { EVENT_SOURCE = var.name } : {},
    module.writer.environment,
  )
}

module "writer" {
  source = "../../internal/writer"

  emits  = var.emits
  outbox = var.outbox
  timers = var.timers
}

# SQS refuses to delete a protected queue only during the apply, when its subscription is already gone. This fails the plan.
resource "terraform_data" "queue_name" {
  count = var.shared.deletion_protection ? 1 : 0
  input = local.queue_name

  lifecycle {
    ignore_changes = [input]

    postcondition {
      condition     = self.input == local.queue_name
      error_message = "Renaming the queue ${self.input} to ${local.queue_name} would delete its messages. Keep the name, or apply deletion_protection = false first."
    }
  }
}

# With `queue_name`, a new name keeps the queue. This is a second resource, because released states have only the queue's name in the first.
resource "terraform_data" "consumer_name" {
  count = var.shared.deletion_protection ? 1 : 0
  input = var.name

  lifecycle {
    ignore_changes = [input]

    postcondition {
      condition     = self.input == var.name
      error_message = "Renaming the consumer ${self.input} to ${var.name} would apply redelivered and replayed events again, because the keys of its inbox rows begin with its name. Keep the name. If the consumer has never applied an event, apply deletion_protection = false first."
    }
  }
}

resource "aws_sqs_queue" "this" {
  name                       = local.queue_name
  visibility_timeout_seconds = var.visibility_timeout_seconds
  delay_seconds              = var.delay_seconds
  message_retention_seconds  = local.retention_days * 86400
  max_message_size           = local.max_message_size
  redrive_policy             = jsonencode({ deadLetterTargetArn = aws_sqs_queue.dlq.arn, maxReceiveCount = local.max_receive_count })
  redrive_allow_policy       = local.redrive_allow_policy
  kms_master_key_id          = local.queue_key
  sqs_managed_sse_enabled    = local.queue_key == null ? true : null
  policy                     = local.queue_policies.this
  tags                       = local.tags
}

resource "aws_sqs_queue" "dlq" {
  name                      = "${local.queue_name}-dlq"
  message_retention_seconds = local.retention_days * 86400
  max_message_size          = local.max_message_size
  kms_master_key_id         = local.queue_key
  sqs_managed_sse_enabled   = local.queue_key == null ? true : null
  policy                    = local.queue_policies.dlq
  tags                      = local.tags

  lifecycle {
    precondition {
      condition     = can(regex("^[A-Za-z0-9_-]{1,76}$", local.queue_name))
      error_message = "The queue of ${var.name} cannot be called ${local.queue_name}. Set queue_name to at most 76 letters, digits, - and _."
    }
  }
}

resource "aws_sns_topic_subscription" "this" {
  # With `fifo_only`, the queue's policy still admits this topic, as in consumer.yaml. `oncebox doctor` then expects no subscription.
  count = var.subscribe && !(local.is_fifo && var.fifo_only) ? 1 : 0

  topic_arn            = local.standard_topic_arn
  protocol             = "sqs"
  endpoint             = aws_sqs_queue.this.arn
  raw_message_delivery = true
  filter_policy        = local.filter_policy
  filter_policy_scope  = local.filter_policy_scope
  # Without this, SNS drops messages that it cannot deliver.
  redrive_policy = jsonencode({ deadLetterTargetArn = aws_sqs_queue.dlq.arn })
}

resource "aws_lambda_event_source_mapping" "this" {
  function_name                      = local.target_arn
  event_source_arn                   = aws_sqs_queue.this.arn
  batch_size                         = var.batch_size
  maximum_batching_window_in_seconds = var.batching_window_seconds
  # Without this, Lambda deletes the messages that the consumer reports as failed, and they are lost.
  function_response_types = ["ReportBatchItemFailures"]
  tags                    = local.tags

  # Without this, a full queue can use up the concurrency of all functions in the account.
  scaling_config {
    maximum_concurrency = var.maximum_concurrency
  }

  lifecycle {
    # `oncebox pause` and `oncebox resume` own this attribute.
    ignore_changes = [enabled]

    precondition {
      condition = length(local.problems) == 0
      # One secret among the function's settings would hide the message, which quotes none of them.
      error_message = nonsensitive(sensitive(join("\n", [for problem in local.problems : "The consumer ${var.name} of ${var.shared.name} ${problem}."])))
    }
  }

  depends_on = [aws_iam_role_policy.this]
}

resource "aws_cloudwatch_log_group" "this" {
  count = var.create_log_group ? 1 : 0

  name              = "/aws/lambda/${var.function.function_name}"
  retention_in_days = var.shared.log_retention_days
  tags              = local.tags
}
