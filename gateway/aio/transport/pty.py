"""A pseudo-terminal that acts as a virtual serial line. Another program opens the slave end by name."""

from __future__ import annotations

import asyncio
import os
import tty
from collections.abc import Callable
from typing import Final

from gateway.aio.transport.pump import Pump
from gateway.aio.transport.serial_transport import SerialTransport
from gateway.core.clock import Clock


class PtyOpener:
    """Creates a pseudo-terminal and uses its master end; `name` is the slave's path.

    The pair outlives connections.

    The slave end is kept open too, so that a client closing it does not look like a hang-up.
    """

    def __init__(self, *, clock: Clock, character_ns: int) -> None:
        """Create the pseudo-terminal. Raises `OSError` if none is available."""
        self._master, self._slave = os.openpty()
        tty.setraw(self._slave)
        os.set_blocking(self._master, False)
        self.name: Final = os.ttyname(self._slave)
        self._clock: Final = clock
        self._character_ns: Final = character_ns

    @property
    def address(self) -> str:
        """The path of the slave end."""
        return self.name

    @property
    def waiting_for(self) -> str:
        """The noun for timeout messages. `open` never actually waits."""
        return "pseudo-terminal"

    async def open(self, new_pump: Callable[[], Pump]) -> Pump:
        """Return a pump on the master end. Only one may be active at a time."""
        pump = new_pump()
        SerialTransport(
            os.dup(self._master),
            pump,
            loop=asyncio.get_running_loop(),
            clock=self._clock,
            character_ns=self._character_ns,
            closed=os.close,
        ).start()
        return pump

    def release(self) -> None:
        """Do nothing: this opener has no background work."""

    def close(self) -> None:
        """Close both ends of the pseudo-terminal."""
        os.close(self._master)
        os.close(self._slave)
