"""Uplinks of other packages: whatever they raise, the status says so, and everything else runs."""

from __future__ import annotations

import logging
from collections.abc import Callable
from typing import Final, TypeVar

from gateway.config.site import UplinkSpec
from gateway.core.bounded import Level
from gateway.core.driver import LinkState
from gateway.core.errors import LinkError
from gateway.pipeline.flow.uplink import TakesDocuments, Uplink, UplinkFeed, UplinkReport

_log = logging.getLogger("gateway.uplink")

T = TypeVar("T")


class FailedUplink:
    """Implements `Uplink` for one that could not be made. What is for it waits in the journal."""

    is_idle: Final = True

    def __init__(self, reason: str) -> None:
        self._report: Final = UplinkReport(state=LinkState.DOWN, address="", reason=reason, refusal=reason)

    def connect(self, feed: UplinkFeed) -> None:
        """Nothing is sent."""

    async def run(self) -> None:
        """There is nothing to do."""

    def wake(self) -> None:
        """As `connect`."""

    def report(self) -> UplinkReport:
        """Down, and why."""
        return self._report

    def levels(self) -> tuple[Level, ...]:
        """Nothing grows here."""
        return ()


class GuardedUplink:
    """Implements `Uplink` with one of a package. `run` is guarded by the supervisor."""

    def __init__(self, uplink: Uplink, spec: UplinkSpec) -> None:
        self._uplink: Final = uplink
        self._spec: Final = spec
        self._faults: dict[str, str] = {}  # by what it was asked last

    def connect(self, feed: UplinkFeed) -> None:
        """As `Uplink.connect`."""
        self._try("connect", lambda: self._uplink.connect(feed), None)

    async def run(self) -> None:
        """As `Uplink.run`."""
        await self._uplink.run()

    def wake(self) -> None:
        """As `Uplink.wake`: called where a driver hands over its values."""
        self._try("wake", self._uplink.wake, None)

    @property
    def is_idle(self) -> bool:
        """As `Uplink.is_idle`."""
        return self._try("is_idle", lambda: bool(self._uplink.is_idle), True)

    def report(self) -> UplinkReport:
        """Its own; or down, with what it raised."""
        failed = UplinkReport(state=LinkState.DOWN, address="")
        found = self._try("report", self._checked_report, failed)
        if not self._faults:
            return found
        asked, fault = next(iter(self._faults.items()))
        reason = f"its kind, {self._spec.kind}, fails at {asked}: {fault}"
        return UplinkReport(state=LinkState.DOWN, address=found.address, reason=reason, refusal=reason)

    def levels(self) -> tuple[Level, ...]:
        """Its own that fit their bounds."""
        return self._try("levels", self._checked_levels, ())

    async def publish_document(self, topic: bytes, payload: bytes) -> str | None:
        """As `TakesDocuments.publish_document`, if it takes any."""
        if not isinstance(self._uplink, TakesDocuments):
            raise LinkError(f"uplinks of kind {self._spec.kind} take no documents")
        return await self._uplink.publish_document(topic, payload)

    def _checked_report(self) -> UplinkReport:
        found: object = self._uplink.report()
        if not isinstance(found, UplinkReport):
            raise TypeError(f"found {type(found).__name__}, expected an UplinkReport")
        return found

    def _checked_levels(self) -> tuple[Level, ...]:
        found = tuple(self._uplink.levels())
        for level in found:
            if len(level.labels) + 1 != len(level.bound.labels):
                expected = (
                    f"a label for each of {level.bound.labels} behind the first, which names the uplink"
                )
                raise ValueError(f"{level.bound.noun}: found {level.labels}, expected {expected}")
        return found

    def _try(self, asked: str, ask: Callable[[], T], otherwise: T) -> T:
        try:
            found = ask()
        except Exception as error:  # noqa: BLE001 - a package may be anybody's; it is logged whole
            fault = f"{type(error).__name__}: {error}"
            if self._faults.get(asked) != fault:
                self._faults[asked] = fault
                facts = {"uplink": self._spec.name, "kind": self._spec.kind, "asked": asked}
                _log.error("uplink fails where it must not", extra=facts, exc_info=error)
            return otherwise
        if self._faults:
            self._faults.pop(asked, None)
        return found
