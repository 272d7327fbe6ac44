"""Wrappers for third-party uplinks.

Their exceptions appear in the status while the rest of the gateway keeps running.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from typing import Final, TypeVar

import msgspec

from gateway.aio.tasks.cancellation import is_cancelling, stray_cancellation_as_error
from gateway.config.site import UplinkSpec
from gateway.core.bounded import QueueLevel
from gateway.core.driver import LinkState
from gateway.core.errors import LinkError
from gateway.pipeline.flow.outboxes.outbox import Outbox
from gateway.pipeline.flow.uplink import TakesDocuments, Uplink, UplinkFeed, UplinkReport

_log = logging.getLogger("gateway.uplink")

T = TypeVar("T")


class FailedUplink:
    """Placeholder for an `Uplink` that could not be created. Its data stays queued in the journal."""

    is_idle: Final = True

    def __init__(self, reason: str, *, is_rejected: bool = True) -> None:
        self._report: Final = UplinkReport(
            state=LinkState.DOWN,
            address="",
            reason=reason,
            error=reason,
            refusal=reason if is_rejected else "",
        )

    def connect(self, feed: UplinkFeed) -> None:
        """Ignore the feed, as nothing can be sent."""

    async def run(self) -> None:
        """Return immediately, as there is nothing to run."""

    def wake(self) -> None:
        """Ignore the notification, as nothing can be sent."""

    def report(self) -> UplinkReport:
        """Return a report with the state down and the reason for the failure."""
        return self._report

    def levels(self) -> tuple[QueueLevel, ...]:
        """Return no queue levels, as there are no queues."""
        return ()


class GuardedUplink:
    """Wraps a third-party `Uplink` and catches its exceptions.

    Those of `run` are handled by the supervisor.
    """

    def __init__(self, uplink: Uplink, spec: UplinkSpec) -> None:
        self._uplink: Final = uplink
        self._spec: Final = spec
        self._errors: dict[str, str] = {}  # method name → error from its last call
        self._outboxes: list[Outbox] = []

    def connect(self, feed: UplinkFeed) -> None:
        """Connect the wrapped uplink to its feed, recording any exception."""
        self._outboxes = [outbox for lane in feed.lanes for outbox in lane]
        self._try("connect", lambda: self._uplink.connect(feed), None)

    async def run(self) -> None:
        """Run the wrapped uplink. If it ends without being cancelled, requeue its entries and raise."""
        self._errors.pop("run", None)
        try:
            with stray_cancellation_as_error():
                await self._uplink.run()
            if not is_cancelling():
                raise RuntimeError("run() returned, expected it to send until it is cancelled")
        except Exception as error:
            if not is_cancelling():  # otherwise a successor may already have taken entries
                self._errors["run"] = f"{type(error).__name__}: {error}"
                for outbox in self._outboxes:
                    for entry in outbox.unconfirmed():
                        outbox.requeue(entry)
            raise

    def wake(self) -> None:
        """Wake the wrapped uplink, recording any exception. Called while a driver submits its values."""
        self._try("wake", self._uplink.wake, None)

    @property
    def is_idle(self) -> bool:
        """Whether the wrapped uplink is idle. True if the check raises an exception."""
        return self._try("is_idle", lambda: bool(self._uplink.is_idle), True)

    def report(self) -> UplinkReport:
        """Return the uplink's report, or a down report with the error if one of its methods is failing."""
        failed = UplinkReport(state=LinkState.DOWN, address="")
        report = self._try("report", self._checked_report, failed)
        if not self._errors:
            return report
        method, message = next(iter(self._errors.items()))
        reason = f"the {self._spec.kind} plug-in failed in {method}: {message}"
        return msgspec.structs.replace(report, state=LinkState.DOWN, reason=reason, refusal=reason)

    def levels(self) -> tuple[QueueLevel, ...]:
        """Return the uplink's queue levels, or none if they are invalid or the call fails."""
        return self._try("levels", self._checked_levels, ())

    async def publish_document(self, topic: bytes, payload: bytes) -> str | None:
        """Publish a document through the wrapped uplink.

        Raise `LinkError` if it does not support documents.
        """
        if not isinstance(self._uplink, TakesDocuments):
            raise LinkError(f"uplinks of kind {self._spec.kind} do not support documents")
        return await self._uplink.publish_document(topic, payload)

    def _checked_report(self) -> UplinkReport:
        report: object = self._uplink.report()
        if not isinstance(report, UplinkReport):
            raise TypeError(f"found {type(report).__name__}, expected an UplinkReport")
        return report

    def _checked_levels(self) -> tuple[QueueLevel, ...]:
        levels = tuple(self._uplink.levels())
        for level in levels:
            if len(level.labels) + 1 != len(level.bound.labels):
                expected = (
                    f"a label for each of {level.bound.labels} except the first, which names the uplink"
                )
                raise ValueError(f"{level.bound.noun}: found {level.labels}, expected {expected}")
        return levels

    def _try(self, method: str, call: Callable[[], T], otherwise: T) -> T:
        try:
            result = call()
        # third-party code may raise anything; the traceback is logged
        except Exception as error:  # noqa: BLE001
            message = f"{type(error).__name__}: {error}"
            if self._errors.get(method) != message:
                self._errors[method] = message
                facts = {"uplink": self._spec.name, "kind": self._spec.kind, "asked": method}
                _log.error("uplink plug-in raised an unexpected exception", extra=facts, exc_info=error)
            return otherwise
        if self._errors:
            self._errors.pop(method, None)
        return result
