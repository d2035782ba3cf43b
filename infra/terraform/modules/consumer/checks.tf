# Mistakes in the user's function. They fail the plan, or the apply before the mapping if the plan does not know a setting yet.

locals {
  # The library treats an empty variable as a missing one.
  settings = var.function.environment == null ? local.environment : {
    for name, value in try(var.function.environment[0].variables, {}) : name => value if value != ""
  }
  numbers = { for name, default in {
    RETRY_HOURS            = 48
    INBOX_WINDOW_DAYS      = 90
    REPLAY_WINDOW_DAYS     = 0
    SNS_RETRY_DAYS         = 23
    QUARANTINE_WINDOW_DAYS = 30
  } : name => try(tonumber(local.settings[name]), default) }

  # These must match the module's queues. An inbox in the user's own table has other attributes.
  is_shared_inbox = lookup(local.settings, "INBOX_TABLE", "") == var.shared.inbox.name
  required        = { for name, value in local.environment : name => value if !contains(["INBOX_TABLE", "EVENT_SOURCE"], name) }
  optional = merge(
    { QUEUE_RETENTION_DAYS = tostring(local.retention_days), DLQ_RETENTION_DAYS = tostring(local.retention_days) },
    local.is_shared_inbox ? { INBOX_PARTITION_KEY = "pk", INBOX_SORT_KEY = "", INBOX_TTL_ATTRIBUTE = "expires_at" } : {},
  )

  # The same sum as `oncebox::inbox::Retention`, without replays.
  delivery_days = local.numbers.SNS_RETRY_DAYS + 2 * local.retention_days + max(local.retention_days, local.numbers.QUARANTINE_WINDOW_DAYS)
  has_inbox     = contains(keys(local.settings), "INBOX_TABLE")
  # With REPLAY_WINDOW_DAYS, a consumer says itself which events it expects.
  expects_kept = var.subscribe && var.shared.keep_days > 0 && !contains(keys(local.settings), "REPLAY_WINDOW_DAYS")

  least_visibility = 6 * var.function.timeout + var.batching_window_seconds
  # 1000 deliveries with the shortest delays of `consumer/schedule/retry_delay.rs`.
  most_retry_hours = 185
  # No call starts in the last 4 seconds of an invocation, and one that starts shortly before has little time.
  least_call_timeout = 10

  problems = compact(concat(
    [for name, value in local.required : lookup(local.settings, name, "") == value ? "" :
      "needs ${name} = ${value}. Merge the module's output environment into the function's variables"
    ],
    [for name, value in local.optional : lookup(local.settings, name, value) == value ? "" :
      "has the setting ${name}, which does not match its queues and tables. Remove it"
    ],
    [
      var.visibility_timeout_seconds >= local.least_visibility ? "" :
      "needs visibility_timeout_seconds of at least ${local.least_visibility}, which is 6 timeouts and the batching window. Messages are otherwise delivered again while they are processed",

      !var.makes_calls || var.function.timeout >= local.least_call_timeout ? "" :
      "has a timeout that is too short for calls. Set it to at least ${local.least_call_timeout} seconds",

      var.makes_calls || lookup(local.settings, "PENDING_CALLS_TABLE", "") != var.shared.pending_calls.name ? "" :
      "has no permission for its PENDING_CALLS_TABLE. Set makes_calls = true",

      length(var.emits) > 0 ? (var.outbox != null ? "" : "emits events, so it needs outbox = module.outbox.table") :
      (var.outbox == null ? "" : "has no permission to write events. Set emits to their aggregate types"),

      local.numbers.RETRY_HOURS <= local.most_retry_hours ? "" :
      "would use up its deliveries before it gives up. Set RETRY_HOURS to at most ${local.most_retry_hours}",

      !local.has_inbox || local.numbers.INBOX_WINDOW_DAYS >= local.delivery_days + local.numbers.REPLAY_WINDOW_DAYS ? "" :
      "can get an event again after its inbox has forgotten it. Set INBOX_WINDOW_DAYS to at least ${local.delivery_days + local.numbers.REPLAY_WINDOW_DAYS}",

      !local.has_inbox || !local.expects_kept || local.numbers.INBOX_WINDOW_DAYS >= local.delivery_days + var.shared.keep_days ? "" :
      "would quarantine replays of kept events. Set REPLAY_WINDOW_DAYS to ${var.shared.keep_days} and INBOX_WINDOW_DAYS to at least ${local.delivery_days + var.shared.keep_days}",
    ],
  ))
}
