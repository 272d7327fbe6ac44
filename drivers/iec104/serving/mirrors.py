"""Puts the return information of a command, its mirror, between its confirmation and its termination."""

from __future__ import annotations

import asyncio
import math
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from typing import Final, Protocol

from drivers.iec104.information import SWITCHES
from drivers.iec104.serving.event_encoder import FIRST_CP56_TYPE, time_tag
from drivers.iec104.serving.returns import Commanded, Returns
from drivers.iec104.serving.served import Send, ServedObject, has_time
from drivers.iec104.timestamps import SUBSTITUTED, UNRELIABLE_TIME, Zone
from drivers.iec104.wire.asdu import Asdu
from drivers.iec104.wire.terms import Cause
from drivers.iec104.wire.timetag import CP24_SIZE
from gateway.aio.tasks.waiting import wait_at_most
from gateway.core import quality as q
from gateway.core.acceptance import Termination, awaiting_termination
from gateway.core.clock import NS_PER_S, Clock
from gateway.core.point import Value
from gateway.core.quality import Quality

HOLD_S: Final = 1.0  # the longest that a mirror, and the events behind it, wait for the confirmation
CHANGE_NS: Final = 2 * NS_PER_S  # the longest that a termination waits for an output
POLL_S: Final = 0.2  # the same if the tag has the value already, so that it may report nothing
TERMINATION_NS: Final = 4 * NS_PER_S  # the longest that it then waits for the station's own
READ_NS: Final = NS_PER_S  # before the timeout, the device is read, in case it is polled slowly
_SINGLE_PRECISION: Final = 2.0**-23
_POSITIONS: Final = frozenset({"single", "double"})
_SET_POINTS: Final = frozenset({"normalized", "scaled", "float"})


class Host(Protocol):
    """The connection of the client that sends the commands."""

    def has_waiting_events(self, *, only_status: bool) -> bool:
        """Return whether events remain to be sent."""
        ...

    def send(self, asdu: Asdu) -> None:
        """Send an ASDU ahead of any waiting events."""
        ...

    def wake(self) -> None:
        """Schedule the sending of events."""
        ...


class Mirror:
    """The mirror of one command in progress."""

    def __init__(
        self, served: ServedObject, value: Value, commanded: Commanded, termination: Termination
    ) -> None:
        self.served: Final = served
        self.value: Final = value
        self.commanded: Final = commanded
        self.termination: Final = termination  # the device's own
        self.is_sent: Final = asyncio.Event()
        self.is_replaced: Final = asyncio.Event()  # the client has sent the object's next command
        self.is_held = True  # until the confirmation is sent
        self.is_required = False  # the command fails unless the object reaches the commanded state
        self.timer: asyncio.TimerHandle | None = None  # ends the hold
        self.until_ns = commanded.since_ns  # when its return information ends

    def elements_in(self, asdu: Asdu) -> list[object]:
        """Return the first element of each return information of the object in an ASDU of events."""
        if asdu.cause != Cause.RETURN_REMOTE or asdu.common_address != self.served.common_address:
            return []
        rows = zip(asdu.addresses, asdu.columns[0], strict=True)
        return [element for address, element in rows if address == self.served.address]


class Mirrors:
    """The commands in progress on one connection."""

    def __init__(
        self,
        host: Host,
        *,
        returns: Returns,
        read: Callable[[ServedObject], tuple[Value, Quality, int | None]],
        read_device: Callable[[str], object],
        zone: Zone,
        clock: Clock,
    ) -> None:
        """`read` returns an object's current value, quality and native flags. `read_device` renews them."""
        self._host: Final = host
        self._returns: Final = returns
        self._read: Final = read
        self._read_device: Final = read_device
        self._zone: Final = zone
        self._clock: Final = clock
        self._expected: Final[list[Mirror]] = []  # commands that are not terminated yet

    @contextmanager
    def expect(self, served: ServedObject, value: Value, *, state: int | None) -> Iterator[Mirror]:
        """Watch for the mirror of a command while it is executed. `state` is as in `Commanded`."""
        commanded = self._returns.begin(served, state, self._clock.monotonic_ns())
        for earlier in self._expected:
            if earlier.served.point.name == served.point.name:
                earlier.is_replaced.set()
        with awaiting_termination(Termination()) as termination:
            mirror = Mirror(served, value, commanded, termination)
            self._expected.append(mirror)
            try:
                if state is not None and not served.is_command_only:
                    mirror.is_required = served.shows_position and not q.is_bad(self._read(served)[1])
                    if self._has_value(mirror):  # nothing will move, so a change would be a trip
                        commanded.until_ns = commanded.since_ns
                    elif mirror.is_required and served.family.name == "double":
                        has_arrived = partial(self._has_value, mirror)
                        self._returns.travelling[commanded] = served.point.name, has_arrived
                yield mirror
            finally:
                self._returns.travelling.pop(commanded, None)
                self._expected.remove(mirror)
                self._returns.end(commanded, mirror.until_ns)
                self.release(mirror)

    def is_moving(self, served: ServedObject) -> bool:
        """Return whether a switch is on its way to the state of a double command, of whichever client."""
        travelling = self._returns.travelling.values()
        return any(name == served.point.name and not has_arrived() for name, has_arrived in travelling)

    def admit(self, asdu: Asdu) -> bool:
        """Return whether an ASDU of events may be sent now. If so, the caller must send it."""
        if not self._expected:
            return True
        mirrors = {mirror: found for mirror in self._expected if (found := mirror.elements_in(asdu))}
        held = [mirror for mirror in mirrors if mirror.is_held]
        for mirror in held:
            mirror.timer = mirror.timer or asyncio.get_running_loop().call_later(HOLD_S, self.release, mirror)
        for mirror, elements in () if held else mirrors.items():
            if any(map(mirror.commanded.is_reached, elements)):
                mirror.is_sent.set()
        return not held

    async def complete(self, mirror: Mirror) -> bool:
        """Wait for the end of a confirmed command, and return whether its termination is positive."""
        served, now_ns = mirror.served, self._clock.monotonic_ns()
        self._returns.confirm(served, mirror.commanded)
        timeout_ns = max(mirror.commanded.since_ns + served.travel_ns, now_ns + CHANGE_NS)
        if mirror.is_required or mirror.termination.is_expected:
            wait_ns = timeout_ns
        else:
            wait_ns = now_ns + (CHANGE_NS if self._can_show(mirror) else 0)
        is_positive = await self._wait(mirror, wait_ns)
        self._returns.travelling.pop(mirror.commanded, None)
        # An output may be read later than its termination, but a position that is overdue has failed.
        is_over = mirror.is_required or not is_positive or self._has_value(mirror)
        mirror.until_ns = self._clock.monotonic_ns() + 1 if is_over else timeout_ns
        # A station can still fail a command after the state has arrived.
        termination = mirror.termination
        until_ns = min(timeout_ns, self._clock.monotonic_ns() + TERMINATION_NS)
        while is_positive and termination.is_pending and self._clock.monotonic_ns() < until_ns:
            if mirror.is_replaced.is_set():
                break
            await wait_at_most(POLL_S / 4, mirror.is_replaced)
        return is_positive and termination.is_positive is not False

    async def _wait(self, mirror: Mirror, until_ns: int) -> bool:
        served, termination = mirror.served, mirror.termination
        is_switch, read_ns = served.family.name in SWITCHES, until_ns - READ_NS
        has_waited = False
        while termination.is_positive is not False:
            now_ns = self._clock.monotonic_ns()
            if mirror.is_sent.is_set():
                return True
            if (
                has_waited
                and self._has_value(mirror)
                and not self._host.has_waiting_events(only_status=is_switch)
            ):
                if not is_switch:  # another event of a switch would be logged as another operation
                    self._host.send(self._current(served))
                return True
            if now_ns >= min(until_ns, mirror.commanded.until_ns):  # a later command may have ended it
                return not mirror.is_required or self._has_value(mirror)
            if termination.is_positive and not mirror.is_required:
                until_ns = min(until_ns, now_ns + (CHANGE_NS if self._can_show(mirror) else 0))
            if mirror.is_required and now_ns >= read_ns:
                read_ns = until_ns
                self._read_device(served.source_device)
            await wait_at_most(min(POLL_S, (until_ns - now_ns) / NS_PER_S), mirror.is_sent)
            has_waited = True
        return False

    def release(self, mirror: Mirror) -> None:
        """Let a mirror and the events behind it pass. Call it once the confirmation is sent."""
        mirror.is_held = False
        if mirror.timer is not None:
            mirror.timer.cancel()
            self._host.wake()

    def _can_show(self, mirror: Mirror) -> bool:
        """Return whether the object has a value from which the end of the command follows."""
        served = mirror.served
        if served.family.name in _SET_POINTS:
            return served.send is Send.SPONTANEOUS and not served.is_command_only
        return mirror.commanded.state is not None and not served.is_command_only

    def _has_value(self, mirror: Mirror) -> bool:
        if not self._can_show(mirror):
            return False
        served = mirror.served
        value, quality, native = self._read(served)
        if served.family.name in _POSITIONS:
            return mirror.commanded.is_reached(served.elements(served.event_type, value, quality, native)[0])
        if not q.is_good(q.of_value(quality)):
            return False
        if not isinstance(value, int | float) or not isinstance(mirror.value, int | float):
            return value == mirror.value
        return math.isclose(value, mirror.value, rel_tol=_SINGLE_PRECISION)

    def _current(self, served: ServedObject) -> Asdu:
        type_id = served.event_type
        fields = served.elements(type_id, *self._read(served))
        if has_time(type_id):
            quality = SUBSTITUTED | (q.GOOD if self._clock.is_synchronised() else UNRELIABLE_TIME)
            time = time_tag(self._zone, self._clock.wall_ns(), quality)
            fields = (*fields, time if type_id >= FIRST_CP56_TYPE else time[:CP24_SIZE])
        columns = tuple([(field,) for field in fields])
        return Asdu(type_id, Cause.RETURN_REMOTE, served.common_address, (served.address,), columns)
