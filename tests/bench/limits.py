"""Compares the benchmark's CPU ratios with their limits."""

from typing import NamedTuple

# Redelivered messages have no limit here, because the hand-written consumer does no extra work for them.
TO_HAND_WRITTEN = {"consumer, 10": 1.4, "consumer, 100": 1.4, "consumer, 100, one item": 0.5, "relay, 100": 1.1,
                   "route, 1 KB": 1.4, "route, 1 KB, repeated": 1.4, "route, 200 KB": 2, "route, 200 KB, repeated": 2,
                   "put, 10, 1 KB": 1.4, "put, 10, 100 KB": 2, "list, 10, 100 rows": 1.5, "call, 10": 1.25}
# The limit of every row, relative to the commit in BASE.
TO_BASE = 1.05


class Excess(NamedTuple):
    row: str
    ratio: float
    limit: float


def exceeded(medians: dict[str, dict[str, float]], base: str | None) -> list[Excess]:
    """Returns the rows of the table in which oncebox's ratio is above its limit."""
    limits = dict.fromkeys(medians, TO_BASE) if base else TO_HAND_WRITTEN
    return [Excess(row, ratio, limit) for row, limit in limits.items() if (ratio := medians[row]["oncebox"]) > limit]


def describe(excesses: list[Excess], base: str | None) -> str:
    reference = base or "hand-written code"
    if not excesses:
        return f"No CPU ratio to {reference} is above its limit."

    lines = [f"These CPU ratios to {reference} are above their limits:"]
    lines += [f"  {row}: {ratio} (limit {limit})" for row, ratio, limit in excesses]
    if not base:
        lines.append("They depend on the processor. To see whether a change is the cause, set BASE to the commit before it.")
    return "\n".join(lines)
