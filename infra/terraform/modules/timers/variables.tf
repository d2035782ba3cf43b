variable "shared" {
  description = "The output `shared` of the module `outbox`."
  type = object({
    name                = string
    deletion_protection = bool
    kms_key_arn         = string
    tags                = map(string)
    alarm_topic_arn     = string
    log_retention_days  = number
  })
}

variable "outbox" {
  description = "The output `table` of the module `outbox`."
  type        = object({ name = string, arn = string, routes = string, format = optional(number, 9) })
}

variable "sweeper" {
  description = "The zip of `outbox-sweeper`, which also fires timers, as for the module `outbox`."
  type = object({
    filename          = optional(string)
    s3_bucket         = optional(string)
    s3_key            = optional(string)
    s3_object_version = optional(string)
    environment       = optional(map(string), {})
  })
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
