"""From what outstations send to the journal, and back: what is on disk is confirmed, and nothing else.

Where the journal does not follow, outstations are asked for nothing and shall report nothing: they keep their
events better than we could.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial
from typing import Final

import msgspec

from drivers.dnp3.device import Device
from drivers.dnp3.intake import QualityMark
from drivers.dnp3.task import Task
from drivers.dnp3.wire.events import AcknowledgementDue, Received
from drivers.dnp3.wire.master import MasterSession
from drivers.dnp3.wire.terms import Indications
from gateway.client.commit_acknowledger import CommitAcknowledger
from gateway.client.held_back import HeldBack
from gateway.core.batch import Cause
from gateway.core.bounded import Bound, Level
from gateway.core.clock import Clock
from gateway.core.ports import Sink

PATIENCE_NS: Final = 30_000_000_000
"""Then outstations are asked again although the journal has not what they said: where it failed and live
values pass without it (`on_failure: live_only`), it never will."""
# Limit (DNP3): Responses that wait while storage is blocked.
# Beyond: Responses are dropped, and all values are read again.
HELD_MAX: Final = 256
HELD: Final = Bound(
    noun="dnp3_held",
    unit="fragments",
    what="responses that wait for the storage",
    beyond="all values are read again",
    lost="dropped",
    labels=("link",),
)


class _Held(msgspec.Struct, frozen=True, eq=False):
    remote: Device
    received: Received | QualityMark


class JournalWriter:
    """Of one link. Its owner calls `on_deadline` at `deadline_ns`."""

    def __init__(
        self,
        link: str,
        *,
        sink: Sink,
        clock: Clock,
        remotes: Sequence[Device],
        wake: Callable[[], None],
        waits_for_disk: bool,
    ) -> None:
        """`wake()`: there is something to send. `waits_for_disk`: events are confirmed once committed."""
        self._sink: Final = sink
        self._clock: Final = clock
        self._remotes: Final = tuple(remotes)
        self._wake: Final = wake
        self._waits_for_disk: Final = waits_for_disk
        self._held: Final[HeldBack[_Held]] = HeldBack(link, sink, most=HELD_MAX)
        self._unsafe: Final[dict[Device, CommitAcknowledger[list[int]]]] = {
            remote: CommitAcknowledger(partial(self._confirm, remote.session)) for remote in remotes
        }
        self._paused_ns: int | None = None  # since when outstations are asked for nothing

    @property
    def deadline_ns(self) -> int | None:
        """When to look again whether storage takes values."""
        return self._held.deadline_ns

    def level(self) -> Level:
        """What is held."""
        return HELD.at(len(self._held), HELD_MAX, self._held.dropped)

    def take(self, remote: Device, received: Sequence[Received | QualityMark], now_ns: int) -> None:
        """Values of one outstation, and what is wrong with some, in their order."""
        if not self._held.must_wait():
            self._put(remote, received, now_ns)
        elif not self._held.add([_Held(remote, one) for one in received], now_ns):
            self._pause(now_ns)  # everything is asked for again when it goes on

    def give_up(self, remote: Device, event: AcknowledgementDue, now_ns: int) -> None:
        """The outstation reports it again, later: what waited here for storage is not needed."""
        self._held.keep(
            lambda one: (
                one.remote is not remote
                or isinstance(one.received, QualityMark)
                or one.received.number != event.number
            )
        )
        self._held.tell_behind(event.waited_ns)
        self._pause(now_ns)

    def connected(self, now_ns: int) -> None:
        """The link is up, and nobody was asked yet."""
        if self._sink.is_blocked():
            self._pause(now_ns)

    def disconnected(self) -> None:
        """The link is gone: what was not confirmed comes again."""
        self._held.take()

    def on_deadline(self, now_ns: int) -> None:
        """Storage may take values again."""
        if not self._held.is_due(now_ns):
            return
        since_ns = self._paused_ns
        is_behind = since_ns is not None and self._is_owing() and now_ns - since_ns < PATIENCE_NS
        if self._sink.is_blocked() or is_behind:
            self._held.look_later(now_ns)
            return
        for one in self._held.take():
            self._put(one.remote, [one.received], now_ns)
        if since_ns is not None:
            self._paused_ns = None
            self._tell_followed()
            for remote in self._remotes:
                remote.resume(now_ns)

    # --- parts ----------------------------------------------------------------------------------------------

    def _put(self, remote: Device, received: Sequence[Received | QualityMark], now_ns: int) -> None:
        intake, received_ns = remote.intake, self._clock.wall_ns()
        for one in received:
            if isinstance(one, QualityMark):
                intake.mark(one, received_ns=received_ns, monotonic_ns=now_ns)
                continue
            has_time = not one.indications & Indications.NEED_TIME
            task = one.token if isinstance(one.token, Task) else None
            cause = Cause.INTERROGATION if task is None else task.cause
            if task is not None and task.tell is not None:
                task.tell(one.objects)
            for objects in one.objects:
                intake.take(
                    objects,
                    cause=cause,
                    has_time=has_time,
                    received_ns=received_ns,
                    monotonic_ns=now_ns,
                    dated_from_ns=remote.report.dated_from_ns,
                )
        receipts = [
            self._sink.put(batch)
            for batch in intake.gathered.batches(received_ns=received_ns, monotonic_ns=now_ns)
        ]
        numbers = [one.number for one in received if isinstance(one, Received) and one.number]
        if numbers:
            unsafe = self._unsafe[remote]
            unsafe.enter(numbers, receipts if self._waits_for_disk else [])
            if len(unsafe):
                self._sink.commit_soon()  # the outstation sends no more until it is confirmed

    def _is_owing(self) -> bool:
        """Whether confirmations wait for the disk."""
        return any(map(len, self._unsafe.values()))

    def _confirm(self, session: MasterSession, found: Sequence[list[int]]) -> None:
        now_ns = self._clock.monotonic_ns()
        self._tell_followed()
        for numbers in found:
            for number in numbers:
                session.acknowledge(number, now_ns)
        self._wake()

    def _pause(self, now_ns: int) -> None:
        self._held.look_later(now_ns)
        if self._paused_ns is None:
            self._paused_ns = now_ns
            for remote in self._remotes:
                remote.pause()

    def _tell_followed(self) -> None:
        if self._paused_ns is None and not self._is_owing():
            self._held.tell_followed()
