"""Placeholders for a driver or server that could not be created, or must stay closed.

They report the reason while other links keep running.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable, Mapping
from typing import Final

from gateway.core.bounded import QueueLevel
from gateway.core.command import Command, CommandResult, Outcome, RejectionCause
from gateway.core.driver import CompiledLink, DeviceReport, LinkReport, LinkState
from gateway.core.point import Layout
from gateway.core.ports import Sink
from gateway.core.snapshot import Snapshot
from gateway.pipeline.flow.outboxes.delivery_queue import DeliveryQueue

_STORAGE_POLL_S: Final = 0.2


class FailedDriver:
    """A `LinkDriver` that is permanently down. Its tags never have a value."""

    frames: Final = None

    def __init__(self, address: str, reason: str, devices: Iterable[str] = ()) -> None:
        reports = tuple(DeviceReport(name=name, state="unknown") for name in devices)
        self._report: Final = LinkReport(
            state=LinkState.DOWN, address=address, reason=reason, devices=reports
        )

    async def run(self) -> None:
        """Return immediately, as there is nothing to run."""

    def report(self, now_ns: int) -> LinkReport:  # noqa: ARG002 - the report is constant
        """Return a report with the state down and the reason for the failure."""
        return self._report

    def levels(self) -> tuple[QueueLevel, ...]:
        """Return no queue levels, as there are no queues."""
        return ()

    def offline_reason(self, device: str) -> str:  # noqa: ARG002 - the same for all devices
        """Return the reason why the driver could not be created."""
        return self._report.reason

    # nothing is sent
    async def execute(self, command: Command, on_sent: Callable[[], None]) -> CommandResult:  # noqa: ARG002
        """Reject the command, because the link is offline."""
        return command.result(Outcome.REJECTED, self._report.reason, cause=RejectionCause.OFFLINE)


class StoppedDriver(FailedDriver):
    """Replaces the driver of a link whose key, certificate or password is unusable."""

    def __init__(self, parts: CompiledLink, reason: str, put_gap: Callable[[], None], sink: Sink) -> None:
        devices = dict.fromkeys(layout.device for layout in parts.layouts)
        super().__init__(parts.link.model.peer(), reason, devices)
        self._put_gap: Final = put_gap
        self._sink: Final = sink

    async def run(self) -> None:
        """Mark the link's tags as bad, once the journal has room."""
        while self._sink.is_blocked():  # noqa: ASYNC110 - a sink has no event
            await asyncio.sleep(_STORAGE_POLL_S)
        self._put_gap()


class ClosedDriver(FailedDriver):
    """Replaces the driver of an exclusive link while this gateway of a pair must not open it."""

    reason = "only the active gateway opens this link"

    def __init__(self, parts: CompiledLink) -> None:
        devices = dict.fromkeys(layout.device for layout in parts.layouts)
        super().__init__(parts.link.model.peer(), self.reason, devices)


class DisabledDriver(ClosedDriver):
    """Replaces the driver of a link whose devices are all disabled."""

    reason = "all its devices are disabled"


class FailedServer:
    """A `PointServer` that is permanently down and accepts no connections."""

    frames: Final = None
    points: Final = 0

    def __init__(self, address: str, reason: str) -> None:
        self.feeds: Final[Mapping[str, DeliveryQueue]] = {}
        self._report: Final = LinkReport(state=LinkState.DOWN, address=address, reason=reason)

    def bind(self, look: Callable[[Layout], Snapshot]) -> None:
        """Ignore the value source, as there are no clients."""

    async def run(self) -> None:
        """Return immediately, as there is nothing to run."""

    def report(self, now_ns: int) -> LinkReport:  # noqa: ARG002 - the report is constant
        """Return a report with the state down and the reason for the failure."""
        return self._report

    def levels(self) -> tuple[QueueLevel, ...]:
        """Return no queue levels, as there are no queues."""
        return ()
