# An outbox table, and the relay and the sweeper that publish its events to a topic or along `routes`.

data "aws_caller_identity" "current" {}
data "aws_partition" "current" {}
data "aws_region" "current" {}

locals {
  name       = var.tables.name
  tags       = merge(var.tables.tags, var.tags)
  keeps_rows = var.keep_days > 0

  topic_name = var.fifo ? one(aws_sns_topic.fifo[*].name) : aws_sns_topic.events.name
  # The topic's own attribute is unknown in the first plan, which could then check none of a function's settings.
  topic_arn = join(":", [
    "arn", data.aws_partition.current.partition, "sns", data.aws_region.current.region, data.aws_caller_identity.current.account_id,
    local.topic_name,
  ])

  environment = {
    METRICS_NAMESPACE = local.name
    OUTBOX_TABLE      = aws_dynamodb_table.outbox.name
    OUTBOX_KEEP_DAYS  = var.keep_days
    QUARANTINE_TABLE  = var.tables.quarantine.name
    ROUTES            = local.routes
  }
  key_statements = [for key in var.tables.kms_key_arn[*] : { Effect = "Allow", Action = ["kms:Decrypt", "kms:GenerateDataKey"], Resource = key }]
  publishing = { for function in ["relay", "sweeper"] : function => concat(local.key_statements, local.sending, [
    {
      Effect   = "Allow"
      Action   = ["dynamodb:GetItem", "dynamodb:BatchWriteItem", "dynamodb:UpdateItem", "dynamodb:DeleteItem"]
      Resource = aws_dynamodb_table.outbox.arn
    },
    {
      Effect    = "Allow"
      Action    = ["dynamodb:PutItem", "dynamodb:UpdateItem"]
      Resource  = var.tables.quarantine.arn
      Condition = { "ForAllValues:StringLike" = { "dynamodb:LeadingKeys" = ["${local.name}-outbox-${function}#*"] } }
    },
  ]) }
}

resource "aws_dynamodb_table" "outbox" {
  name                        = "${local.name}-outbox"
  billing_mode                = "PAY_PER_REQUEST"
  hash_key                    = "pk"
  range_key                   = "sk"
  stream_enabled              = true
  stream_view_type            = "NEW_IMAGE"
  deletion_protection_enabled = var.tables.deletion_protection
  tags                        = local.tags

  dynamic "attribute" {
    for_each = local.keeps_rows ? ["pk", "sk", "pending"] : ["pk", "sk"]

    content {
      name = attribute.value
      type = "S"
    }
  }

  # Where published rows are kept, this index has the unpublished ones. Only published rows expire.
  dynamic "global_secondary_index" {
    for_each = local.keeps_rows ? ["pending"] : []

    content {
      name            = global_secondary_index.value
      projection_type = "ALL"

      key_schema {
        attribute_name = "pending"
        key_type       = "HASH"
      }

      key_schema {
        attribute_name = "sk"
        key_type       = "RANGE"
      }
    }
  }

  dynamic "ttl" {
    for_each = local.keeps_rows ? ["expires_at"] : []

    content {
      attribute_name = ttl.value
      enabled        = true
    }
  }

  server_side_encryption {
    enabled     = var.tables.kms_key_arn != null
    kms_key_arn = var.tables.kms_key_arn
  }

  point_in_time_recovery {
    enabled = true
  }
}

resource "aws_sns_topic" "events" {
  name              = "${local.name}-events"
  kms_master_key_id = coalesce(var.tables.kms_key_arn, "alias/aws/sns")
  tags              = local.tags
}

locals {
  # A forged event would be applied like any other, so this also stops roles whose own policies allow publishing.
  deny_others = {
    Sid       = "OnlySendersPublish"
    Effect    = "Deny"
    Principal = "*"
    Action    = "sns:Publish"
    Condition = { StringNotLike = { "aws:PrincipalArn" = concat([module.relay.role_arn, module.sweeper.role_arn], var.senders) } }
  }
  allow_subscribers = [for statement in [{
    Sid       = "OtherAccountsSubscribe"
    Effect    = "Allow"
    Principal = { AWS = [for id in var.subscriber_accounts : "arn:${data.aws_partition.current.partition}:iam::${id}:root"] }
    Action    = ["sns:Subscribe", "sns:GetTopicAttributes", "sns:ListSubscriptionsByTopic"]
  }] : statement if length(var.subscriber_accounts) > 0]

  # SNS refuses a policy with several statements unless each has its own Sid.
  topic_statements = concat([local.deny_others], local.allow_subscribers)
}

resource "aws_sns_topic_policy" "events" {
  arn    = aws_sns_topic.events.arn
  policy = jsonencode({ Version = "2012-10-17", Statement = [for each in local.topic_statements : merge(each, { Resource = aws_sns_topic.events.arn })] })
}

# The standard topic stays, and gets the events until every consumer has subscribed to this one.
resource "aws_sns_topic" "fifo" {
  count = var.fifo ? 1 : 0

  name                  = "${aws_sns_topic.events.name}.fifo"
  fifo_topic            = true
  fifo_throughput_scope = "MessageGroup"
  kms_master_key_id     = coalesce(var.tables.kms_key_arn, "alias/aws/sns")
  tags                  = local.tags
}

resource "aws_sns_topic_policy" "fifo" {
  count = var.fifo ? 1 : 0

  arn    = aws_sns_topic.fifo[0].arn
  policy = jsonencode({ Version = "2012-10-17", Statement = [for each in local.topic_statements : merge(each, { Resource = aws_sns_topic.fifo[0].arn })] })
}

# ---------------------------------------------------------------- the relay publishes new rows

module "relay" {
  source = "../../internal/function"

  name                      = "${local.name}-outbox-relay"
  package                   = var.relay
  environment               = local.environment
  architecture              = var.architecture
  role_permissions_boundary = var.role_permissions_boundary
  log_retention_days        = var.log_retention_days
  tags                      = local.tags

  statements = concat(local.publishing.relay, [
    {
      Effect   = "Allow"
      Action   = ["dynamodb:DescribeStream", "dynamodb:GetRecords", "dynamodb:GetShardIterator"]
      Resource = aws_dynamodb_table.outbox.stream_arn
    },
    { Effect = "Allow", Action = "dynamodb:ListStreams", Resource = "${aws_dynamodb_table.outbox.arn}/stream/*" },
    { Effect = "Allow", Action = "sqs:SendMessage", Resource = aws_sqs_queue.relay_dlq.arn },
  ])

  # A switch to FIFO gives the running function a new topic.
  depends_on = [var.subscriptions]
}

resource "aws_lambda_event_source_mapping" "relay" {
  function_name    = module.relay.arn
  event_source_arn = aws_dynamodb_table.outbox.stream_arn
  # LATEST would skip rows that are written before the first poll.
  starting_position              = "TRIM_HORIZON"
  batch_size                     = 100
  function_response_types        = ["ReportBatchItemFailures"]
  bisect_batch_on_function_error = true
  # Both limits end before the stream's 24 hours, so that a failing record cannot block its shard. With FIFO it has to, because later
  # events would overtake it.
  maximum_retry_attempts        = local.keeps_order ? -1 : 50
  maximum_record_age_in_seconds = local.keeps_order ? -1 : 21600
  tags                          = local.tags

  # New rows, and the heads that have their order for FIFO destinations. Other changes need no invocation.
  filter_criteria {
    filter {
      pattern = jsonencode({ eventName = ["INSERT"] })
    }
    filter {
      pattern = "{\"eventName\":[\"INSERT\",\"MODIFY\"],\"dynamodb\":{\"Keys\":{\"sk\":{\"S\":[\"#head\"]}}}}"
    }
  }

  destination_config {
    on_failure {
      destination_arn = aws_sqs_queue.relay_dlq.arn
    }
  }

  lifecycle {
    ignore_changes = [enabled]
  }

  depends_on = [var.subscriptions]
}

# Positions of stream records that were given up. Their rows stay in the outbox until the sweeper publishes them.
resource "aws_sqs_queue" "relay_dlq" {
  name                      = "${local.name}-outbox-relay-dlq"
  message_retention_seconds = 1209600
  max_message_size          = 1048576
  kms_master_key_id         = var.tables.kms_key_arn
  sqs_managed_sse_enabled   = var.tables.kms_key_arn == null ? true : null
  tags                      = local.tags
}

# ---------------------------------------------------------------- the sweeper publishes the rows that the relay did not

module "sweeper" {
  source = "../../internal/function"

  name                      = "${local.name}-outbox-sweeper"
  package                   = var.sweeper
  environment               = local.environment
  architecture              = var.architecture
  role_permissions_boundary = var.role_permissions_boundary
  log_retention_days        = var.log_retention_days
  tags                      = local.tags

  statements = concat(local.publishing.sweeper, [
    { Effect = "Allow", Action = "dynamodb:Scan", Resource = [aws_dynamodb_table.outbox.arn, "${aws_dynamodb_table.outbox.arn}/index/pending"] },
  ])

  depends_on = [var.subscriptions]
}

module "schedule" {
  source = "../../internal/schedule"

  function = { name = module.sweeper.name, arn = module.sweeper.arn }
  tags     = local.tags

  depends_on = [var.subscriptions]
}
