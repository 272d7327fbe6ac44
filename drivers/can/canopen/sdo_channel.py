"""The SDO channel to one node: transfers wait for their turn, as a node answers one at a time."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, TypeAlias

import msgspec

from drivers.can.canopen.pdo import ObjectKey
from drivers.can.wire.canopen.sdo_client import SdoClient, SdoResult

SEND_AGAIN_NS: Final = 10_000_000  # the queue of the bus was full

Done: TypeAlias = Callable[[SdoResult, int], None]
"""Gets the result, and the wall clock at which its last frame was received; 0 if there was none."""


def _nothing() -> None:
    pass


class Transfer(msgspec.Struct, frozen=True):
    """One object to read or to write."""

    place: ObjectKey
    done: Done
    value: bytes | None = None  # None: read it
    latest_ns: int = 1 << 62  # monotonic; it does not begin later
    expired: Callable[[], None] = _nothing  # called instead of `done` if it never began


class SdoChannel:
    """Asks `next_transfer` what to do while it is idle."""

    def __init__(
        self,
        *,
        timeout_ns: int,
        send: Callable[[list[bytes]], bool],
        next_transfer: Callable[[int], Transfer | None],
    ) -> None:
        """`send` returns False if there is no room. `next_transfer(now_ns)`: what to do; None for nothing."""
        self._client: Final = SdoClient(timeout_ns=timeout_ns)
        self._send: Final = send
        self._next_transfer: Final = next_transfer
        self._current: Transfer | None = None
        self._waiting: Transfer | None = None  # for room in the queue of the bus
        self._unsent: list[bytes] = []
        self._again_ns: int | None = None

    @property
    def is_idle(self) -> bool:
        """Whether it can begin a transfer."""
        return self._current is None and self._waiting is None and not self._unsent

    def deadline_ns(self) -> int | None:
        """As `BusProtocol.deadline_ns`."""
        times = [one for one in (self._client.deadline_ns(), self._again_ns) if one is not None]
        return min(times, default=None)

    def receive(self, data: bytes, *, time_ns: int, now_ns: int) -> None:
        """Take a frame of the node."""
        self._finish(self._client.receive(data, now_ns), time_ns)
        self.work(now_ns)

    def on_deadline(self, now_ns: int) -> None:
        """As `BusProtocol.on_deadline`."""
        self._finish(self._client.on_deadline(now_ns), 0)
        self.work(now_ns)

    def work(self, now_ns: int) -> None:
        """Send what there is, and begin what is to be done."""
        self._again_ns = None
        self._unsent += self._client.to_send()
        if self._unsent and not self._send(self._unsent):
            self._again_ns = now_ns + SEND_AGAIN_NS
            return
        self._unsent = []
        while self._current is None:
            transfer, self._waiting = self._waiting or self._next_transfer(now_ns), None
            if transfer is None:
                return
            if now_ns > transfer.latest_ns:
                transfer.expired()
            elif not self._begin(transfer, now_ns):
                self._waiting, self._again_ns = transfer, now_ns + SEND_AGAIN_NS
                return

    def close(self) -> None:
        """The bus is down. What is under way has no result."""
        self._client.cancel()
        self._current = self._waiting = self._again_ns = None
        self._unsent = []

    def _begin(self, transfer: Transfer, now_ns: int) -> bool:
        """False if the queue of the bus is full: nothing was sent."""
        if transfer.value is None:
            self._client.read(*transfer.place, now_ns)
        else:
            self._client.write(*transfer.place, transfer.value, now_ns)
        if not self._send(self._client.to_send()):
            self._client.cancel()
            return False
        self._current = transfer
        return True

    def _finish(self, result: SdoResult | None, time_ns: int) -> None:
        if result is not None and self._current is not None:
            transfer, self._current = self._current, None
            transfer.done(result, time_ns)
