"""The state that the gateway keeps for each running uplink."""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING

import msgspec

from gateway.config.site import UplinkSpec
from gateway.pipeline.flow.outboxes.outbox import Position
from gateway.pipeline.flow.uplink import (
    CompiledUplink,
    Uplink,
    UplinkReport,
)

if TYPE_CHECKING:  # imported lazily, because it is rarely needed
    from gateway.runtime.connections.paired_uplink import PairedUplink

_log = logging.getLogger("gateway.uplink")


class RunningUplink(msgspec.Struct):
    """A running uplink and its delivery progress."""

    spec: UplinkSpec
    parts: CompiledUplink
    uplink: Uplink
    number: int = 0  # sequence number among all uplinks created in this run
    delivered: int = 0  # number of acknowledged messages at the last check
    delivered_ns: int = 0  # monotonic time at which the uplink last made progress or was idle
    paired: PairedUplink | None = None  # `uplink`, on a gateway of a pair
    is_stopped: bool = False  # by an unusable file: see `CompiledSite.stopped`
    last_status: tuple[int, Position] | None = None  # its connection's number, and what was committed

    @property
    def is_closed(self) -> bool:
        """Whether the uplink is left to the other gateway of the pair."""
        return self.paired is not None and self.paired.is_closed

    @property
    def task(self) -> str:
        """The name of the uplink's supervisor task."""
        return f"uplink {self.spec.name}"

    def due_at_status(self, committed: Position) -> Position:
        """Note a new status, and return the position that is delivered by now unless there is a backlog.

        That is what was committed at the previous status of this connection, or else `committed`.
        """
        connects = self.uplink.report().connects
        before, self.last_status = self.last_status, (connects, committed)
        return before[1] if before is not None and before[0] == connects else committed

    def stalled_ns(self, report: UplinkReport, now_ns: int) -> int:
        """Record the progress in `report`, and return how long the uplink has had pending work without
        delivering anything.
        """
        if self.delivered != report.acknowledged or (report.is_up and self.uplink.is_idle) or self.is_closed:
            self.delivered, self.delivered_ns = report.acknowledged, now_ns
        return now_ns - self.delivered_ns

    def observe_connects(self, report: UplinkReport, now_ns: int) -> None:
        """In a pair, give way if the partner connects with the same identity."""
        if self.paired is None or not self.spec.model.can_be_displaced():
            return
        if self.paired.observe_connects(report.connects, now_ns):
            _log.warning(
                "broker keeps ending the connection; leaving it to the partner",
                extra={"uplink": self.spec.name},
            )
