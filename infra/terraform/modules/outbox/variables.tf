variable "tables" {
  description = "The output `tables` of the module `tables`."
  type = object({
    name                = string
    deletion_protection = bool
    kms_key_arn         = string
    tags                = map(string)
    inbox               = object({ name = string, arn = string })
    quarantine          = object({ name = string, arn = string })
    pending_calls       = object({ name = string, arn = string })
  })
}

variable "subscriptions" {
  description = "The output `subscription` of every consumer, and the id of each rule's target on a bus in `routes`. Topics and buses drop events that have no subscriber, so whatever writes or publishes events waits for these."
  type        = list(string)
  nullable    = false

  validation {
    condition     = length(distinct(var.subscriptions)) == length(var.subscriptions)
    error_message = "Two consumers have the same name, so each would skip the events that the other applied. Rename one, and list each consumer once."
  }
}

variable "routes" {
  description = <<-EOT
    The destinations of each aggregate type (`Order`), event type (`Order/OrderShipped`) or of all other events (`*`). A destination is
    `{ own_topic = true }` for this module's topic, `{ topic = ARN }`, `{ queue = ARN }` or `{ bus = ARN }`. It can also have `max_bytes`,
    `fair`, and the `kms_key_arn` that encrypts it.
  EOT
  type        = any
  default     = { "*" = [{ own_topic = true }] }
  nullable    = false

  validation {
    condition = try(length(keys(var.routes)) > 0 && alltrue([for list in var.routes : length(list) > 0 && alltrue([for to in list :
      contains(["own_topic", "topic", "queue", "bus"], one(setsubtract(keys(to), ["max_bytes", "fair", "kms_key_arn"]))) && try(to.own_topic, true)
    ])]), false)
    error_message = "Each route must be a list of { own_topic = true }, { topic = ARN }, { queue = ARN } or { bus = ARN }, which can also have max_bytes, fair and kms_key_arn."
  }

  validation {
    condition = try(alltrue(flatten([for list in var.routes : [for to in list : [
      for name, pattern in { topic = "sns:[^:]+:[0-9]+:.", queue = "sqs:[^:]+:[0-9]+:.", bus = "events:.+:event-bus/", kms_key_arn = "kms:.+:key/" } :
      can(regex("^arn:[^:]+:${pattern}", to[name])) if contains(keys(to), name)
    ]]])), true)
    error_message = "topic, queue, bus and kms_key_arn in routes must be ARNs of such resources, not names or URLs."
  }

  # No function starts with what the following rules refuse. Functions ignore "/*" at the end of a name, and spaces around its parts.
  validation {
    condition = try(alltrue([
      for name, lists in { for key, list in var.routes : trimsuffix(replace(trimspace(key), "/\\s*/\\s*/", "/"), "/*") => list... } :
      (name == "*" || !can(regex("^([^/]*/)?$|^[$<]|[{$][{]|^[^/]*,|[*]", name))) && alltrue([for other in slice(lists, 1, length(lists)) : other == lists[0]])
    ]), true)
    error_message = "Each route needs a name of its own, such as \"Order\", \"Order/OrderPlaced\" or \"*\". A name cannot be a pattern, a list or a placeholder."
  }

  validation {
    condition = try(alltrue(flatten([for list in var.routes : [for to in list : [
      for bytes in [replace(try(coalesce(to.max_bytes), 1), "_", "")] : try(bytes >= 1 && bytes <= 1048576 && bytes % 1 == 0, false)
    ]]])), true)
    error_message = "max_bytes in routes must be a whole number from 1 to 1048576."
  }

  validation {
    condition     = try(!anytrue([for to in flatten(values(var.routes)) : try(tobool(to.fair) == true, false) if contains(keys(to), "bus")]), true)
    error_message = "A bus in routes cannot be fair, because it has no message groups."
  }

  validation {
    condition     = try(alltrue([for list in var.routes : length(distinct([for to in list : try(to.topic, to.queue, to.bus, "own")])) == length(list)]), true)
    error_message = "A route cannot have the same destination twice."
  }

  validation {
    condition = try(alltrue([for uses in {
      for to in flatten(values(var.routes)) : try(to.topic, to.queue, to.bus, "own") => {
        max_bytes = tonumber(try(coalesce(to.max_bytes), can(to.queue) || can(to.bus) ? 1048576 : 262144))
        fair      = tobool(try(coalesce(to.fair), false))
      }...
    } : length(distinct(uses)) == 1]), true)
    error_message = "A destination must have the same max_bytes and fair in all routes."
  }
}

variable "relay" {
  description = "The zip of `outbox-relay`, as `filename` or as `s3_bucket` and `s3_key`, and further settings as `environment`."
  type = object({
    filename          = optional(string)
    s3_bucket         = optional(string)
    s3_key            = optional(string)
    s3_object_version = optional(string)
    environment       = optional(map(string), {})
  })
}

variable "sweeper" {
  description = "The same for `outbox-sweeper`."
  type = object({
    filename          = optional(string)
    s3_bucket         = optional(string)
    s3_key            = optional(string)
    s3_object_version = optional(string)
    environment       = optional(map(string), {})
  })
}

variable "alarm_topic_arn" {
  description = "The topic that the alarms of the system notify. CloudWatch cannot use the key alias/aws/sns."
  type        = string
  nullable    = false
}

variable "senders" {
  description = "The ARNs of the roles that can send to the topic and the queues besides the system, such as the operator's. * matches any text."
  type        = list(string)
  default     = []

  validation {
    condition     = alltrue([for arn in var.senders : can(regex("^arn:[^:]+:iam::", arn))])
    error_message = "Each sender must be the ARN that aws iam get-role prints, not the name of a role or the ARN of a session."
  }
}

variable "subscriber_accounts" {
  description = "The ids of the other accounts that can subscribe to the topic, and so read all its events."
  type        = list(string)
  default     = []
  nullable    = false

  validation {
    condition     = alltrue([for id in var.subscriber_accounts : can(regex("^[0-9]{12}$", id))])
    error_message = "Each of subscriber_accounts must be an account id of 12 digits, in quotes."
  }
}

variable "fifo" {
  description = "Whether the events of each aggregate reach every consumer in order, through a FIFO topic and FIFO queues."
  type        = bool
  default     = false
  nullable    = false
}

variable "keep_days" {
  description = "Days to keep published rows for replays. With 0, a lost event can be neither found nor sent again."
  type        = number
  nullable    = false

  validation {
    condition     = var.keep_days >= 0 && var.keep_days <= 3650 && floor(var.keep_days) == var.keep_days
    error_message = "keep_days must be a whole number from 0 to 3650."
  }
}

variable "log_retention_days" {
  description = "Days to keep the logs of the system."
  type        = number
  default     = 30
}

variable "architecture" {
  description = "The architecture for which the code is built."
  type        = string
  default     = "arm64"

  validation {
    condition     = contains(["arm64", "x86_64"], var.architecture)
    error_message = "The architecture must be arm64 or x86_64."
  }
}

variable "role_permissions_boundary" {
  description = "The ARN of the policy that limits the roles of this module."
  type        = string
  default     = null
}

variable "tags" {
  description = "Tags of all resources, in addition to those of the system."
  type        = map(string)
  default     = {}
}
