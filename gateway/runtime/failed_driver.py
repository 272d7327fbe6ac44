"""Stands for a driver that could not be made: the status says why, and the other links run."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Final

from gateway.core.bounded import Level
from gateway.core.command import Command, CommandResult, Outcome, RefusalCause
from gateway.core.driver import LinkReport, LinkState
from gateway.core.point import Layout
from gateway.core.snapshot import Snapshot
from gateway.pipeline.flow.delivery_queue import DeliveryQueue


class FailedDriver:
    """Implements `LinkDriver`. Its tags have no value: nothing was ever read."""

    frames: Final = None

    def __init__(self, address: str, reason: str) -> None:
        self._report: Final = LinkReport(state=LinkState.DOWN, address=address, reason=reason)

    async def run(self) -> None:
        """There is nothing to do."""

    def report(self, now_ns: int) -> LinkReport:  # noqa: ARG002 - nothing changes
        """Down, and why."""
        return self._report

    def levels(self) -> tuple[Level, ...]:
        """Nothing grows here."""
        return ()

    def offline_reason(self, device: str) -> str:  # noqa: ARG002 - as for all of them
        """Why there is no driver."""
        return self._report.reason

    async def execute(self, command: Command, on_sent: Callable[[], None]) -> CommandResult:  # noqa: ARG002 - nothing is sent
        """Refused."""
        return command.result(Outcome.REJECTED, self._report.reason, cause=RefusalCause.OFFLINE)


class FailedServer:
    """Implements `PointServer`. Nobody can connect to it."""

    frames: Final = None
    points: Final = 0

    def __init__(self, address: str, reason: str) -> None:
        self.feeds: Final[Mapping[str, DeliveryQueue]] = {}
        self._report: Final = LinkReport(state=LinkState.DOWN, address=address, reason=reason)

    def bind(self, look: Callable[[Layout], Snapshot]) -> None:
        """There is nobody who could see values."""

    async def run(self) -> None:
        """There is nothing to do."""

    def report(self, now_ns: int) -> LinkReport:  # noqa: ARG002 - nothing changes
        """Down, and why."""
        return self._report

    def levels(self) -> tuple[Level, ...]:
        """Nothing grows here."""
        return ()
