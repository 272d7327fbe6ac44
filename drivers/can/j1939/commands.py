"""Carries out commands: signals in messages to a device, short or long, and clearing its faults."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection, Sequence
from typing import Final

from drivers.can.j1939.address import ClearAddress
from drivers.can.j1939.requests import ANSWER_NS, Requests
from drivers.can.j1939.station import J1939Device
from drivers.can.protocol import NEVER_NS, Sender
from drivers.can.signals.encoding import raw_of
from drivers.can.signals.plan import WritableSignal
from drivers.can.signals.sending import MessageSender
from drivers.can.wire.frame import Frame
from drivers.can.wire.j1939.identifier import DM3, DM11, GLOBAL, has_destination, join, split
from drivers.can.wire.j1939.sending import NotSent, Outcome
from drivers.can.wire.j1939.transport import Transport
from gateway.core import command as results
from gateway.core.clock import Clock
from gateway.core.command import Command, CommandResult, RefusalCause
from gateway.core.errors import LinkError
from gateway.core.point import Value

FRAME_BYTES_MAX: Final = 8
CLEARS: Final = {"dm3": DM3, "dm11": DM11}
"""What a device is asked for to clear its faults (J1939-73 §5.7.3, §5.7.11)."""


class Commands:
    """Of one bus. `put` sends frames without waiting."""

    def __init__(
        self,
        stations: Collection[J1939Device],
        *,
        transport: Transport,
        requests: Requests,
        sender: Sender,
        clock: Clock,
        put: Callable[[Sequence[Frame]], None],
    ) -> None:
        self._transport: Final = transport
        self._requests: Final = requests
        self._sender: Final = sender
        self._clock: Final = clock
        self._put: Final = put
        self._outcomes: Final[dict[int, asyncio.Future[Outcome]]] = {}
        self._senders: Final[list[tuple[J1939Device, MessageSender]]] = []
        self._writable: Final[dict[tuple[str, str], tuple[MessageSender, WritableSignal]]] = {}
        self._clears: Final[dict[tuple[str, str], ClearAddress]] = {}
        for station in stations:
            self._add(station)

    def _add(self, station: J1939Device) -> None:
        name = station.plan.name
        for tag, place in station.plan.clears.items():
            self._clears[name, tag] = place
        for plan in station.plan.messages:
            if plan.writable:
                protection = None if plan.protection is None else plan.protection.make(plan.message)
                sender = MessageSender(plan.message, station.readers[plan.message.name], protection)
                self._senders.append((station, sender))
                for tag, writable in plan.writable.items():
                    self._writable[name, tag] = sender, writable

    def objection(self, device: str, tag: str, value: Value) -> str:
        """As `BusProtocol.objection`."""
        if (device, tag) in self._clears:
            return "" if value is True or value == 1 else f"found {value!r}, expected true, which clears"
        sender, writable = self._writable[device, tag]
        try:
            raw_of(sender.message, writable.signal.name, value)
        except ValueError as error:
            return str(error)
        return ""

    async def execute(self, command: Command, address: int | None, reason: str) -> CommandResult | None:
        """As `BusProtocol.write`. `address`: of the device; None with the reason why nothing can be sent."""
        if self._transport.sender.address is None or address is None:
            return _refused(command, reason)
        key = command.device, command.tag
        if key in self._clears:
            return await self._clear(command, self._clears[key], address)
        sender, writable = self._writable[key]
        async with sender.turn:
            try:
                frame = sender.compose(writable.signal.name, command.value, self._clock.wall_ns())
            except ValueError as error:
                return command.result(results.Outcome.REJECTED, str(error), cause=RefusalCause.VALUE)
            is_long = len(frame[1]) > FRAME_BYTES_MAX
            failure = await (self._send_long if is_long else self._send)(command, frame, address)
            if failure is None:
                sender.sent(frame, is_shown=writable.is_shown)
                sender.repeat(writable.repetition, self._clock.monotonic_ns())
        return failure

    def finish(self, outcome: Outcome) -> None:
        """A long message has arrived or failed."""
        future = self._outcomes.get(outcome.number)
        if future is not None and not future.done():
            future.set_result(outcome)

    def deadline_ns(self) -> int | None:
        """When a message is due again."""
        next_ns = min((sender.next_ns for _, sender in self._senders), default=NEVER_NS)
        return None if next_ns == NEVER_NS else next_ns

    def on_deadline(self, now_ns: int) -> None:
        """Send again what is due."""
        for station, sender in self._senders:
            if sender.next_ns > now_ns:
                continue
            frame = sender.repeated(now_ns, self._clock.wall_ns())
            if frame is None or station.address is None or self._transport.sender.address is None:
                continue
            if len(frame[1]) <= FRAME_BYTES_MAX:
                self._put([self._addressed(frame, station.address)])
            elif not self._transport.sender.is_busy(_destination(sender.message.pgn, station.address)):
                self._begin(frame, station.address)  # else it would be sent when it is old
            sender.again(frame)

    def _addressed(self, frame: Frame, address: int) -> Frame:
        """From us, and to the device where the message has a destination."""
        own, header = self._transport.sender.address, split(frame[0])
        assert own is not None  # who calls this has looked
        destination = _destination(header.pgn, address)
        identifier = join(header.pgn, source=own, destination=destination, priority=header.priority)
        return identifier, frame[1], frame[2]

    async def _send(self, command: Command, frame: Frame, address: int) -> CommandResult | None:
        try:
            await self._sender.send(
                self._addressed(frame, address), deadline_ns=command.deadline_monotonic_ns
            )
        except LinkError as error:
            return _refused(command, str(error))
        except TimeoutError as error:
            return command.result(results.Outcome.EXPIRED, str(error), is_passing=True)
        return None

    async def _send_long(self, command: Command, frame: Frame, address: int) -> CommandResult | None:
        future: asyncio.Future[Outcome] = asyncio.get_running_loop().create_future()
        number, outcomes = self._begin(frame, address)
        self._outcomes[number] = future
        for outcome in outcomes:
            self.finish(outcome)
        left_ns = command.deadline_monotonic_ns - self._clock.monotonic_ns()
        try:
            await asyncio.wait([future], timeout=max(0, left_ns) / 1e9)
            if not future.done() and self._transport.sender.withdraw(number):
                reason = "another long message was on its way all the time"
                return command.result(results.Outcome.EXPIRED, reason, is_passing=True)
            found = await future
        finally:
            del self._outcomes[number]
        return command.result(results.Outcome.UNKNOWN, found.reason) if isinstance(found, NotSent) else None

    def _begin(self, frame: Frame, address: int) -> tuple[int, list[Outcome]]:
        pgn = split(frame[0]).pgn
        destination, now_ns = _destination(pgn, address), self._clock.monotonic_ns()
        begun = self._transport.send(pgn, frame[1], destination=destination, now_ns=now_ns)
        self._put(())
        return begun

    async def _clear(self, command: Command, place: ClearAddress, address: int) -> CommandResult | None:
        try:
            refusal = await self._requests.have_done(CLEARS[place.message], address, ANSWER_NS)
        except ValueError as error:
            return command.result(results.Outcome.REJECTED, str(error), cause=RefusalCause.BUSY)
        if refusal is None:
            return command.result(results.Outcome.UNKNOWN, "the device did not answer")
        if refusal:
            return command.result(results.Outcome.REJECTED, refusal, cause=RefusalCause.DEVICE)
        return None


def _destination(pgn: int, address: int) -> int:
    return address if has_destination(pgn) else GLOBAL


def _refused(command: Command, reason: str) -> CommandResult:
    return command.result(results.Outcome.REJECTED, reason, cause=RefusalCause.OFFLINE, is_passing=True)
