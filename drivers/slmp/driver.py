"""The driver that reads and writes one Mitsubishi controller."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import AbstractAsyncContextManager
from typing import TYPE_CHECKING, Final

from drivers.slmp.client import CONNECT_S, Client
from drivers.slmp.scanning import Scan
from drivers.slmp.variable import Variable
from drivers.slmp.wire.devices import parse_address
from drivers.slmp.wire.end_codes import Cause, EndCodeError
from drivers.slmp.wire.frames import describe_frame
from gateway.kit import driver as kit

if TYPE_CHECKING:
    from drivers.slmp.assemble import LinkPlan

COMMANDS, SELECTIONS = kit.command_limits("slmp", "controllers")
_KEEP_ALIVE_S: Final = 5.0  # the mode is read this often, however slow the scans are


class SlmpDriver(kit.VariableController[Client, Scan, Variable]):
    """The `LinkDriver` for one controller."""

    def __init__(self, plan: LinkPlan, *, sink: kit.Sink, clock: kit.Clock) -> None:
        link = self._link = plan.model
        super().__init__(
            plan,
            sink=sink,
            clock=clock,
            backoff=kit.backoff_of(link.reconnect),
            bounds=(COMMANDS, SELECTIONS),
            timeout_ns=link.timeout_ns,
            open_timeout_s=CONNECT_S + link.timeout_ns / 1e9,
        )
        self.frames: Final = kit.FrameLog(describe_frame)

    def connect(self) -> AbstractAsyncContextManager[Client]:
        """Return a context manager that opens a connection."""
        client = Client(self._link, self.clock, counts=self.counts, line=self.line, frames=self.frames)
        return client.connected(self.connection)

    def on_dropped(self, error: kit.LinkError) -> None:
        """Log the error among the frames."""
        self.frames.add(self.clock.monotonic_ns(), "fault", b"", str(error))

    async def wait_for_keep_alive(self, client: Client) -> None:
        """Wait until the mode is due. Raises `LinkError` as soon as the connection ends."""
        await client.wait_open(_KEEP_ALIVE_S)

    def describe(self, client: Client) -> tuple[str, Mapping[str, int]]:
        """Return the warning and the counters for the status."""
        return client.mode_error and f"the CPU does not report whether it runs: {client.mode_error}", {}

    def denial(self) -> str:
        """Return the reason if the controller's settings forbid every read, or else ""."""
        errors = [block.error for scan in self.scans.values() for block in scan.blocks]
        is_denied = all(error is not None and error.cause is Cause.SETTINGS for error in errors)
        return str(errors[0]) if errors and is_denied else ""

    def make_scan(self, client: Client, variables: Sequence[Variable]) -> Scan:
        """Plan the requests for some variables."""
        return Scan(variables, client.series, self.clock)

    async def halted_reason(self, client: Client) -> str:
        """Return why the program is not running, or an empty string."""
        return (mode := await client.halted_mode()) and f"the CPU is in {mode}"

    def check_value(self, target: kit.VariableTarget[Variable], value: kit.Value) -> str:
        """Return why `value` cannot be written to the target, or an empty string if it can."""
        try:
            target.variable.encode(value)
        except ValueError as error:
            return str(error)
        return ""

    def rounded(self, target: kit.VariableTarget[Variable], value: kit.Value) -> kit.Value:
        """Return `value` as a read will return it."""
        try:
            return target.variable.decode(target.variable.encode(value))
        except ValueError:
            return value  # `check_value` reports it

    def bit_at(self, address: str) -> Variable:
        """Return the bit at an address."""
        return Variable(parse_address(address))

    async def write_variable(
        self, client: Client, variable: Variable, value: kit.Value, sending: kit.OnSending
    ) -> None:
        """Write a value with one request."""
        try:
            await client.write(variable, variable.encode(value), sending)
        except EndCodeError as error:
            raise kit.WriteError(
                f"{variable.at}: {error}",
                was_not_executed=error.cause is not Cause.FAULT,
                is_transient=error.cause is Cause.BUSY,
            ) from error
