"""Rules for cfn-lint that find settings with which an event is lost, applied twice, or delays others.

cfn-lint loads the rules that this module imports: `cfn-lint --append-rules oncebox_lint -- template.yaml`.
"""

# ruff: noqa: F401
from .alarms import alarm_namespace, missing_alarms, sweeper_alarm
from .commits import read_permissions
from .consumers import call_timeout, consumer_permissions
from .cycles import circular_dependencies
from .formats import outbox_format
from .logs import log_groups
from .mappings import concurrency, disabled, fifo_order, partial_failures, stream, stream_filter, stream_order
from .notifications import alarm_actions, log_permission
from .permissions import own_rows
from .publishers import publisher_settings, scheduled_runs, sweeper
from .queues import queue_limits, visibility
from .retention import inbox_window, replay_window
from .routes import message_size, order, unmatched, unsubscribed
from .second_policies import second_policies
from .stacks import nested_interfaces, nested_templates
from .subscription_filters import closed_filters, invalid_filters, unsent_keys
from .tables import consumer_tables, expiry, table_format, table_keys, table_ttl
from .timers import cancelled_events, firing
from .topics import shared_dead_letters, subscriptions
