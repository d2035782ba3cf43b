# A table of events that are due later, and the function that moves them to the outbox when they are.

locals {
  name = "${var.shared.name}-outbox-timers"
  tags = merge(var.shared.tags, var.tags)
}

resource "aws_dynamodb_table" "timers" {
  name                        = "${var.shared.name}-timers"
  billing_mode                = "PAY_PER_REQUEST"
  hash_key                    = "pk"
  range_key                   = "sk"
  deletion_protection_enabled = var.shared.deletion_protection
  tags                        = local.tags

  dynamic "attribute" {
    for_each = { pk = "S", sk = "S", due_shard = "N", due_at = "N" }

    content {
      name = attribute.key
      type = attribute.value
    }
  }

  global_secondary_index {
    name            = "due"
    projection_type = "KEYS_ONLY"

    key_schema {
      attribute_name = "due_shard"
      key_type       = "HASH"
    }

    key_schema {
      attribute_name = "due_at"
      key_type       = "RANGE"
    }
  }

  # Only fired timers and the marks of their claims have this attribute.
  ttl {
    attribute_name = "expires_at"
    enabled        = true
  }

  server_side_encryption {
    enabled     = var.shared.kms_key_arn != null
    kms_key_arn = var.shared.kms_key_arn
  }

  point_in_time_recovery {
    enabled = true
  }
}

module "function" {
  source = "../../internal/function"

  name    = local.name
  package = var.sweeper
  # A run waits for the timers of its minute, and fires many at once.
  timeout                   = 120
  memory_size               = 512
  architecture              = var.architecture
  role_permissions_boundary = var.role_permissions_boundary
  log_retention_days        = var.shared.log_retention_days
  tags                      = local.tags

  environment = {
    SWEEP             = "timers"
    METRICS_NAMESPACE = var.shared.name
    OUTBOX_TABLE      = var.outbox.name
    OUTBOX_FORMAT     = var.outbox.format
    TIMERS_TABLE      = aws_dynamodb_table.timers.name
    ROUTES            = var.outbox.routes
  }

  statements = concat([
    { Effect = "Allow", Action = "dynamodb:Query", Resource = "${aws_dynamodb_table.timers.arn}/index/due" },
    { Effect = "Allow", Action = ["dynamodb:GetItem", "dynamodb:UpdateItem", "dynamodb:DeleteItem"], Resource = aws_dynamodb_table.timers.arn },
    { Effect = "Allow", Action = "dynamodb:PutItem", Resource = var.outbox.arn },
  ], [for key in var.shared.kms_key_arn[*] : { Effect = "Allow", Action = "kms:Decrypt", Resource = key }])
}

module "schedule" {
  source = "../../internal/schedule"

  function = { name = module.function.name, arn = module.function.arn }
  tags     = local.tags
}

module "alarms" {
  source = "../../internal/alarms"

  prefix    = local.name
  topic_arn = var.shared.alarm_topic_arn
  tags      = local.tags

  alarms = {
    # Every run states how late it is, so a missing value means that there was no run.
    late = {
      description = "A timer is more than 5 minutes late, or the function that fires timers does not run. Run: oncebox timers list"
      namespace   = var.shared.name, metric = "TimerLateSeconds", dimensions = { relay = module.function.name }
      statistic   = "Maximum", threshold = 300, missing_data = "breaching"
    }
  }
}
