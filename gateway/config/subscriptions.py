"""How many topics the rules of a site subscribe to at each broker: some brokers allow few."""

from __future__ import annotations

from typing import Final

from gateway.config.faults import Collector
from gateway.config.site import UplinkSpec
from gateway.config.tree import FilePosition


class Subscriptions:
    """Of all sections together."""

    def __init__(self, faults: Collector) -> None:
        self._faults: Final = faults
        self._topics: Final[dict[str, set[str]]] = {}  # by uplink, as they are written

    def add(self, uplink: UplinkSpec, topic: str, place: FilePosition) -> None:
        """Report the first one that its broker does not take. `topic`: as it is written."""
        topics = self._topics.setdefault(uplink.name, set())
        if topic in topics:
            return
        topics.add(topic)
        if uplink.model.subscriptions_max == len(topics) - 1:
            say = self._faults.add if uplink.model.are_limits_sure else self._faults.warn
            expected = f"at most {uplink.model.subscriptions_max} for the broker of '{uplink.name}'"
            say((place, f"{len(topics)} rules that subscribe", expected))
