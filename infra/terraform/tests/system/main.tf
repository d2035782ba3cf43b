# The system that the tests deploy. template.yaml and app.js describe the same one: a producer with an outside trigger, and two consumers
# that emit to each other. Some events also go to a topic, a queue and an event bus of other systems.

variable "name" {
  description = "The name of the system."
  type        = string
  default     = "shop"
}

variable "billing" {
  description = "The name of the first consumer."
  type        = string
  default     = "billing"
}

variable "shipping" {
  description = "The name of the second consumer, whose queue has a fixed name."
  type        = string
  default     = "shipping"
}

variable "is_updated" {
  description = "Whether the producer has a new version, with an event type that billing needs."
  type        = bool
  default     = false
}

variable "deletion_protection" {
  description = "Whether tables and queues are protected."
  type        = bool
  default     = true
}

variable "fifo" {
  description = "Whether events keep their order."
  type        = bool
  default     = false
}

variable "kms_key_arn" {
  description = "The key of the system."
  type        = string
  default     = null
}

locals {
  code     = "${path.root}/code.zip"
  operator = "arn:aws:iam::000000000000:role/operator"
}

module "tables" {
  source              = "../../modules/tables"
  name                = var.name
  deletion_protection = var.deletion_protection
  kms_key_arn         = var.kms_key_arn
}

module "outbox" {
  source          = "../../modules/outbox"
  tables          = module.tables.tables
  subscriptions   = [module.billing.subscription, module.shipping.subscription]
  relay           = { filename = local.code }
  sweeper         = { filename = local.code }
  alarm_topic_arn = aws_sns_topic.alarms.arn
  senders         = [local.operator]
  keep_days       = 7
  fifo            = var.fifo

  subscriber_accounts = ["111122223333"]

  routes = {
    "*"                 = [{ own_topic = true }]
    Invoice             = [{ own_topic = true }, { queue = "arn:aws:sqs:us-east-1:000000000000:archive", fair = true }]
    Parcel              = [{ bus = "arn:aws:events:us-east-1:000000000000:event-bus/partners" }]
    "Parcel/ParcelLost" = [{ own_topic = true }, { topic = "arn:aws:sns:us-east-1:000000000000:claims", max_bytes = 65536 }]
  }
}

module "timers" {
  source  = "../../modules/timers"
  shared  = module.outbox.shared
  outbox  = module.outbox.table
  sweeper = { filename = local.code }
}

module "checkout" {
  source     = "../../modules/producer"
  name       = "checkout"
  function   = aws_lambda_function.checkout
  shared     = module.outbox.shared
  outbox     = module.outbox.table
  timers     = module.timers.table
  emits      = ["Order"]
  idempotent = true
}

module "billing" {
  source      = "../../modules/consumer"
  name        = var.billing
  function    = aws_lambda_function.billing
  shared      = module.outbox.shared
  outbox      = module.outbox.table
  timers      = module.timers.table
  emits       = ["Invoice"]
  event_types = concat(["OrderPlaced", "ParcelLost"], var.is_updated ? ["OrderCancelled"] : [])
  batch_size  = var.is_updated ? 5 : 10
  makes_calls = true

  visibility_timeout_seconds = 180
}

module "shipping" {
  source   = "../../modules/consumer"
  name     = var.shipping
  function = aws_lambda_function.shipping
  shared   = module.outbox.shared
  outbox   = module.outbox.table
  timers   = module.timers.table
  emits    = ["Parcel"]

  filter_policy  = jsonencode({ event_type = ["OrderPaid"], tenant = [{ prefix = "eu-" }] })
  sender_rules   = ["arn:aws:events:us-east-1:000000000000:rule/carriers/scans"]
  sender_buckets = ["arn:aws:s3:::labels"]
  sender_topics  = ["arn:aws:sns:us-east-1:000000000000:customs"]
  sender_queues  = ["arn:aws:sqs:us-east-1:000000000000:returns"]

  queue_name                 = "shop-shipping"
  delay_seconds              = 60
  batch_size                 = 50
  batching_window_seconds    = 2
  maximum_concurrency        = 5
  visibility_timeout_seconds = 32
}

resource "aws_sns_topic" "alarms" {
  name = "${var.name}-alarms"
}

resource "aws_iam_role" "user" {
  for_each = toset(["checkout", "billing", "shipping"])

  name = "role-of-${each.key}"
  assume_role_policy = jsonencode({
    Version   = "2012-10-17"
    Statement = [{ Effect = "Allow", Principal = { Service = "lambda.amazonaws.com" }, Action = "sts:AssumeRole" }]
  })
}

resource "aws_lambda_function" "checkout" {
  function_name = "user-checkout"
  role          = aws_iam_role.user["checkout"].arn
  runtime       = "provided.al2023"
  handler       = "bootstrap"
  filename      = local.code
  timeout       = 30

  environment {
    variables = merge(module.checkout.environment, var.is_updated ? { VERSION = "2" } : {})
  }
}

resource "aws_lambda_function" "billing" {
  function_name = "user-billing"
  role          = aws_iam_role.user["billing"].arn
  runtime       = "provided.al2023"
  handler       = "bootstrap"
  filename      = local.code
  timeout       = 30

  environment {
    variables = module.billing.environment
  }
}

resource "aws_lambda_function" "shipping" {
  function_name = "user-shipping"
  role          = aws_iam_role.user["shipping"].arn
  runtime       = "provided.al2023"
  handler       = "bootstrap"
  filename      = local.code
  timeout       = 5

  environment {
    variables = module.shipping.environment
  }
}

# The outside trigger, with no depends_on of its own.
resource "aws_lambda_function_url" "checkout" {
  function_name      = aws_lambda_function.checkout.function_name
  authorization_type = "AWS_IAM"
}

output "operator_policies" {
  description = "What the operator needs."
  value = [
    module.tables.operator_policy_json, module.outbox.operator_policy_json, module.timers.operator_policy_json,
    module.billing.operator_policy_json, module.shipping.operator_policy_json,
  ]
}
