output "shared" {
  description = "For the variable `shared` of consumers, producers and timers."
  value = merge(var.tables, {
    topic_arn          = local.topic_arn
    fifo               = var.fifo
    alarm_topic_arn    = var.alarm_topic_arn
    has_mistakes_alarm = true
    senders            = var.senders
    keep_days          = var.keep_days
    log_retention_days = var.log_retention_days
  })
}

output "table" {
  description = "For the variable `outbox` of whatever writes events. It is available only when all `subscriptions` exist, and the relay has its filter."
  value       = { name = aws_dynamodb_table.outbox.name, arn = aws_dynamodb_table.outbox.arn, routes = local.routes, format = 10 }

  depends_on = [var.subscriptions, aws_lambda_event_source_mapping.relay]
}

output "publisher_roles" {
  description = "For the variable `senders` of a consumer whose queue is in `routes`."
  # The roles wait for the consumers, so these are patterns of their names.
  value = [for function in ["relay", "sweeper"] : format(
    "arn:%s:iam::%s:role/%s-*",
    data.aws_partition.current.partition, data.aws_caller_identity.current.account_id, substr("${local.name}-outbox-${function}", 0, 37),
  )]
}

output "operator_policy_json" {
  description = "Lets the CLI replay and erase events."
  value = jsonencode({
    Version = "2012-10-17"
    Statement = concat(local.key_statements, local.sending, [
      { Effect = "Allow", Action = "dynamodb:DeleteItem", Resource = aws_dynamodb_table.outbox.arn },
      { Effect = "Allow", Action = "sqs:PurgeQueue", Resource = aws_sqs_queue.relay_dlq.arn },
    ])
  })
}
