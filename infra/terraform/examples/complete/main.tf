# The example system of infra/template.yaml: order-api, the outbox with timers, and the five consumers of consumers.tf.

locals {
  functions = ["outbox-relay", "outbox-sweeper", "order-api", "billing", "inventory", "payment", "notification", "order-projection"]
  package   = { for name in local.functions : name => "${var.packages}/${name}/bootstrap.zip" }
  settings  = { for name in concat(local.functions, ["outbox-timers"]) : name => lookup(var.environment, name, {}) }
  table     = aws_dynamodb_table.business
}

module "tables" {
  source = "../../modules/tables"

  name                = var.name
  deletion_protection = var.deletion_protection
}

module "outbox" {
  source = "../../modules/outbox"

  tables          = module.tables.tables
  relay           = { filename = local.package["outbox-relay"], environment = local.settings["outbox-relay"] }
  sweeper         = { filename = local.package["outbox-sweeper"], environment = local.settings["outbox-sweeper"] }
  architecture    = var.architecture
  alarm_topic_arn = aws_sns_topic.alarms.arn
  senders         = var.operator_role_arn[*]
  keep_days       = var.keep_days

  subscriptions = [
    module.billing.subscription,
    module.inventory.subscription,
    module.payment.subscription,
    module.notification.subscription,
    module.order_projection.subscription,
  ]
}

module "timers" {
  source = "../../modules/timers"

  shared       = module.outbox.shared
  outbox       = module.outbox.table
  sweeper      = { filename = local.package["outbox-sweeper"], environment = local.settings["outbox-timers"] }
  architecture = var.architecture
}

resource "aws_sns_topic" "alarms" {
  name = "${var.name}-alarms"
  # With the first display name, `oncebox doctor` only warns if the topic has no subscription.
  display_name = var.alarm_email == "none" ? "no-subscriber-needed" : "alarms"
}

resource "aws_sns_topic_subscription" "alarms" {
  count = var.alarm_email == "none" ? 0 : 1

  topic_arn = aws_sns_topic.alarms.arn
  protocol  = "email"
  endpoint  = var.alarm_email
}

resource "aws_dynamodb_table" "business" {
  for_each = { orders = "order_id", order-status = "order_id", accounts = "account_id", charges = "order_id", stock = "sku" }

  name                        = "${var.name}-${each.key}"
  billing_mode                = "PAY_PER_REQUEST"
  hash_key                    = each.value
  deletion_protection_enabled = var.deletion_protection

  attribute {
    name = each.value
    type = "S"
  }

  point_in_time_recovery {
    enabled = true
  }
}

# `aws secretsmanager put-secret-value` sets the bearer token of each provider.
resource "aws_secretsmanager_secret" "token" {
  for_each = toset(["payment", "mail"])

  name_prefix = "${var.name}-${each.key}-token-"
}

# ---------------------------------------------------------------- operator

data "aws_iam_policy_document" "operator" {
  source_policy_documents = [
    module.tables.operator_policy_json,
    module.outbox.operator_policy_json,
    module.timers.operator_policy_json,
    module.billing.operator_policy_json,
    module.inventory.operator_policy_json,
    module.payment.operator_policy_json,
    module.notification.operator_policy_json,
    module.order_projection.operator_policy_json,
  ]
}

resource "aws_iam_role_policy" "operator" {
  count = var.operator_role_arn == null ? 0 : 1

  name_prefix = "${var.name}-"
  role        = basename(var.operator_role_arn)
  policy      = data.aws_iam_policy_document.operator.minified_json
}
