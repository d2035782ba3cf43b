output "environment" {
  description = "The function's settings."
  value = merge(concat(
    [for table in var.outbox[*] : { OUTBOX_TABLE = table.name, OUTBOX_FORMAT = tostring(table.format), ROUTES = table.routes }],
    [for table in var.timers[*] : { TIMERS_TABLE = table.name }],
  )...)
}

output "statements" {
  description = "The permissions of its role."
  value = concat(
    [for table in var.outbox[*] : { Effect = "Allow", Action = ["dynamodb:PutItem"], Resource = table.arn, Condition = local.own_rows }],
    [for table in var.timers[*] : {
      Effect = "Allow", Action = ["dynamodb:PutItem", "dynamodb:DeleteItem"], Resource = table.arn, Condition = local.own_rows
    } if length(var.emits) > 0],
  )
}
