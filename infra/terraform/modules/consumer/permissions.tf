locals {
  own_rows    = { "ForAllValues:StringLike" = { "dynamodb:LeadingKeys" = ["${var.name}#*"] } }
  row_actions = ["dynamodb:GetItem", "dynamodb:BatchGetItem", "dynamodb:PutItem", "dynamodb:UpdateItem", "dynamodb:ConditionCheckItem"]
  senders     = concat(var.senders, var.shared.senders)

  # One transaction can put a mark and a timer, so one statement allows both.
  marks = { "ForAllValues:StringLike" = { "dynamodb:LeadingKeys" = concat(["#claim#*"], [for type in var.emits : "${type}#*"]) } }

  # Not from the topic, which can belong to another account.
  partition = split(":", var.shared.inbox.arn)[1]
  account   = split(":", var.shared.inbox.arn)[4]

  # The log has the metrics, so the function can also write to a group that it had before.
  log_group_arn = var.create_log_group ? one(aws_cloudwatch_log_group.this[*].arn) : format(
    "arn:%s:logs:%s:%s:log-group:/aws/lambda/%s",
    split(":", var.shared.inbox.arn)[1], split(":", var.shared.inbox.arn)[3], split(":", var.shared.inbox.arn)[4], var.function.function_name,
  )

  send = { Effect = "Allow", Action = "sqs:SendMessage", Resource = "*" }
  admit = { for name, sender in {
    topic  = { service = "sns", arns = var.subscribe ? [local.standard_topic_arn] : [] }
    fifo   = { service = "sns", arns = [var.shared.topic_arn] }
    rules  = { service = "events", arns = var.sender_rules }
    topics = { service = "sns", arns = var.sender_topics }
    } : name => [for statement in [merge(local.send, {
      Principal = { Service = "${sender.service}.amazonaws.com" }
      Condition = { ArnEquals = { "aws:SourceArn" = sender.arns } }
  })] : statement if length(sender.arns) > 0] }

  admit_buckets = [for statement in [merge(local.send, {
    Principal = { Service = "s3.amazonaws.com" }
    # The ARN of a bucket has no account, and anybody can take the name of a deleted one.
    Condition = { ArnEquals = { "aws:SourceArn" = var.sender_buckets }, StringEquals = { "aws:SourceAccount" = local.account } }
  })] : statement if length(var.sender_buckets) > 0]

  # A sender still needs the permission in its own role. This tells `oncebox doctor` that no subscription is missing.
  admit_account = [for statement in [merge(local.send, { Principal = { AWS = "arn:${local.partition}:iam::${local.account}:root" } })] :
    statement if !var.subscribe
  ]

  denials = concat(
    # A forged event would be applied like any other. The topic sends as an AWS service, which has no principal ARN.
    [{
      Effect    = "Deny"
      Principal = "*"
      Action    = "sqs:SendMessage"
      Resource  = "*"
      Condition = {
        StringNotLike = { "aws:PrincipalArn" = coalescelist(local.senders, ["none"]) }
        BoolIfExists  = { "aws:PrincipalIsAWSService" = "false" }
      }
    }],
    # A queue can hold the only copy of an event.
    [for statement in [{ Effect = "Deny", Principal = "*", Action = "sqs:DeleteQueue", Resource = "*" }] :
      statement if var.shared.deletion_protection
    ],
  )

  # They are attributes of the queues, because Terraform would remove an aws_sqs_queue_policy before it deletes a queue.
  queue_policies = { for queue, allowed in {
    this = concat(local.admit.topic, local.admit_account, local.admit.rules, local.admit.topics, local.admit_buckets)
    dlq  = concat(local.admit.topic, local.admit_account, local.admit.rules, local.admit.topics)
    fifo = local.admit.fifo
  } : queue => jsonencode({ Version = "2012-10-17", Statement = concat(allowed, local.denials) }) }

  # SQS itself moves another queue's dead letters, so the denial above does not stop them.
  redrive_allow_policy = (
    length(var.sender_queues) > 0
    ? jsonencode({ redrivePermission = "byQueue", sourceQueueArns = var.sender_queues })
    : jsonencode({ redrivePermission = "denyAll" })
  )

  queue_arns = concat([aws_sqs_queue.this.arn], aws_sqs_queue.fifo[*].arn)
}

resource "aws_iam_role_policy" "this" {
  name = local.queue_name
  role = basename(var.function.role)

  policy = jsonencode({
    Version = "2012-10-17"
    Statement = concat(
      [
        {
          Effect   = "Allow"
          Action   = ["sqs:ReceiveMessage", "sqs:DeleteMessage", "sqs:GetQueueAttributes", "sqs:ChangeMessageVisibility"]
          Resource = local.queue_arns
        },
        {
          Effect    = "Allow"
          Action    = local.row_actions
          Resource  = [var.shared.inbox.arn, var.shared.quarantine.arn]
          Condition = local.own_rows
        },
      ],
      [for table in [var.shared.pending_calls] : {
        Effect = "Allow", Action = concat(local.row_actions, ["dynamodb:DeleteItem"]), Resource = table.arn, Condition = local.own_rows
      } if var.makes_calls],
      [for key in distinct(compact([var.kms_key_arn, var.shared.kms_key_arn])) : { Effect = "Allow", Action = "kms:Decrypt", Resource = key }],
      [{ Effect = "Allow", Action = ["logs:CreateLogStream", "logs:PutLogEvents"], Resource = "${local.log_group_arn}:*" }],
      # A consumer drops the event of a cancelled timer, and otherwise claims it with a mark.
      [for table in var.timers[*] : { Effect = "Allow", Action = ["dynamodb:GetItem", "dynamodb:ConditionCheckItem"], Resource = table.arn }],
      [for table in var.timers[*] : { Effect = "Allow", Action = ["dynamodb:PutItem"], Resource = table.arn, Condition = local.marks }],
      module.writer.statements,
    )
  })
}
