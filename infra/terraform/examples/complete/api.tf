module "order_api_function" {
  source = "./function"

  name         = "${var.name}-order-api"
  package      = local.package["order-api"]
  architecture = var.architecture
  timeout      = 30

  environment = merge(module.order_api.environment, local.settings["order-api"], {
    ORDERS_TABLE       = local.table.orders.name
    ORDER_STATUS_TABLE = local.table.order-status.name
    ACCOUNTS_TABLE     = local.table.accounts.name
    STOCK_TABLE        = local.table.stock.name
  })

  permissions = [
    { actions = ["dynamodb:PutItem", "dynamodb:UpdateItem"], resource = local.table.orders.arn, in_transaction = true },
    { actions = ["dynamodb:GetItem", "dynamodb:ConditionCheckItem"], resource = local.table.orders.arn },
    { actions = ["dynamodb:GetItem", "dynamodb:ConditionCheckItem"], resource = local.table.order-status.arn },
    { actions = ["dynamodb:ConditionCheckItem"], resource = local.table.accounts.arn },
    { actions = ["dynamodb:ConditionCheckItem"], resource = local.table.stock.arn },
  ]
}

module "order_api" {
  source = "../../modules/producer"

  name       = "order-api"
  function   = module.order_api_function.function
  shared     = module.outbox.shared
  outbox     = module.outbox.table
  emits      = ["Order"]
  idempotent = true
}

resource "aws_apigatewayv2_api" "orders" {
  name          = "${var.name}-orders"
  protocol_type = "HTTP"
}

resource "aws_cloudwatch_log_group" "requests" {
  name              = "/aws/apigateway/${var.name}-orders"
  retention_in_days = 30
}

resource "aws_apigatewayv2_stage" "default" {
  api_id      = aws_apigatewayv2_api.orders.id
  name        = "$default"
  auto_deploy = true

  default_route_settings {
    throttling_rate_limit  = 100
    throttling_burst_limit = 100
  }

  # Who read which order. The order itself says who placed it.
  access_log_settings {
    destination_arn = aws_cloudwatch_log_group.requests.arn
    format = jsonencode({
      time   = "$context.requestTime", caller = "$context.identity.userArn", ip = "$context.identity.sourceIp"
      method = "$context.httpMethod", path = "$context.path", status = "$context.status", request = "$context.requestId"
    })
  }
}

resource "aws_apigatewayv2_integration" "order_api" {
  api_id                 = aws_apigatewayv2_api.orders.id
  integration_type       = "AWS_PROXY"
  integration_uri        = module.order_api_function.function.arn
  payload_format_version = "2.0"
}

resource "aws_apigatewayv2_route" "orders" {
  for_each = toset(["POST /orders", "GET /orders/{id}"])

  api_id             = aws_apigatewayv2_api.orders.id
  route_key          = each.key
  authorization_type = "AWS_IAM"
  target             = "integrations/${aws_apigatewayv2_integration.order_api.id}"
}

resource "aws_lambda_permission" "orders" {
  function_name = module.order_api_function.function.function_name
  action        = "lambda:InvokeFunction"
  principal     = "apigateway.amazonaws.com"
  source_arn    = "${aws_apigatewayv2_api.orders.execution_arn}/*"

  # The first request needs the permissions and the log group.
  depends_on = [module.order_api]
}
