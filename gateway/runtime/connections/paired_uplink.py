"""Runs an uplink on a gateway of a redundant pair."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Final, Protocol, runtime_checkable

import msgspec

from gateway.aio.duty_changes import running, until
from gateway.core.bounded import QueueLevel
from gateway.core.contracts.abilities import implements
from gateway.core.driver import LinkState
from gateway.core.errors import LinkError
from gateway.core.pair.duty import Output, OutputGate
from gateway.pipeline.flow.outboxes.outbox import DeliveryEntry
from gateway.pipeline.flow.uplink import RetainsMessages, TakesDocuments, Uplink, UplinkFeed, UplinkReport
from gateway.runtime.displacement import Displacement

CONFIRM_S: Final = 1.0  # the time that a new standby waits for the confirmation of its last live records


@runtime_checkable
class RecallsRecords(Protocol):
    """An outbox that knows when its uplink must not retransmit the unconfirmed records."""

    on_recall: Callable[[], None]  # called when `needs_recall` is true

    def needs_recall(self) -> bool:
        """Return whether live records wait for a reconnect, and the partner may have published newer ones."""
        ...


@runtime_checkable
class PassesReplies(Protocol):
    """An uplink whose responses to commands outlast it."""

    def pass_replies_to(self, successor: Uplink) -> None:
        """Send the unconfirmed responses, and all later ones, through the uplink that replaces this one."""
        ...


@runtime_checkable
class AbandonsReplies(Protocol):
    """An uplink whose responses to commands end with it, because its session moves to the partner."""

    def abandon_replies(self, on_lost: Callable[[int], None]) -> None:
        """Report the number of unconfirmed responses, and each later one."""
        ...


class PairedUplink:
    """Opens an uplink only when the duty allows it, and takes back live records that may be outdated.

    It would otherwise retry them later, and replace the partner's newer values.
    """

    def __init__(
        self,
        create: Callable[[], Uplink],
        *,
        gate: OutputGate,
        needs: Output | None,
        reset: Callable[[], None],
        on_lost: Callable[[int], None],
    ) -> None:
        """Without `needs`, the uplink stays connected. `reset()` takes back its rejected messages.

        `on_lost(count)` lists responses to commands as lost.
        """
        self.generation = 0  # increases whenever the uplink is replaced
        self._create: Final = create
        self._gate: Final = gate
        self._needs: Final = needs
        self._reset: Final = reset
        self._on_lost: Final = on_lost
        self._displacement: Final = Displacement(gate)
        self._uplink = create()
        self._feed: UplinkFeed
        self._outboxes: list[RecallsRecords] = []
        self._changed: Final = asyncio.Event()

    @property
    def is_closed(self) -> bool:
        """Whether the duty keeps the uplink closed."""
        if self._needs is None:
            return False
        return not self._gate.allows(self._needs) or self._displacement.is_displaced

    def observe_connects(self, connects: int, now_ns: int) -> bool:
        """Close the uplink and return True if the partner seems to connect with the same identity."""
        if is_displaced := self._displacement.observe(connects, now_ns):
            self._changed.set()
        return is_displaced

    async def run(self) -> None:
        """As `Uplink.run`."""
        while True:
            await until(self._gate, lambda: not self.is_closed)
            async with running(self._uplink.run()):
                await self._until_replacement()
            for lane in self._feed.lanes:
                for outbox in lane:
                    outbox.offline()
            for entry in self._unconfirmed():
                entry.outbox.requeue(entry)
            self._reset()
            self.generation += 1
            previous, self._uplink = self._uplink, self._create()
            if implements(previous, PassesReplies):
                previous.pass_replies_to(self._uplink)
            elif implements(previous, AbandonsReplies):
                previous.abandon_replies(self._on_lost)
            self._uplink.connect(self._feed)

    async def _until_replacement(self) -> None:
        gate = self._gate
        while self._needs is None:
            await until(gate, lambda: gate.allows(Output.PUBLISH))
            while gate.allows(Output.PUBLISH):
                if any(outbox.needs_recall() for outbox in self._outboxes):
                    return
                await self._until_change()
            entries = self._unconfirmed()
            if entries and self._uplink.report().is_up:
                await asyncio.sleep(CONFIRM_S)
            if any(entry.counts is not None for entry in entries):
                return
        while not self.is_closed:
            await self._until_change()

    async def _until_change(self) -> None:
        self._changed.clear()
        unsubscribe = self._gate.on_change(self._changed.set)
        try:
            await self._changed.wait()
        finally:
            unsubscribe()

    def _unconfirmed(self) -> list[DeliveryEntry]:
        return [entry for lane in self._feed.lanes for outbox in lane for entry in outbox.unconfirmed()]

    def connect(self, feed: UplinkFeed) -> None:
        """As `Uplink.connect`."""
        self._feed = feed
        self._outboxes = [box for lane in feed.lanes for box in lane if isinstance(box, RecallsRecords)]
        for outbox in self._outboxes:
            outbox.on_recall = self._changed.set
        self._uplink.connect(feed)

    def wake(self) -> None:
        """As `Uplink.wake`."""
        self._uplink.wake()

    @property
    def is_idle(self) -> bool:
        """As `Uplink.is_idle`."""
        return self._uplink.is_idle

    def report(self) -> UplinkReport:
        """As `Uplink.report`."""
        report = self._uplink.report()
        if not self.is_closed:
            return report
        return msgspec.structs.replace(
            report, state=LinkState.DOWN, reason="only the active gateway connects"
        )

    def levels(self) -> tuple[QueueLevel, ...]:
        """As `Uplink.levels`."""
        return self._uplink.levels()

    async def publish_document(self, topic: bytes, payload: bytes) -> str | None:
        """As `TakesDocuments.publish_document`."""
        if not implements(self._uplink, TakesDocuments):
            raise LinkError("this uplink does not send single messages")
        return await self._uplink.publish_document(topic, payload)

    async def publish_retained(self, topic: bytes, payload: bytes) -> str | None:
        """As `RetainsMessages.publish_retained`."""
        if not implements(self._uplink, RetainsMessages):
            raise LinkError("this uplink does not retain messages")
        return await self._uplink.publish_retained(topic, payload)
