variable "name" {
  description = "The consumer's name, as in the code. It is permanent, because a new name applies redelivered and replayed events again. The function can write only inbox rows with this name."
  type        = string

  validation {
    condition     = can(regex("^[^#*?$]+$", var.name))
    error_message = "The name must not be empty or contain #, *, ? or $, or the function could write the rows of others."
  }
}

variable "function" {
  description = "Your `aws_lambda_function`, or an object with these of its attributes. Without `environment`, its settings are not checked."
  type = object({
    function_name = string
    arn           = string
    role          = string
    timeout       = number
    environment   = optional(list(object({ variables = map(string) })))
  })
}

variable "shared" {
  description = "The output `shared` of the module `outbox`. If you write it yourself, set `has_mistakes_alarm` for all consumers but one."
  type = object({
    name                = string
    deletion_protection = bool
    kms_key_arn         = string
    tags                = map(string)
    inbox               = object({ name = string, arn = string })
    quarantine          = object({ name = string, arn = string })
    pending_calls       = object({ name = string, arn = string })
    topic_arn           = string
    fifo                = optional(bool, false)
    alarm_topic_arn     = string
    has_mistakes_alarm  = optional(bool, false)
    senders             = list(string)
    keep_days           = number
    log_retention_days  = number
  })
}

variable "event_types" {
  description = "The event types to receive, such as `[\"OrderPlaced\"]`. The default is every type. Without `subscribe`, they only add the alarm on events without a handler."
  type        = list(string)
  default     = []

  validation {
    condition     = alltrue([for type in var.event_types : can(regex("^[^,\\s*]([^,*]*[^,\\s*])?$", type))])
    error_message = "Each event type must be one whole name, such as [\"OrderPlaced\", \"OrderShipped\"]. The topic drops what does not match exactly."
  }
}

variable "filter_policy" {
  description = "The whole filter policy of the subscription as JSON, instead of `event_types`."
  type        = string
  default     = null

  validation {
    condition     = var.filter_policy == null || can(keys(jsondecode(var.filter_policy)))
    error_message = "filter_policy must be a JSON object, such as jsonencode({ tenant = [\"acme\"] })."
  }

  validation {
    condition     = var.filter_policy == null || (var.subscribe && length(var.event_types) == 0)
    error_message = "filter_policy replaces event_types, and needs a subscription. List the types in it as event_type."
  }
}

variable "filter_policy_scope" {
  description = "What `filter_policy` tests: `MessageAttributes` or `MessageBody`."
  type        = string
  default     = "MessageAttributes"

  validation {
    condition     = contains(["MessageAttributes", "MessageBody"], var.filter_policy_scope)
    error_message = "filter_policy_scope must be MessageAttributes or MessageBody."
  }
}

variable "subscribe" {
  description = "Set it to false if only other senders send the messages, such as a webhook."
  type        = bool
  default     = true

  validation {
    condition     = var.subscribe || length(var.event_types) == 0 || length(var.sender_rules) + length(var.sender_topics) > 0
    error_message = "event_types filter the subscription, so remove them or subscribe = false."
  }
}

variable "fifo_only" {
  description = "Set it for another service's FIFO topic that has no standard topic of the same name, as with CDK. By default, the consumer subscribes to both, so that it misses no event during a switch to FIFO. It has no effect on a standard topic."
  type        = bool
  default     = false
  nullable    = false
}

variable "senders" {
  description = "The ARNs of the roles that can send to the queue, besides the topic and the `senders` of the outbox."
  type        = list(string)
  default     = []

  validation {
    condition     = alltrue([for arn in var.senders : can(regex("^arn:[^:]+:iam::", arn))])
    error_message = "Each sender must be the ARN that aws iam get-role prints, not the name of a role or the ARN of a session."
  }
}

variable "sender_rules" {
  description = "The ARNs of the EventBridge rules that can send to the outputs `queue_arn` and `dlq_arn`."
  type        = list(string)
  default     = []
  nullable    = false

  validation {
    condition     = alltrue([for arn in var.sender_rules : can(regex("^arn:[^:]+:events:.+:rule/", arn))])
    error_message = "sender_rules must be the ARNs of rules, not their names."
  }
}

variable "sender_buckets" {
  description = "The ARNs of this account's buckets that can send notifications to the output `queue_arn`."
  type        = list(string)
  default     = []
  nullable    = false

  validation {
    condition     = alltrue([for arn in var.sender_buckets : can(regex("^arn:[^:]+:s3:::[^/]+$", arn))])
    error_message = "sender_buckets must be the ARNs of buckets, not their names."
  }
}

variable "sender_topics" {
  description = "The ARNs of other topics that can send to the outputs `queue_arn` and `dlq_arn`. You write their subscriptions."
  type        = list(string)
  default     = []
  nullable    = false

  validation {
    condition     = alltrue([for arn in var.sender_topics : can(regex("^arn:[^:]+:sns:", arn))])
    error_message = "sender_topics must be the ARNs of topics, not their names."
  }
}

variable "sender_queues" {
  description = "The ARNs of up to 10 queues that can have this consumer's queue as their dead-letter queue."
  type        = list(string)
  default     = []
  nullable    = false

  validation {
    condition     = length(var.sender_queues) <= 10 && alltrue([for arn in var.sender_queues : can(regex("^arn:[^:]+:sqs:", arn))])
    error_message = "sender_queues must be the ARNs of at most 10 queues, not their names or URLs."
  }
}

variable "emits" {
  description = "The aggregate types of the events that handlers emit, such as `[\"Order\"]`. It needs `outbox`."
  type        = list(string)
  default     = []

  validation {
    condition     = alltrue([for type in var.emits : can(regex("^[^#*?$]+$", type))])
    error_message = "Each aggregate type must have a name without #, *, ? or $, or the function could write the events of others."
  }
}

variable "outbox" {
  description = "The output `table` of the module `outbox`, if handlers emit events."
  type        = object({ name = string, arn = string, routes = string, format = optional(number, 9) })
  default     = null
}

variable "timers" {
  description = "The output `table` of the module `timers`, or `null` if the service has no timers. Without the table, the consumer also applies the events of timers that were cancelled after they had fired."
  type        = object({ name = string, arn = string })
}

variable "makes_calls" {
  description = "Whether handlers call a provider, for which they need the table of pending calls."
  type        = bool
  default     = false
}

variable "alias" {
  description = "The name of the function's alias that gets the messages. The default is the latest code."
  type        = string
  default     = null
}

variable "queue_name" {
  description = "The name of the queue. The default consists of the names of the system and the consumer. The module's inline policy on the function's role has this name too, and overwrites a policy of yours with that name."
  type        = string
  default     = null
}

variable "visibility_timeout_seconds" {
  description = "At least 6 times the function's timeout, plus `batching_window_seconds`."
  type        = number
  default     = 30

  validation {
    condition     = var.visibility_timeout_seconds <= 1200
    error_message = "visibility_timeout_seconds must be at most 1200, or the queue can delete a message before its last delivery. Shorten the function's timeout."
  }
}

variable "delay_seconds" {
  description = "How long every message waits in the queue before its first delivery, up to 900."
  type        = number
  default     = 0
}

variable "batch_size" {
  description = "The most messages in one invocation. A FIFO queue always has 10, and no batching window."
  type        = number
  default     = 10

  validation {
    condition     = var.batch_size >= 1 && var.batch_size <= (var.batching_window_seconds > 0 ? 100 : 10)
    error_message = "batch_size must be from 1 to 10, or up to 100 with batching_window_seconds."
  }
}

variable "batching_window_seconds" {
  description = "How long Lambda waits to fill a batch."
  type        = number
  default     = 0

  validation {
    condition     = var.batching_window_seconds >= 0 && var.batching_window_seconds <= 300
    error_message = "batching_window_seconds must be from 0 to 300."
  }
}

variable "maximum_concurrency" {
  description = "How many invocations run at the same time. Further messages wait in the queue."
  type        = number
  default     = 20
  nullable    = false

  validation {
    condition     = var.maximum_concurrency >= 2 && var.maximum_concurrency <= 1000
    error_message = "maximum_concurrency must be from 2 to 1000."
  }
}

variable "kms_key_arn" {
  description = "The ARN of a key for the queues, instead of that of the system. Its policy must allow each service that sends."
  type        = string
  default     = null

  validation {
    condition     = var.kms_key_arn == null || can(regex("^arn:[^:]+:kms:[^:]+:[0-9]+:key/", var.kms_key_arn))
    error_message = "kms_key_arn must be the ARN of a key of your own, not an alias. SNS cannot use alias/aws/sqs, and would drop every event."
  }
}

variable "create_log_group" {
  description = "Set it to false if the function has run before, or if another module creates its log group."
  type        = bool
  default     = true
}

variable "tags" {
  description = "Tags of all resources, in addition to those of the system."
  type        = map(string)
  default     = {}
}
