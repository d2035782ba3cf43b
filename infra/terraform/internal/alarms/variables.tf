variable "prefix" {
  description = "The beginning of the alarms' names."
  type        = string
}

variable "alarms" {
  description = "Alarms by the end of their names. Each reports a metric above its threshold in `datapoints` of `periods` times 5 minutes."
  type = map(object({
    description  = string
    namespace    = string
    metric       = string
    dimensions   = map(string)
    statistic    = string
    threshold    = optional(number, 0)
    periods      = optional(number, 1)
    datapoints   = optional(number)
    missing_data = optional(string, "notBreaching")
    notifies     = optional(bool, true)
  }))
}

variable "topic_arn" {
  description = "The topic that the alarms notify."
  type        = string
}

variable "tags" {
  description = "Tags of the alarms."
  type        = map(string)
}
