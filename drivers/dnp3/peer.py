"""One master of the outstation: its session, its events, its controls, over whichever connection it uses."""

from __future__ import annotations

import asyncio
import logging
from collections import Counter
from collections.abc import Callable, Collection, Coroutine, Mapping, Sequence
from pathlib import Path
from typing import Any, Final, Protocol

import msgspec

from drivers.dnp3.answering import TIME_HOLDS_NS, Policy, RequestHandler
from drivers.dnp3.classes import Classes
from drivers.dnp3.database import StaticData
from drivers.dnp3.file_server import FileServer
from drivers.dnp3.freezing import Freezer
from drivers.dnp3.keys import KeyFault, write_keys
from drivers.dnp3.notes import OutstationEvents
from drivers.dnp3.operating import Operator, Outputs
from drivers.dnp3.outstation_link import taker
from drivers.dnp3.reporting import WINDOW, EventsOf, MastersTime, Reporter, done
from drivers.dnp3.timestamps import time_ms
from drivers.dnp3.wire.event_buffer import CLASSES, EventBuffer
from drivers.dnp3.wire.events import (
    Asked,
    Confirmed,
    Declined,
    Deselected,
    Event,
    KeysChanged,
    Unauthenticated,
    Unconfirmed,
)
from drivers.dnp3.wire.objects import Objects
from drivers.dnp3.wire.outstation import OutstationSession
from drivers.dnp3.wire.secure_outstation import SecureOutstationSession
from drivers.dnp3.wire.terms import Indications
from gateway.aio.listener import Network, is_in
from gateway.core.bounded import Level
from gateway.core.clock import Clock
from gateway.core.ports import CommandService
from gateway.core.tasks import Launch
from gateway.pipeline.flow.delivery_queue import DeliveryQueue

_log = logging.getLogger("gateway.dnp3")
_NOTHING: Final = Indications(0)
_SAID_NS: Final = 60_000_000_000


class OutstationState(msgspec.Struct, frozen=True, kw_only=True):
    """What all masters of an outstation share. `paths`: of files, by name."""

    name: str  # with that of the link, as issuers have it
    outstation: str  # its own, where there are several
    local: int  # its address
    data: StaticData
    outputs: Outputs
    events_of: EventsOf
    policy: Policy
    paths: Mapping[str, Path]
    read: Callable[[Callable[[], Any]], Coroutine[Any, Any, Any]]
    fragment_size: int
    command_service: CommandService
    launch: Launch
    clock: Clock
    refused: Counter[str]
    notes: OutstationEvents
    freezer: Freezer
    keys: Path | None = None  # the file with update keys, where an authority may change them


class MasterLine(Protocol):
    """The `Line` that a master talks over."""

    def wake(self) -> None: ...

    def give_way(self, master: Master, successor: str) -> None: ...


class Master:
    """As `answering.Host`. Its session and its buffers outlive connections."""

    def __init__(
        self,
        name: str,
        remote: int,
        networks: Collection[Network],
        station: OutstationState,
        make_session: Callable[[EventBuffer], OutstationSession],
    ) -> None:
        """`remote`: its address. `networks`: where it connects from; empty: from anywhere."""
        self.name: Final = name
        self.local: Final = station.local
        self.freezer: Final = station.freezer
        self.remote: Final = remote
        self.line: MasterLine | None = None  # the one that it uses
        self.quiet_ns = 0  # until then nothing more is said of its changing connections; monotonic
        self._networks: Final = tuple(networks)
        self._station: Final = station
        self._clock: Final = station.clock
        self._time: MastersTime | None = None
        self._is_load_due = False
        self._unproven_ns = 0  # until then no more is said of it
        buffer = EventBuffer((WINDOW, WINDOW, WINDOW))
        buffer.refill = self._refill
        classes = Classes(station.data)
        self.session: Final = make_session(buffer)
        self._reporters: Final = {
            taker(name, number, station.outstation): Reporter(
                number,
                buffer,
                events_of=station.events_of,
                class_of=classes.of,
                deadband_of=station.data.deadband_of,
                changes=lambda: classes.changes + station.data.changes,
                now_ns=self._clock.monotonic_ns,
                wake=self.wake,
            )
            for number in CLASSES
        }
        self.operator: Final = Operator(
            command_service=station.command_service,
            launch=station.launch,
            issuer=f"{station.name}:{name}",
            outputs=station.outputs,
            answer=self.answer,
            told=station.notes.controlled,
            refused=lambda status: self._refuse(f"status {status} {status.name.lower().replace('_', ' ')}"),
        )
        self._file_server: Final = (
            FileServer(station.paths, read=station.read, fragment_size=station.fragment_size)
            if station.paths
            else None
        )
        self._requests: Final = RequestHandler(
            self,
            data=station.data,
            classes=classes,
            freezer=station.freezer,
            operator=self.operator,
            file_server=self._file_server,
            policy=station.policy,
            clock=station.clock,
            launch=station.launch,
            refused=self._refuse,
        )

    def holds(self, host: str) -> bool:
        """Whether it may connect from there."""
        return not self._networks or is_in(host, self._networks)

    def feeds(self) -> Mapping[str, DeliveryQueue]:
        """What it is still to be told, by taker."""
        return {name: one.feed for name, one in self._reporters.items()}

    def levels(self) -> tuple[Level, ...]:
        """What is bounded here."""
        return tuple(one.level(name) for name, one in self._reporters.items())

    # Its connection

    def begin(self) -> None:
        """Load the first events: a master that calls, asks once and hangs up shall have them."""
        for one in self._reporters.values():
            one.feed.online()

    def online(self, line: MasterLine) -> None:
        """It talks over this line from now on."""
        self.line = line
        self.look_at_clock()
        for one in self._reporters.values():
            one.feed.online()

    def offline(self) -> None:
        """It is gone. What it did not confirm stays in its buffer; what finds no room there stays on disk."""
        self.line = None
        self.wake()
        if self._file_server is not None:
            self._file_server.close()

    def wake(self) -> None:
        """There may be something to say."""
        if self.line is not None:
            self.line.wake()
        elif not self._is_load_due:
            self._is_load_due = True
            asyncio.get_running_loop().call_soon(self._load)

    def _load(self) -> None:
        self._is_load_due = False
        if self.line is None:
            for one in self._reporters.values():
                one.load()

    def _refill(self) -> None:
        for one in self._reporters.values():
            one.fill()

    # What it does

    def take(self, event: Event) -> None:
        """Something that its session tells."""
        if isinstance(event, Confirmed):
            done(event.tokens)
        elif isinstance(event, Asked):
            self._requests.take(event)
        elif isinstance(event, Declined):
            self.operator.decline(event.objects, event.status)
        elif isinstance(event, Deselected):
            self.operator.deselect(event.number)
        elif isinstance(event, Unconfirmed):
            self._refuse("events not confirmed in time")
        elif isinstance(event, Unauthenticated):
            self._refuse("not authenticated")
            now_ns = self._clock.monotonic_ns()
            if now_ns >= self._unproven_ns:  # whoever tries keys would fill the log
                self._unproven_ns = now_ns + _SAID_NS
                facts = {"master": self.name, "reason": event.reason}
                _log.warning("a master did not prove who it is", extra=facts)
        elif isinstance(event, KeysChanged) and self._station.keys is not None:
            self._station.launch("dnp3 keys", self._keep_keys(event, self._station.keys))

    async def _keep_keys(self, changed: KeysChanged, path: Path) -> None:
        """New update keys are on disk before the master hears of it."""
        fault, now_ms = "", time_ms(self._clock.wall_ns())
        try:
            await self._station.read(
                lambda: write_keys(path, self.remote, changed.user, changed.credential, now_ms)
            )
        except KeyFault as error:
            fault = str(error)
            _log.error("update keys cannot be written", extra={"master": self.name, "reason": fault})
        if changed.is_awaited and isinstance(self.session, SecureOutstationSession):
            self.session.keys_kept(changed, self._clock.monotonic_ns(), is_kept=not fault)
            self.wake()

    def _refuse(self, reason: str) -> None:
        self._station.refused[reason] += 1

    # Host of its requests

    def answer(self, asked: Asked, objects: Sequence[Objects], refusal: Indications = _NOTHING) -> bool:
        """As `answering.Host`."""
        is_awaited = self.session.answer(asked.number, self._clock.monotonic_ns(), objects, refusal)
        self.wake()
        return is_awaited

    def restart(self) -> None:
        """As `answering.Host`: the answer is queued already, and says nothing of it yet."""
        _log.info("a master restarts the outstation", extra={"master": self.name})
        self.session.restart()
        self.wake()

    # The time

    def set_time(self, said: MastersTime) -> None:
        """As `answering.Host`."""
        self._time = said
        self.look_at_clock()

    def look_at_clock(self) -> None:
        """Ask for the time while ours is not good; what the master said is good for a while."""
        time, is_ours_good = self._time, self._clock.is_synchronised()
        if time is not None and self._clock.monotonic_ns() - time.at_ns > TIME_HOLDS_NS:
            time = None
        needs = self._station.policy.takes_clock and not is_ours_good and time is None
        self.session.state = Indications.NEED_TIME if needs else _NOTHING
        for one in self._reporters.values():
            one.masters_time = None if is_ours_good else self._time
