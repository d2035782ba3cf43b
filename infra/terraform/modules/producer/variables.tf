variable "name" {
  description = "The source of the function's events. With `idempotent`, it must be the name in `env.router`, and is permanent, because a new name commits repeated requests again."
  type        = string

  validation {
    condition     = can(regex("^[^#*?$]+$", var.name))
    error_message = "The name must not be empty or contain #, *, ? or $, or the function could write the rows of others."
  }
}

variable "function" {
  description = "Your `aws_lambda_function`, or an object with these of its attributes."
  type        = object({ function_name = string, role = string })
}

variable "shared" {
  description = "The output `shared` of the module `outbox`."
  type = object({
    name               = string
    kms_key_arn        = string
    tags               = map(string)
    inbox              = object({ name = string, arn = string })
    log_retention_days = number
  })
}

variable "outbox" {
  description = "The output `table` of the module `outbox`."
  type        = object({ name = string, arn = string, routes = string, format = optional(number, 9) })
  nullable    = false
}

variable "emits" {
  description = "The aggregate types of its events, such as `[\"Order\"]`. It can write no others."
  type        = list(string)

  validation {
    condition     = length(var.emits) > 0 && alltrue([for type in var.emits : can(regex("^[^#*?$]+$", type))])
    error_message = "emits needs at least one aggregate type, without #, *, ? or $, or the function could write the events of others."
  }
}

variable "timers" {
  description = "The output `table` of the module `timers`, if the function schedules or cancels events of the types in `emits`."
  type        = object({ name = string, arn = string })
  default     = null
}

variable "idempotent" {
  description = "Whether it is an API that stores idempotency keys in the inbox. `env.router` does not start without this."
  type        = bool
  default     = false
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
