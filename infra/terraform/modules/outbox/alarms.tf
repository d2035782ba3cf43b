locals {
  delivery_alarm = {
    description = "SNS could not deliver an event, which is lost unless a dead-letter queue has it. Run: oncebox doctor"
    namespace   = "AWS/SNS", metric = "NumberOfNotificationsFailed", statistic = "Sum"
  }
  attributes_alarm = {
    description = "SNS dropped an event because of an invalid message attribute. Update its publisher. Run: oncebox reconcile"
    namespace   = "AWS/SNS", metric = "NumberOfNotificationsFilteredOut-InvalidAttributes", statistic = "Sum"
  }
  route_alarms = merge([for index, arn in local.arns.topic : {
    "delivery-${index}"           = merge(local.delivery_alarm, { dimensions = { TopicName = regex("[^:]*$", arn) } })
    "invalid-attributes-${index}" = merge(local.attributes_alarm, { dimensions = { TopicName = regex("[^:]*$", arn) } })
  }]...)
}

module "alarms" {
  source = "../../internal/alarms"

  prefix    = "${local.name}-outbox"
  topic_arn = var.alarm_topic_arn
  tags      = local.tags

  alarms = merge(local.route_alarms, {
    # The metric has no dimension, so this covers every function whose METRICS_NAMESPACE is the name of the system.
    mistakes = {
      description = "A function reports a mistake in its code. Run: oncebox status"
      namespace   = local.name, metric = "Mistakes", dimensions = {}, statistic = "Sum"
    }
    relay-quarantine = {
      description = "A destination rejected an event, which needs a person. Run: oncebox quarantine list"
      namespace   = local.name, metric = "Quarantined", dimensions = { relay = module.relay.name }, statistic = "Sum"
    }
    sweeper-quarantine = {
      description = "A destination rejected an event, which needs a person. Run: oncebox quarantine list"
      namespace   = local.name, metric = "Quarantined", dimensions = { relay = module.sweeper.name }, statistic = "Sum"
    }
    relay-dlq = {
      description = "The relay gave up records of the stream, and the sweeper publishes their events. Run: oncebox status"
      namespace   = "AWS/SQS", metric = "ApproximateNumberOfMessagesVisible", dimensions = { QueueName = aws_sqs_queue.relay_dlq.name }
      statistic   = "Maximum"
    }
    # A key that SNS cannot use blocks a queue and its dead-letter queue, so no other alarm notices it.
    delivery = merge(local.delivery_alarm, { dimensions = { TopicName = local.topic_name } })
    # SNS does not count these events as failed, and sends them to no dead-letter queue.
    invalid-attributes = merge(local.attributes_alarm, { dimensions = { TopicName = local.topic_name } })
    relay-delay = {
      description = "The relay is more than a minute behind the stream. Run: oncebox status"
      namespace   = "AWS/Lambda", metric = "IteratorAge", dimensions = { FunctionName = module.relay.name }
      statistic   = "Maximum", threshold = 60000
    }
    sweeper-works-for-relay = {
      description = "For 15 minutes, the sweeper has published events that the relay should publish. Run: oncebox doctor"
      namespace   = local.name, metric = "Published", dimensions = { relay = module.sweeper.name }, statistic = "Sum", periods = 3
    }
    # Every sweep states an age, so a missing one means that there was no sweep.
    backlog = {
      description = "Events have not been published for 10 minutes, or the sweeper does not run. Run: oncebox status"
      namespace   = local.name, metric = "BacklogAge", dimensions = { relay = module.sweeper.name }
      statistic   = "Maximum", threshold = 600000, missing_data = "breaching"
    }
  })
}
