variable "emits" {
  description = "The aggregate types of the function's events."
  type        = list(string)
}

variable "outbox" {
  description = "The outbox table."
  type        = object({ name = string, arn = string, routes = string, format = optional(number, 9) })
}

variable "timers" {
  description = "The timers table."
  type        = object({ name = string, arn = string })
}
