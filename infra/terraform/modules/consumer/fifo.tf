# What a consumer of a FIFO topic has besides its standard queue. That one keeps the messages from before the switch, and those of senders
# that keep no order, so the function reads both.

resource "aws_sqs_queue" "fifo" {
  count = local.is_fifo ? 1 : 0

  name                       = "${local.queue_name}.fifo"
  fifo_queue                 = true
  deduplication_scope        = "messageGroup"
  fifo_throughput_limit      = "perMessageGroupId"
  visibility_timeout_seconds = var.visibility_timeout_seconds
  delay_seconds              = var.delay_seconds
  message_retention_seconds  = local.retention_days * 86400
  max_message_size           = local.max_message_size
  redrive_policy             = jsonencode({ deadLetterTargetArn = aws_sqs_queue.fifo_dlq[0].arn, maxReceiveCount = local.max_receive_count })
  redrive_allow_policy       = local.redrive_allow_policy
  kms_master_key_id          = local.queue_key
  sqs_managed_sse_enabled    = local.queue_key == null ? true : null
  policy                     = local.queue_policies.fifo
  tags                       = local.tags
}

resource "aws_sqs_queue" "fifo_dlq" {
  count = local.is_fifo ? 1 : 0

  name                      = "${local.queue_name}-dlq.fifo"
  fifo_queue                = true
  deduplication_scope       = "messageGroup"
  fifo_throughput_limit     = "perMessageGroupId"
  message_retention_seconds = local.retention_days * 86400
  max_message_size          = local.max_message_size
  kms_master_key_id         = local.queue_key
  sqs_managed_sse_enabled   = local.queue_key == null ? true : null
  policy                    = local.queue_policies.fifo
  tags                      = local.tags

  lifecycle {
    precondition {
      condition     = length(local.queue_name) <= 71
      error_message = "The name ${local.queue_name} is too long for the FIFO queues of ${var.name}. Set queue_name to at most 71 characters."
    }
  }
}

resource "aws_sns_topic_subscription" "fifo" {
  count = local.is_fifo ? 1 : 0

  topic_arn            = var.shared.topic_arn
  protocol             = "sqs"
  endpoint             = aws_sqs_queue.fifo[0].arn
  raw_message_delivery = true
  filter_policy        = local.filter_policy
  filter_policy_scope  = local.filter_policy_scope
  redrive_policy       = jsonencode({ deadLetterTargetArn = aws_sqs_queue.fifo_dlq[0].arn })
}

resource "aws_lambda_event_source_mapping" "fifo" {
  count = local.is_fifo ? 1 : 0

  function_name    = local.target_arn
  event_source_arn = aws_sqs_queue.fifo[0].arn
  # The consumer sorts events that were swapped only within a batch.
  batch_size              = 10
  function_response_types = ["ReportBatchItemFailures"]
  tags                    = local.tags

  scaling_config {
    maximum_concurrency = var.maximum_concurrency
  }

  lifecycle {
    ignore_changes = [enabled]
  }

  # That mapping checks the function's settings.
  depends_on = [aws_lambda_event_source_mapping.this]
}
