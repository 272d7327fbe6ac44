"""Report queue sizes and sampling and publishing intervals that a server revised to less than
was requested.
"""

from __future__ import annotations

import logging
from collections import Counter
from collections.abc import Mapping
from typing import Any, Final

from drivers.opcua.client.items import Item

TOLERANCE: Final = 1.01  # servers round intervals to their own clock
KINDS_MAX: Final = 5  # maximum number of distinct revisions in one warning
_log = logging.getLogger("gateway.link")


class Revisions:
    """The revised parameters of one link's monitored items, for the status and the log."""

    def __init__(self, link: str) -> None:
        self.warning = ""
        self._link: Final = link
        self._by_item: Final[dict[Item, list[str]]] = {}
        self._logged = ""

    def record(self, item: Item, requested: Any, result: Any, *, publishing_ms: tuple[float, float]) -> None:
        """Record where a MonitoredItemCreateResult falls short of the requested MonitoringParameters.

        `publishing_ms` is the requested and the revised interval of the item's subscription.
        """
        revised = []
        if 0 < result.revised_queue_size < requested.QueueSize:
            revised.append(f"a queue of {result.revised_queue_size} instead of {requested.QueueSize}")
        sampling_ms = requested.SamplingInterval, result.revised_sampling_interval
        if not item.events and sampling_ms[1] > sampling_ms[0] * TOLERANCE:
            revised.append(f"sampling every {sampling_ms[1]:g} ms instead of {sampling_ms[0]:g} ms")
        if publishing_ms[1] > publishing_ms[0] * TOLERANCE:
            revised.append(f"publishing every {publishing_ms[1]:g} ms instead of {publishing_ms[0]:g} ms")
        if revised:
            self._by_item[item] = revised

    def inherit(self, previous: Revisions, successors: Mapping[Item, Item]) -> None:
        """Take over the records of the items that continue after a reload."""
        self._by_item.update(
            (successors[old], texts) for old, texts in previous._by_item.items() if old in successors
        )
        self.summarise()

    def discard(self, item: Item) -> None:
        """Remove an item that is no longer monitored."""
        self._by_item.pop(item, None)

    def clear(self) -> None:
        """Remove all items. The same revisions in the next session are not logged again."""
        self._by_item.clear()
        self.warning = ""

    def summarise(self) -> None:
        """Update `warning`, and log it if it has changed."""
        counts: Counter[str] = Counter()
        examples: dict[str, str] = {}
        for item, revised in self._by_item.items():
            for text in revised:
                counts[text] += 1
                examples.setdefault(text, item.point.name)
        parts = [
            f"{text} for {examples[text]}" + (f" and {count - 1} more" if count > 1 else "")
            for text, count in counts.most_common(KINDS_MAX)
        ]
        if len(counts) > KINDS_MAX:
            parts.append(f"{len(counts) - KINDS_MAX} other revised values")
        granted = ", ".join(parts)
        self.warning = f"the server grants only {granted}: changes may be missed or late" if parts else ""
        if parts and granted != self._logged:
            _log.warning("server grants less than requested", extra={"link": self._link, "granted": granted})
        self._logged = granted
