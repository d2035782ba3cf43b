"""Probes of what `guarded_by` assumes: a list can miss the rows of a commit, and `TransactGetItems` is refused until they are applied."""

from collections import Counter
from collections.abc import Iterator

from account_check.probes import Observation, Probes, Result

# The relay asks for a single row that a head lists.
KINDS = ("inserted", "changed", "inserted alone")
INVOCATIONS = 3


class Lists(Probes):
    """On a stack of probes.yaml. The races run in its function, because a row is late for less time than a request from here takes."""

    def results(self) -> Iterator[Result]:
        get = {"Get": {"TableName": self._names.tables["rows"], "Key": {"pk": {"S": "missing"}, "sk": {"N": "0"}}}}
        code = self._eventually(lambda: self._request("dynamodb", "transact_get_items", {"TransactItems": [get]}))
        yield "GetItem allows TransactGetItems", code and f"it failed with {code}"

        counts = {kind: self._races(kind) for kind in KINDS}
        for kind, count in counts.items():
            missed = f"{count['missed']} of {count['races']} lists missed one after the parent had changed"
            refused = f"TransactGetItems was refused before {count['refused']} of {count['races']} other lists"
            yield f"rows that are {kind} become visible with their parent", Observation(f"{missed}; {refused}")
        doubled = [f"{count['doubled']} missed a row that was {kind}" for kind, count in counts.items() if count["doubled"]]
        yield "a list that waits for the rows of the last commit books nothing twice", " and ".join(doubled)

    def _races(self, kind: str) -> Counter[str]:
        counts: Counter[str] = Counter()
        for _ in range(INVOCATIONS):
            counts.update(self._ask({"race": kind}))
        return counts
