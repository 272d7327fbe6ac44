"""The optional interfaces of drivers and servers in a redundant pair. A single gateway uses none."""

from __future__ import annotations

from collections.abc import Callable
from contextvars import ContextVar
from typing import Final, Protocol, runtime_checkable

from gateway.core.pair.duty import Output, OutputGate

NOT_ACTIVE: Final = "this gateway is no longer active"

OWNS_BUS: Final[ContextVar[Callable[[], bool] | None]] = ContextVar("owns_bus", default=None)
"""Set while the driver of an exclusive bus is created. Its transport calls the function before each send.

After a pause of the process, a driver's timers can fire before its link is closed.
"""


@runtime_checkable
class UsesGate(Protocol):
    """A driver that writes without a command, or a server that reports the gateway's duty."""

    def use_gate(self, gate: OutputGate) -> None:
        """Set the gate, which must allow `Output.WRITE` for each such write. Called once, before `run`."""
        ...


@runtime_checkable
class TakingOverDriver(Protocol):
    """A driver that has deferred writes, or state that the partner may have outdated."""

    def take_over(self) -> None:
        """Handle the gateway becoming active. If that opens the link, it is called before `run`."""
        ...


class WriteGuard:
    """Tells the parts of a driver whether they may change a device. Without a gate, they always may."""

    def __init__(self) -> None:
        self._gate: OutputGate | None = None

    def use_gate(self, gate: OutputGate) -> None:
        """Follow a gate from now on. Implements `UsesGate`."""
        self._gate = gate

    def is_read_only(self) -> bool:
        """Return whether writes are forbidden at this moment."""
        return self._gate is not None and not self._gate.allows(Output.WRITE)
