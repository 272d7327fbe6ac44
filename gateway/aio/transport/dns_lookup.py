"""Host name resolution in which an unresponsive DNS server blocks nothing else."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Final, TypeVar

from gateway.aio.environment import current_environment
from gateway.aio.tasks.blocking_call import BlockingCall
from gateway.aio.transport.exchange import is_address

T = TypeVar("T")


class Lookup:
    """Resolves one host name, one lookup at a time, in a daemon thread that does not delay shutdown."""

    def __init__(self, host: str, port: int) -> None:
        self._host: Final = host
        self._port: Final = port
        self._environment: Final = current_environment()
        self._is_address: Final = is_address(host)
        self._call: Final = BlockingCall(f"lookup of {host}", self._look_up)

    @property
    def is_in_progress(self) -> bool:
        """Whether a lookup is in progress."""
        return self._call.is_in_progress

    async def addresses(self) -> list[str]:
        """Return the host's addresses, preferred first. Raises `OSError`, usually `socket.gaierror`.

        Cancelling the wait leaves the lookup running, and the next call gets its result.
        """
        return [self._host] if self._is_address else await self._call.result()

    async def try_addresses(self, connect: Callable[[str], Awaitable[T]]) -> T:
        """Call `connect` with each address in order, and return the first result. Raises `OSError`."""
        *others, last = await self.addresses()
        for address in others:
            try:
                return await connect(address)
            except OSError:  # if all fail, the last address's error is raised
                continue
        return await connect(last)

    def _look_up(self) -> list[str]:
        try:
            return self._environment.resolve(self._host, self._port)
        except UnicodeError as error:
            raise OSError(f"{self._host!r} is not a valid host name: {error}") from None
