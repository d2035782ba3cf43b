output "table" {
  description = "For the variable `timers` of every consumer, and of the producers that set or cancel timers."
  value       = { name = aws_dynamodb_table.timers.name, arn = aws_dynamodb_table.timers.arn }
}

output "operator_policy_json" {
  description = "Lets the CLI fire and cancel timers."
  value = jsonencode({
    Version   = "2012-10-17"
    Statement = [{ Effect = "Allow", Action = ["dynamodb:UpdateItem", "dynamodb:DeleteItem"], Resource = aws_dynamodb_table.timers.arn }]
  })
}
