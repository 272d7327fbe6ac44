"""Executes J1939 commands: writes signals in single-frame or multi-packet messages, and clears faults."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection, Hashable, Mapping, Sequence
from functools import partial
from typing import Final, NamedTuple

from drivers.can.j1939.address import ClearAddress
from drivers.can.j1939.device import J1939Device
from drivers.can.j1939.requests import RESPONSE_TIMEOUT_NS, Requests
from drivers.can.protocol import NEVER_NS, ProtocolHost
from drivers.can.signals.encoding import encode
from drivers.can.signals.frame_checks import rejection
from drivers.can.signals.plan import MessagePlan
from drivers.can.signals.sending import MessageSender, WritableSignal
from drivers.can.wire.frame import Frame
from drivers.can.wire.j1939.identifier import DM3, DM11, GLOBAL, address_text, has_destination, join, split
from drivers.can.wire.j1939.sending import NotSent, Outcome
from drivers.can.wire.j1939.transport import Transport
from drivers.can.wire.withdrawal import Withdrawal
from gateway.core import command as results
from gateway.core.command import Command, CommandResult, RejectionCause
from gateway.core.errors import LinkError
from gateway.core.pair.late_inhibition import inhibition_check
from gateway.core.point import Value

FRAME_BYTES_MAX: Final = 8
CLEARS: Final = {"dm3": DM3, "dm11": DM11}
"""The PGNs to request from a device to clear its faults (J1939-73 §5.7.3, §5.7.11)."""


class _Target(NamedTuple):
    """A message that the gateway sends to a device."""

    station: J1939Device
    plan: MessagePlan
    sender: MessageSender


class Commands:
    """Executes the commands of one bus. The `send_frames` callback sends frames without blocking."""

    def __init__(
        self,
        stations: Collection[J1939Device],
        *,
        transport: Transport,
        requests: Requests,
        host: ProtocolHost,
        send_frames: Callable[[Sequence[Frame]], None],
    ) -> None:
        self._transport: Final = transport
        self._requests: Final = requests
        self._host: Final = host
        self._sender: Final = host.sender
        self._clock: Final = host.clock
        self._send_frames: Final = send_frames
        self._outcomes: Final[dict[int, asyncio.Future[Outcome]]] = {}
        self._targets: Final[list[_Target]] = []
        self._writable: Final[dict[tuple[str, str], tuple[_Target, WritableSignal]]] = {}
        self._clears: Final[dict[tuple[str, str], ClearAddress]] = {}
        self._unclear: Final[dict[tuple[str, str], str]] = {}  # tags without a signal, and why
        for station in stations:
            self._add(station)

    def _add(self, station: J1939Device) -> None:
        name = station.plan.name
        for column, problem in station.plan.foreign.items():
            self._unclear[name, station.plan.tags[column]] = (
                f"found {problem.found}, expected {problem.expected}"
            )
        for tag, clear_address in station.plan.clears.items():
            self._clears[name, tag] = clear_address
        for plan, reader in zip(station.plan.messages, station.readers, strict=True):
            if plan.writable:
                target = _Target(station, plan, plan.make_sender(reader, self._host))
                self._targets.append(target)
                for tag, writable in plan.writable.items():
                    self._writable[name, tag] = target, writable

    def senders(self) -> Mapping[Hashable, MessageSender]:
        """Return the senders by device address or NAME, PGN and destination. See `SendsMessages`."""
        return {
            (
                station.plan.model.source,
                repr(station.plan.model.name),
                plan.message.pgn,
                plan.destination,
            ): sender
            for station, plan, sender in self._targets
        }

    def rejection_reason(self, device: str, tag: str, value: Value) -> str:
        """Return why the value cannot be written to the tag, or an empty string if it can."""
        if (device, tag) in self._clears:
            return (
                "" if value is True or value == 1 else f"found {value!r}, expected true to clear the faults"
            )
        if (device, tag) in self._unclear:
            return self._unclear[device, tag]
        target, writable = self._writable[device, tag]
        try:
            encode(target.plan.message, writable.signal, value)
        except ValueError as error:
            return str(error)
        return _why_unsendable(target)

    def can_combine(self, commands: Sequence[Command]) -> bool:
        """Return whether the commands are for one message to one device, and fit into it together."""
        entries = [self._writable.get((command.device, command.tag)) for command in commands]
        first = entries[0]
        return (
            first is not None
            and all(entry is not None and entry[0] is first[0] for entry in entries)
            and first[0].sender.can_combine(self._values(commands))
        )

    def _values(self, commands: Sequence[Command]) -> list[tuple[WritableSignal, Value]]:
        return [(self._writable[command.device, command.tag][1], command.value) for command in commands]

    async def execute(
        self, commands: Sequence[Command], address: int | None, reason: str
    ) -> CommandResult | None:
        """Execute commands in one message. Return None on success, otherwise the failure.

        `address` is the device's address. If it is None or the gateway has no address, the command is
        rejected with `reason`.
        """
        command = commands[0]
        if not self._has_address() or address is None:
            return _rejected_as_offline(command, reason)
        key, clock = (command.device, command.tag), self._clock
        if key in self._clears:
            return await self._clear(command, self._clears[key], address)
        target, values = self._writable[key][0], self._values(commands)
        sender, signals = target.sender, [writable.signal for writable, _ in values]
        async with sender.lock:
            if not self._has_address():
                return _rejected_as_offline(command, "the gateway has lost its address on the bus")
            try:
                data = sender.compose(values, now_ns=clock.monotonic_ns(), wall_ns=clock.wall_ns())
            except ValueError as error:
                return rejection(command, error)
            frame = self._frame(target, data, address)
            send = self._send_long if len(data) > FRAME_BYTES_MAX else self._send
            withdrawal = Withdrawal(sender.checks.withdrawal_check(commands, data, signals))
            with sender.sending(signals, data, clock):
                failure = await send(command, frame, withdrawal)
            if failure is None:
                sender.written([writable for writable, _ in values], frame, clock.monotonic_ns())
            elif failure.outcome is results.Outcome.UNKNOWN:
                sender.mark_unconfirmed(signals, data, clock.wall_ns())
            elif withdrawal.has_happened and (inhibited := sender.checks.inhibit_error(data, signals)):
                return rejection(command, inhibited)
        return failure

    def _has_address(self) -> bool:
        return self._transport.sender.address is not None

    def finish(self, outcome: Outcome) -> None:
        """Complete the command that is waiting for this multi-packet transfer."""
        future = self._outcomes.get(outcome.number)
        if future is not None and not future.done():
            future.set_result(outcome)

    def deadline_ns(self) -> int | None:
        """Return when the next cyclic message is due, or None."""
        next_ns = min((target.sender.next_ns for target in self._targets), default=NEVER_NS)
        return None if next_ns == NEVER_NS else next_ns

    def on_deadline(self, now_ns: int) -> None:
        """Resend the cyclic messages that are due."""
        for target in self._targets:
            if target.sender.next_ns <= now_ns:
                for data in target.sender.data_to_resend(now_ns, self._clock.wall_ns()):
                    self._repeat(target, data)

    def _repeat(self, target: _Target, data: bytes) -> None:
        address = target.station.address
        if address is None or not self._has_address():
            return
        is_long = len(data) > FRAME_BYTES_MAX
        if is_long and self._transport.sender.is_busy(_destination(target.plan.message.pgn, address)):
            return  # the data would be stale by the time it is sent
        frame = self._frame(target, data, address)
        if is_long:
            self._start_transfer(frame, Withdrawal(partial(target.sender.checks.is_outdated, frame[1])))
        elif not self._sender.send_soon([target.sender.checks.as_repetition(frame)]):
            return  # no retry: it could be sent after the set-point expires
        target.sender.record_repeated(frame)

    def _frame(self, target: _Target, data: bytes, address: int) -> Frame:
        """Build a frame with the gateway as source and, if the PGN has a destination, the device as
        destination.
        """
        own_address, header = self._transport.sender.address, split(target.plan.message.identifier)
        assert own_address is not None  # checked by the caller
        priority = header.priority if target.plan.priority is None else target.plan.priority
        identifier = join(header.pgn, source=own_address, destination=address, priority=priority)
        return identifier, *target.sender.frame(data, self._clock.wall_ns(), identifier)[1:]

    async def _send(self, command: Command, frame: Frame, withdrawal: Withdrawal) -> CommandResult | None:
        try:
            await self._sender.send(frame, deadline_ns=command.deadline_monotonic_ns, is_withdrawn=withdrawal)
        except LinkError as error:
            return _rejected_as_offline(command, str(error))
        except TimeoutError as error:
            return command.result(results.Outcome.EXPIRED, str(error), is_transient=True)
        return None

    async def _send_long(
        self, command: Command, frame: Frame, withdrawal: Withdrawal
    ) -> CommandResult | None:
        if withdrawal():  # it may have waited for the message's lock
            return _withdrawn(command)
        started_ns = self._clock.monotonic_ns()
        future: asyncio.Future[Outcome] = asyncio.get_running_loop().create_future()
        number, outcomes = self._start_transfer(frame, withdrawal)
        self._outcomes[number] = future
        for outcome in outcomes:
            self.finish(outcome)
        left_ns = command.deadline_monotonic_ns - self._clock.monotonic_ns()
        try:
            await asyncio.wait([future], timeout=max(0, left_ns) / 1e9)
            if not future.done() and self._transport.sender.withdraw(number):
                reason = "timed out waiting for another multi-packet transfer to finish"
                return command.result(results.Outcome.EXPIRED, reason, is_transient=True)
            result = await future
        finally:
            del self._outcomes[number]
        if isinstance(result, NotSent):  # a receiver discards a message that lacks a packet
            if withdrawal.has_happened:
                return _withdrawn(command)
            return command.result(results.Outcome.UNKNOWN, result.reason)
        if split(frame[0]).destination == GLOBAL:  # no node acknowledges a broadcast
            await self._sender.flush(since_ns=started_ns)
            if withdrawal.has_happened:
                return _withdrawn(command)
        return None

    def _start_transfer(self, frame: Frame, withdrawal: Withdrawal) -> tuple[int, list[Outcome]]:
        header, now_ns = split(frame[0]), self._clock.monotonic_ns()
        transfer = self._transport.sender.send(
            header.pgn, frame[1], destination=header.destination, now_ns=now_ns, is_withdrawn=withdrawal
        )
        self._send_frames(())
        return transfer

    async def _clear(
        self, command: Command, clear_address: ClearAddress, address: int
    ) -> CommandResult | None:
        withdrawal = Withdrawal(inhibition_check(command))
        try:
            reason = await self._requests.request_acknowledged(
                CLEARS[clear_address.message], address, RESPONSE_TIMEOUT_NS, withdrawal
            )
        except ValueError as error:
            return command.result(results.Outcome.REJECTED, str(error), cause=RejectionCause.BUSY)
        if withdrawal.has_happened:
            return _withdrawn(command)
        if reason is None:
            return command.result(results.Outcome.UNKNOWN, "the device did not respond")
        if reason:
            return command.result(results.Outcome.REJECTED, reason, cause=RejectionCause.DEVICE)
        return None


def _why_unsendable(target: _Target) -> str:
    """Return why a message cannot be sent as a command to its device; empty if it can."""
    plan, address = target.plan, target.station.address
    if plan.is_fast_packet and plan.message.length <= FRAME_BYTES_MAX:
        return f"found {plan.message}, which needs fast packets, expected a message that the gateway can send"
    is_sender = split(plan.message.identifier).source == address
    if is_sender and plan.other_destinations and plan.destination not in {None, address, GLOBAL}:
        found = f"{plan.message}, which the database sends to {address_text(plan.destination or 0)}"
        return f"found {found}, expected its tag at the device with that address"
    return ""


def _destination(pgn: int, address: int) -> int:
    return address if has_destination(pgn) else GLOBAL


def _withdrawn(command: Command) -> CommandResult:
    reason = "withdrawn by an inhibit before it was sent completely"
    return command.result(results.Outcome.REJECTED, reason, cause=RejectionCause.INHIBITED)


def _rejected_as_offline(command: Command, reason: str) -> CommandResult:
    return command.result(results.Outcome.REJECTED, reason, cause=RejectionCause.OFFLINE, is_transient=True)
