"""The protocol-specific steps of a command: verify the tag's path, then write a value or call a method."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import Any, Final, NamedTuple

import msgspec

from drivers.opcua.client.addressing.nodes import Route
from drivers.opcua.client.connection.session import SESSION_ERRORS, describe_error
from drivers.opcua.client.finding.path_watch import PathWatch
from drivers.opcua.client.items import Item
from drivers.opcua.client.receiving.intake import Intake
from drivers.opcua.client.receiving.requested_reads import RequestedReads
from drivers.opcua.client.writes.calling import MethodCaller
from drivers.opcua.client.writes.outcomes import (
    NOT_CONFIRMED,
    RejectedError,
    UnconfirmedError,
    failure_of,
    good_code,
)
from drivers.opcua.client.writes.pulsing import NodePulses
from drivers.opcua.client.writes.writing import Writer
from drivers.opcua.wire.status_codes import StatusCode, name_of
from drivers.opcua.wire.values import BuiltInType, NodeId
from gateway.core.clock import Clock
from gateway.core.command import Command, CommandResult, Outcome, RejectionCause
from gateway.core.encoding.float32 import as_singles, shortest_singles
from gateway.core.pair.late_inhibition import is_withdrawn
from gateway.core.point import Value
from gateway.core.values.pulse_settings import on_time_ns
from gateway.kit.writes.batches import BatchFailures
from gateway.kit.writes.commands import DeviceCommands
from gateway.kit.writes.read_back import ReadBack

_CLAMPED: Final = "the server limited the value, and stored another one: GoodClamped"
_MOVING: Final = "the server is renumbering its nodes, so the tag's node is not certain"


class CommandSession(NamedTuple):
    """The parts of an open session that commands use."""

    writer: Writer
    caller: MethodCaller
    paths: PathWatch
    reads: RequestedReads


class _Write(NamedTuple):
    """A write or call whose path has been verified."""

    command: Command
    target: Item
    session: CommandSession
    route: Route
    prepared: Any  # the value or the call, in the library's types


class _Doubt(NamedTuple):
    """A good status that does not say that the node has the value."""

    result: CommandResult  # of the command, unless a read-back decides


class NodeCommands(DeviceCommands[Item, None]):
    """Writes the variables and calls the methods of one link."""

    def __init__(
        self,
        read_back_ns: Mapping[Item, int],
        intake: Intake,
        clock: Clock,
        *,
        pulses: NodePulses,
        reason_down: Callable[[], str],
    ) -> None:
        """`read_back_ns` is the read-back timeout of each tag whose writes are verified."""
        self.session: CommandSession | None = None  # None while the link is down
        self._read_back_ns: Final = dict(read_back_ns)
        self._intake: Final = intake
        self._pulses: Final = pulses
        self._clock: Final = clock
        self._reason_down: Final = reason_down
        # by issuer and id: the status of a write that is read back
        self._doubts: Final[dict[tuple[str, str], str]] = {}

    async def with_write_status(
        self, commands: Sequence[Command], execution: Awaitable[Sequence[CommandResult]]
    ) -> list[CommandResult]:
        """Return the results of commands. If a read-back fails, the write's status may explain that."""
        try:
            results = await execution
        finally:
            doubts = [self._doubts.pop((command.issuer, command.id), "") for command in commands]
        return [
            msgspec.structs.replace(result, reason=f"{doubt}; the value was not read back in time")
            if doubt and result.outcome is Outcome.UNKNOWN
            else result
            for result, doubt in zip(results, doubts, strict=True)
        ]

    # there are no selections
    async def operate(self, command: Command, target: Item, selection: None) -> CommandResult | None:  # noqa: ARG002
        """Write a value or call a method.

        Return None after a successful write, otherwise the command's result.
        """
        session = self.session
        if session is None:
            return self._offline(command, target.station.faults.get(target.point.tag, ""))
        try:
            is_certain = await session.paths.verify_output(target)
            if isinstance(route := self._route(command, target, is_certain=is_certain), CommandResult):
                return route
            if target.call is None:
                prepared: Any = await session.writer.prepare(route.node, command.value)
            else:
                prepared = session.caller.prepare(target, command.value)
        except ValueError as error:
            return command.result(Outcome.REJECTED, str(error), cause=RejectionCause.VALUE)
        except SESSION_ERRORS as error:
            return self._offline(command, describe_error(error))
        duration_ns = _on_time_ns(target, command)
        if failure := await self._pulses.admit(command, target, duration_ns):
            return failure
        write = _Write(command, target, session, route, prepared)
        if duration_ns:
            return await self._pulse(write, duration_ns)
        return self._settled(write, await (self._write(write) if target.call is None else self._call(write)))

    def _settled(self, write: _Write, result: CommandResult | _Doubt | None) -> CommandResult | None:
        """Return a write's failure or result. A doubt is left to the read-back, if the tag has one."""
        if not isinstance(result, _Doubt):
            return result
        if write.target not in self._read_back_ns:
            return result.result
        self._doubts[write.command.issuer, write.command.id] = result.result.reason
        return None

    def fitting_count(self, targets: Sequence[Item]) -> int:
        """Return how many of the first targets are different variables; see `BatchCommands`."""
        nodes: set[NodeId] = set()
        for target in targets:
            is_plain = target.call is None and target.pulse is None
            if not is_plain or target.node is None or target.node in nodes:
                break
            nodes.add(target.node)
        return len(nodes)

    async def operate_batch(
        self, commands: Sequence[Command], targets: Sequence[Item]
    ) -> BatchFailures | None:
        """Verify the paths, and write the values in one request; see `BatchCommands`."""
        if (writes := await self._prepare_batch(commands, targets)) is None:
            return None
        for write in writes:
            if await self._pulses.admit(write.command, write.target, 0):
                return None
        if any(map(self._check_late, writes)):
            return None
        session = writes[0].session
        try:
            statuses = await session.writer.write_all(
                [write.route.node for write in writes], [write.prepared for write in writes]
            )
        except RejectedError:
            return None
        except (UnconfirmedError, *SESSION_ERRORS) as error:
            return [failure_of(command, error) for command in commands]
        finally:
            for target in targets:
                session.reads.on_write(target)
        return [
            self._settled(write, _result_of(write.command, status))
            for write, status in zip(writes, statuses, strict=True)
        ]

    async def _prepare_batch(
        self, commands: Sequence[Command], targets: Sequence[Item]
    ) -> list[_Write] | None:
        """Return the writes, or None after any failure. It is reported when that value is sent alone."""
        if (session := self.session) is None:
            return None
        try:
            is_certain = await session.paths.verify_output(*targets)
            results = [
                self._route(*pair, is_certain=is_certain) for pair in zip(commands, targets, strict=True)
            ]
            routes = [route for route in results if isinstance(route, Route)]
            if len({route.node for route in routes}) < len(targets):
                return None
            prepared = await session.writer.prepare_all(
                [route.node for route in routes], [command.value for command in commands]
            )
        except (ValueError, *SESSION_ERRORS):
            return None
        return [
            _Write(command, target, session, route, variant)
            for command, target, route, variant in zip(commands, targets, routes, prepared, strict=True)
        ]

    async def precheck(self, commands: Sequence[tuple[Command, Item]]) -> CommandResult | None:
        """Wait for interrupted pulses, and verify these tags' paths. Return the first failure, or None."""
        for command, target in commands:
            if failure := await self._pulses.admit(command, target, _on_time_ns(target, command)):
                return failure
        if not commands or (session := self.session) is None:
            return self._offline(commands[0][0], "") if commands else None
        try:
            is_certain = await session.paths.verify({target: None for _, target in commands})
        except SESSION_ERRORS as error:
            return self._offline(commands[0][0], describe_error(error))
        routes = (self._route(command, target, is_certain=is_certain) for command, target in commands)
        return next((route for route in routes if isinstance(route, CommandResult)), None)

    def _route(self, command: Command, target: Item, *, is_certain: bool) -> Route | CommandResult:
        """Return the route of a tag whose path was just verified, or the command's rejection."""
        if (route := target.route) is None:
            return self._offline(command, target.station.faults.get(target.point.tag, ""))
        if not is_certain:
            return self._offline(command, _MOVING)
        if route.is_ambiguous:
            reason = (
                f"several nodes have the path {target.location.discovered_at}, expected one: "
                "rename one, or configure the tag's `at` without `discovered_at`"
            )
            return command.result(Outcome.REJECTED, reason, cause=RejectionCause.NOT_WRITABLE)
        return route

    async def _pulse(self, write: _Write, duration_ns: int) -> CommandResult | None:
        doubts: list[CommandResult] = []

        async def turn_on() -> CommandResult | None:
            result = await self._write(write)
            if not isinstance(result, _Doubt):
                return result
            doubts.append(result.result)  # the server has accepted the write, so the pulse takes its time
            return None

        failure = await self._pulses.begin(write.command, write.target, duration_ns, turn_on)
        return failure or next(iter(doubts), None)

    async def _write(self, write: _Write) -> CommandResult | _Doubt | None:
        command, target, session, route, prepared = write
        if (rejection := self._check_late(write)) is not None:
            return rejection
        try:
            (status,) = await session.writer.write_all([route.node], [prepared])
        except (RejectedError, UnconfirmedError, *SESSION_ERRORS) as error:
            return failure_of(command, error)
        finally:
            session.reads.on_write(target)
        return _result_of(command, status)

    async def _call(self, write: _Write) -> CommandResult:
        """Call a tag's method. The command's result contains the method's output."""
        command, target, session, _, prepared = write
        if (rejection := self._check_late(write)) is not None:
            return rejection
        try:
            returned = await session.caller.call(target, prepared)
        except (RejectedError, UnconfirmedError, *SESSION_ERRORS) as error:
            return failure_of(command, error)
        self._intake.record_call(target, command.value)
        return command.result(Outcome.SENT, value=returned)

    def _check_late(self, write: _Write) -> CommandResult | None:
        """Return why a prepared write must not be sent after all, or None."""
        if write.session is not self.session:
            return self._offline(write.command, "")
        if write.target.route != write.route:
            return self._offline(write.command, _MOVING)
        if is_withdrawn(write.command, self._clock):
            return write.command.result(Outcome.EXPIRED, "the command expired while it was prepared")
        return None

    def _offline(self, command: Command, reason: str) -> CommandResult:
        """Return the result for a command that was not sent because the server or node is unavailable."""
        reason = reason or self._reason_down()
        return command.result(Outcome.REJECTED, reason, cause=RejectionCause.OFFLINE, is_transient=True)

    def check_value(self, target: Item, value: Value) -> str:
        """Return why `value` is rejected, or an empty string.

        A method that takes no value is called with true.
        """
        if target.call is not None and not target.call.has_value and value is not True:
            return "found false, expected true, which calls the method"
        if self.session is None or target.node is None:
            return ""
        try:
            if target.call is None:
                self.session.writer.check(target.node, value, target.last)
            else:
                self.session.caller.prepare(target, value)
        except ValueError as error:
            return str(error)
        return ""

    def check_action(self, target: Item, command: Command) -> str:
        """Return why the tag takes no write or cannot perform the command's pulse, or an empty string."""
        if target.doubt:
            return target.doubt
        try:
            _on_time_ns(target, command)
        except ValueError as error:
            return str(error)
        return ""

    def rounded(self, target: Item, value: Value) -> Value:
        """Return `value` in single precision if the node's last value was a Float."""
        variant = None if target.last is None else target.last.value
        if variant is not None and variant.type is BuiltInType.FLOAT and isinstance(value, float):
            return shortest_singles(as_singles([value]))[0]
        return value

    def read_back(self, target: Item, value: Value) -> ReadBack | None:
        """Return how to verify a write by reading it back, or None if the tag has no read-back."""
        within_ns = self._read_back_ns.get(target)
        if within_ns is None:
            return None
        return ReadBack(
            watches=target.station.batcher.watches,
            column=target.column,
            expected=value,
            within_ns=within_ns,
            ask=lambda: self._request_read(target),
        )

    def _request_read(self, target: Item) -> None:
        if self.session is not None:
            self.session.reads.request([target])


def _result_of(command: Command, status: int) -> CommandResult | _Doubt | None:
    """Return what the status of a write means, or None if it confirms the value."""
    try:
        code = good_code(status)
    except (RejectedError, UnconfirmedError) as error:
        return failure_of(command, error)
    if code == StatusCode.GoodClamped:
        return _Doubt(command.result(Outcome.SENT, _CLAMPED))
    return _Doubt(failure_of(command, UnconfirmedError(name_of(code)))) if code in NOT_CONFIRMED else None


def _on_time_ns(target: Item, command: Command) -> int:
    return on_time_ns(target.pulse, command.action, is_on=bool(command.value))
