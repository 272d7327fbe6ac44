"""Metrics of bounded queues, buffers and caches: depth, limit and overflow count."""

from __future__ import annotations

import msgspec


class QueueLimit(msgspec.Struct, frozen=True, kw_only=True):
    """Description of one kind of bounded queue, buffer or cache, declared as a constant in the module that
    owns it.

    Its metrics are `gateway_<noun>_<unit>`, `gateway_<noun>_limit_<unit>` and, if it can overflow,
    `gateway_<noun>_<lost>_<lost_unit>_total`. Only items counted as `dropped` are lost.
    """

    noun: str
    unit: str
    what: str  # what it contains, for the manual
    beyond: str  # what happens at the limit, for the manual
    lost: str = "dropped"  # what happens to the surplus: dropped, refused, forgotten, spilled …
    lost_unit: str = ""  # default: `unit`
    labels: tuple[str, ...] = ()  # names of configured objects and parts of the gateway, never of tags
    holds: tuple[str, ...] = ()  # the `Class.attribute` of this module that it describes

    @property
    def depth_name(self) -> str:
        """The name of the metric for the current depth."""
        return f"gateway_{self.noun}_{self.unit}"

    @property
    def limit_name(self) -> str:
        """Name of the metric for its limit."""
        return f"gateway_{self.noun}_limit_{self.unit}"

    @property
    def lost_name(self) -> str:
        """Name of the metric that counts the surplus; empty if there cannot be any."""
        return f"gateway_{self.noun}_{self.lost}_{self.lost_unit or self.unit}_total" if self.lost else ""

    def at(self, depth: int, limit: int, lost: int = 0, *labels: str) -> QueueLevel:
        """Return a `QueueLevel` with the current depth. `lost` is the overflow count since startup."""
        return QueueLevel(bound=self, depth=depth, limit=limit, lost=lost, labels=labels)


class QueueLevel(msgspec.Struct, frozen=True, kw_only=True):
    """The current depth of a queue, buffer or cache.

    `labels` has the values for the names in `bound.labels`.
    """

    bound: QueueLimit
    depth: int
    limit: int
    lost: int
    labels: tuple[str, ...] = ()

    def of(self, *owner: str) -> QueueLevel:
        """Return a copy with the owner's labels prepended."""
        return msgspec.structs.replace(self, labels=(*owner, *self.labels))
