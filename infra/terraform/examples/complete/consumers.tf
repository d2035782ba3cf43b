# ---------------------------------------------------------------- billing

module "billing_function" {
  source = "./function"

  name         = "${var.name}-billing"
  package      = local.package["billing"]
  architecture = var.architecture
  timeout      = 5

  environment = merge(module.billing.environment, local.settings["billing"], {
    ACCOUNTS_TABLE = local.table.accounts.name
    CHARGES_TABLE  = local.table.charges.name
  })

  permissions = [
    { actions = ["dynamodb:GetItem", "dynamodb:ConditionCheckItem"], resource = local.table.charges.arn },
    { actions = ["dynamodb:PutItem", "dynamodb:UpdateItem"], resource = local.table.charges.arn, in_transaction = true },
    { actions = ["dynamodb:UpdateItem"], resource = local.table.accounts.arn, in_transaction = true },
  ]
}

module "billing" {
  source = "../../modules/consumer"

  name        = "billing"
  function    = module.billing_function.function
  shared      = module.outbox.shared
  event_types = ["OrderPlaced", "StockRejected", "PaymentDeclined"]
  timers      = module.timers.table
}

# ---------------------------------------------------------------- inventory
# It emits to payment, and payment emits to it.

module "inventory_function" {
  source = "./function"

  name         = "${var.name}-inventory"
  package      = local.package["inventory"]
  architecture = var.architecture
  timeout      = 5

  environment = merge(module.inventory.environment, local.settings["inventory"], {
    STOCK_TABLE = local.table.stock.name
  })

  permissions = [
    { actions = ["dynamodb:GetItem", "dynamodb:ConditionCheckItem"], resource = local.table.stock.arn },
    { actions = ["dynamodb:UpdateItem"], resource = local.table.stock.arn, in_transaction = true },
  ]
}

module "inventory" {
  source = "../../modules/consumer"

  name        = "inventory"
  function    = module.inventory_function.function
  shared      = module.outbox.shared
  event_types = ["OrderPlaced", "PaymentDeclined", "PaymentOverdue"]
  outbox      = module.outbox.table
  emits       = ["Order"]
  timers      = module.timers.table
}

# ---------------------------------------------------------------- payment
# Its provider knows idempotency keys.

module "payment_function" {
  source = "./function"

  name         = "${var.name}-payment"
  package      = local.package["payment"]
  architecture = var.architecture
  timeout      = 30

  environment = merge(module.payment.environment, local.settings["payment"], {
    PAYMENT_URL          = var.payment_url
    PAYMENT_TOKEN_SECRET = aws_secretsmanager_secret.token["payment"].arn
  })

  permissions = [
    { actions = ["secretsmanager:GetSecretValue"], resource = aws_secretsmanager_secret.token["payment"].arn },
  ]
}

module "payment" {
  source = "../../modules/consumer"

  name                       = "payment"
  function                   = module.payment_function.function
  shared                     = module.outbox.shared
  event_types                = ["StockReserved"]
  outbox                     = module.outbox.table
  emits                      = ["Order"]
  timers                     = module.timers.table
  makes_calls                = true
  visibility_timeout_seconds = 180
}

# ---------------------------------------------------------------- notification
# Its provider knows no idempotency keys.

module "notification_function" {
  source = "./function"

  name         = "${var.name}-notification"
  package      = local.package["notification"]
  architecture = var.architecture
  timeout      = 30

  environment = merge(module.notification.environment, local.settings["notification"], {
    MAIL_URL          = var.mail_url
    MAIL_TOKEN_SECRET = aws_secretsmanager_secret.token["mail"].arn
  })

  permissions = [
    { actions = ["secretsmanager:GetSecretValue"], resource = aws_secretsmanager_secret.token["mail"].arn },
  ]
}

module "notification" {
  source = "../../modules/consumer"

  name                       = "notification"
  function                   = module.notification_function.function
  shared                     = module.outbox.shared
  event_types                = ["PaymentCaptured"]
  timers                     = module.timers.table
  makes_calls                = true
  visibility_timeout_seconds = 180
}

# ---------------------------------------------------------------- order-projection

module "order_projection_function" {
  source = "./function"

  name         = "${var.name}-order-projection"
  package      = local.package["order-projection"]
  architecture = var.architecture
  timeout      = 5

  environment = merge(module.order_projection.environment, local.settings["order-projection"], {
    ORDER_STATUS_TABLE = local.table.order-status.name
  })

  permissions = [
    { actions = ["dynamodb:GetItem", "dynamodb:ConditionCheckItem", "dynamodb:UpdateItem"], resource = local.table.order-status.arn },
  ]
}

module "order_projection" {
  source = "../../modules/consumer"

  name     = "order-projection"
  function = module.order_projection_function.function
  shared   = module.outbox.shared
  timers   = module.timers.table
}
