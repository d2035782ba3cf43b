variable "name" {
  description = "The name of the stage. Every other name begins with it, so an account can have several."
  type        = string
  default     = "oncebox"
}

variable "packages" {
  description = "The folder with NAME/bootstrap.zip of each function, which `make build-release` fills."
  type        = string
  default     = "../../../../target/lambda"
}

variable "architecture" {
  description = "The architecture for which the packages are built."
  type        = string
  default     = "arm64"
}

variable "payment_url" {
  description = "The base URL of the payment provider."
  type        = string
  default     = "https://payment.invalid"
}

variable "mail_url" {
  description = "The base URL of the mail provider."
  type        = string
  default     = "https://mail.invalid"
}

variable "operator_role_arn" {
  description = "The role that redrives and replays messages. Only it can send to topic and queues besides the system."
  type        = string
  default     = null
}

variable "keep_days" {
  description = "Days to keep published outbox rows for replays. With 0, a lost event can be neither found nor sent again."
  type        = number
}

variable "alarm_email" {
  description = "The mail address that gets the alarms, or none."
  type        = string
}

variable "environment" {
  description = "Further settings by function, such as `{ billing = { RUST_LOG = \"debug\" } }`."
  type        = map(map(string))
  default     = {}
}

variable "deletion_protection" {
  description = "Whether tables and queues refuse to be deleted."
  type        = bool
  default     = true
}
