"""The driver that reads and writes one Logix controller."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import AbstractAsyncContextManager
from typing import Final

from drivers.logix import writing
from drivers.logix.client import LogixClient, connect
from drivers.logix.link_plan import LinkPlan, Target
from drivers.logix.models import LogixLink
from drivers.logix.scanning import Scan
from drivers.logix.transport import Monitor
from drivers.logix.variable import DataType, Variable
from drivers.logix.wire.paths import parse_tag
from drivers.logix.wire.status import CipError
from drivers.logix.wire.types import BY_NAME
from drivers.logix.wire.values import nest, numbers
from gateway.aio.tasks.waiting import wait_at_most
from gateway.core.clock import Clock
from gateway.core.errors import GatewayError, LinkError
from gateway.core.point import Value
from gateway.core.ports import Sink
from gateway.kit.batching_controller import BatchingController
from gateway.kit.line_queue import LineQueue
from gateway.kit.link_keys import backoff_of
from gateway.kit.polled_controller import KEEP_ALIVE_S
from gateway.kit.writes.commands import command_limits
from gateway.kit.writes.write_outcome import OnSending, WriteError

COMMANDS, SELECTIONS = command_limits("logix", "controllers")
MODE_NS: Final = 1_000_000_000  # how long the controller's mode is cached
_CONNECT_STEPS: Final = 6  # TCP, the session, two identities and two Forward Opens


class LogixDriver(BatchingController[LogixClient, Scan, Variable]):
    """The `LinkDriver` for one Logix controller."""

    def __init__(self, parts: LinkPlan, *, sink: Sink, clock: Clock) -> None:
        link = parts.link.model
        assert isinstance(link, LogixLink)
        super().__init__(
            parts, sink=sink, clock=clock, backoff=backoff_of(link.reconnect), timeout_ns=link.timeout_ns,
            bounds=(COMMANDS, SELECTIONS), open_timeout_s=_CONNECT_STEPS * link.timeout_ns / 1e9,
        )  # fmt: skip
        self._link: Final = link
        self._monitor: Final = Monitor(clock, self.connection.traffic, counts=self.counts, line=self.line)
        self.frames: Final = self._monitor.frames
        self._mode_due_ns = 0
        # One write at a time, so that writes arrive in order although each first checks its type.
        self._writes: Final = LineQueue("writes", clock)

    def connect(self) -> AbstractAsyncContextManager[LogixClient]:
        """Return a context manager that opens a connection."""
        return connect(self._link, self._monitor)

    def on_connected(self) -> None:
        """Record that connecting has read the mode."""
        self._mode_due_ns = self.clock.monotonic_ns() + MODE_NS

    async def wait_for_keep_alive(self, client: LogixClient) -> None:
        """Wait until the connection needs a request to stay open. Raises `LinkError` as soon as it closes."""
        await wait_at_most(KEEP_ALIVE_S, client.transport.closed)
        if client.transport.reason:
            raise LinkError(client.transport.reason)

    def describe(self, client: LogixClient) -> tuple[str, Mapping[str, int]]:
        """Return the warning and the counters for the status."""
        warning = _halt_reason(client)
        if client.identity_error:
            warning = f"program mode cannot be detected: {client.identity_error}"
        elif client.identity.is_adapter:
            warning = "found a communication module, expected a controller; check `slot` or `path`"
        return warning, {"connection size in bytes": client.size}

    # Reading

    def make_scan(self, client: LogixClient, variables: Sequence[Variable]) -> Scan:  # noqa: ARG002
        """Return a scan, which plans its requests at the first read."""
        return Scan(variables, clock=self.clock)

    async def halted_reason(self, client: LogixClient) -> str:
        """Return why the program is not running, or an empty string."""
        if (now_ns := self.clock.monotonic_ns()) >= self._mode_due_ns:
            await client.identify()
            self._mode_due_ns = now_ns + MODE_NS * 9 // 10  # so that each scan of 1 s reads the mode
        return _halt_reason(client)

    # Writing

    def check_value(self, target: Target, value: Value) -> str:
        """Return why `value` cannot be written to the target, or an empty string if it can."""
        try:
            writing.encode(target.variable, value)
        except ValueError as error:
            return str(error)
        return ""

    def rounded(self, target: Target, value: Value) -> Value:
        """Return `value` as the controller will store it, rounded to single precision for a REAL."""
        data_type = target.variable.type
        if data_type.name != "REAL" or self.check_value(target, value):
            return value
        stored = numbers(BY_NAME["REAL"], data_type.elements)(writing.encode(target.variable, value), 0)
        return nest(stored, data_type.dimensions) if data_type.dimensions else stored[0]

    def bit_at(self, address: str) -> Variable:
        """Return the BOOL or the bit with this name."""
        return Variable(parse_tag(address), DataType("BOOL"))

    async def write_variable(
        self, client: LogixClient, variable: Variable, value: Value, sending: OnSending
    ) -> None:
        """Write a value, after checking the tag's type."""
        try:
            async with self._writes:
                await writing.write(client, variable, value, sending)
        except (LinkError, ValueError):
            raise
        except GatewayError as error:
            raise _write_error(f"{variable}: {error}", error) from error

    def count_for_request(self, client: LogixClient, variables: Sequence[Variable]) -> int:
        """Return how many of the first variables are single numbers that one request can write."""
        return writing.writes_per_packet(variables, client.message_bytes_max) if client.has_multiple else 0

    async def write_variables(
        self, client: LogixClient, values: Sequence[tuple[Variable, Value]], sending: OnSending
    ) -> list[WriteError | None]:
        """Write numbers in one Multiple Service Packet, after checking their types."""
        try:
            async with self._writes:
                errors = await writing.write_together(client, values, sending)
        except (LinkError, ValueError):
            raise
        except GatewayError as error:
            raise _write_error(str(error), error) from error
        return [
            None if error is None else _write_error(f"{variable}: {error}", error)
            for (variable, _), error in zip(values, errors, strict=True)
        ]


def _write_error(reason: str, error: GatewayError) -> WriteError:
    return WriteError(
        reason,
        was_not_executed=isinstance(error, CipError) and error.was_not_executed,
        is_transient=isinstance(error, CipError) and error.is_temporary,
    )


def _halt_reason(client: LogixClient) -> str:
    halted = client.identity.halted
    return f"the controller's program is not running: {halted}" if halted else ""
