"""Records the metrics of each invocation in the emulator's process, as Lambda and CloudWatch do.

MiniStack makes no metrics from log lines, and counts only the invocations of its API, not those for a queue or stream.
"""

import json
import time
from contextlib import suppress
from typing import Any

from ministack.services import cloudwatch, lambda_svc


def install() -> None:
    execute, count = lambda_svc._execute_function, lambda_svc._emit_lambda_metrics
    describe = cloudwatch._describe_alarms_for_metric

    def measured(function: dict[str, Any], event: Any, request_id: str | None = None) -> Any:
        start = time.monotonic()
        result = execute(function, event, request_id)
        name = function.get("config", function)["FunctionName"]
        count(name, (time.monotonic() - start) * 1000, bool(result.get("error")), bool(result.get("throttle")))
        for line in (each for each in (result.get("log") or "").splitlines() if '"_aws"' in each):
            with suppress(ValueError, LookupError, TypeError):  # CloudWatch ignores a malformed line too
                _record(json.loads(line))
        return result

    def evaluated(*arguments: Any, **options: Any) -> Any:
        """MiniStack evaluates alarms only when a client writes a metric."""
        cloudwatch._evaluate_all_alarms()
        return describe(*arguments, **options)

    cloudwatch._describe_alarms_for_metric = evaluated
    lambda_svc._execute_function = measured
    lambda_svc._emit_lambda_metrics = lambda *_, **_options: None


def _record(line: dict[str, Any]) -> None:
    """Reads the embedded metric format."""
    for directive in line["_aws"]["CloudWatchMetrics"]:
        for names in directive["Dimensions"]:
            dimensions = {name: line[name] for name in names}
            for metric in directive["Metrics"]:
                values = line[metric["Name"]]
                for value in values if isinstance(values, list) else [values]:
                    cloudwatch.record_metric(directive["Namespace"], metric["Name"], value, metric.get("Unit", "None"), dimensions)
