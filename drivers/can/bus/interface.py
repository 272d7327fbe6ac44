"""The interface that the driver needs from a bus, independent of the adapter."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping, Sequence
from typing import Final, Protocol, TypeAlias, runtime_checkable

import msgspec

from drivers.can.wire.frame import Frame
from gateway.aio.transport.device_socket import DeviceSocket
from gateway.core.bounded import QueueLevel
from gateway.core.errors import GatewayError

# How long frames are batched on a busy bus. It carries 4,000 per second, and waking for each costs too much.
GATHER_S: Final = 0.01  # if values are sampled anyway
REQUEST_GATHER_S: Final = 0.005  # if each request waits for the previous response
QUICK_S: Final = 0.001  # if some values are needed immediately

FramesCallback: TypeAlias = Callable[[Sequence[Frame]], None]
"""A callback that receives all frames since the last call, in order."""


class UnconfirmedFrameError(GatewayError):
    """The adapter accepted a frame, but it is unknown whether the frame was or will be on the bus."""


class BusReport(msgspec.Struct, frozen=True, kw_only=True):
    """The status and counters of a bus."""

    warning: str = ""  # human-readable description of a problem
    counters: Mapping[str, int] = {}  # lost frames, errors and so on, by human-readable name
    # (frames, bytes) on the whole bus; None to use the received counts
    traffic: tuple[int, int] | None = None
    bitrate: int = 0  # 0 if unknown


class Bus(Protocol):
    """An open bus. All calls come from the event loop, and none blocks."""

    async def receive(self, on_frames: FramesCallback) -> None:
        """Deliver received frames until cancelled. Raises `LinkError` if the bus fails."""
        ...

    def send(self, frame: Frame) -> bool:
        """Queue a frame, or return False if the queue is full.

        Raises `LinkError` for a frame that cannot be sent.
        """
        ...

    def levels(self) -> tuple[QueueLevel, ...]:
        """Return the depths and limits of the bus's queues."""
        ...

    def report(self) -> BusReport:
        """Return the bus's status and counters."""
        ...


class Confirmations(Protocol):
    """Tracks the frame that a bus accepted last."""

    def is_busy(self) -> bool:
        """Return whether the adapter still holds the frame."""
        ...

    def when_idle(self, callback: Callable[[], None]) -> None:
        """Call `callback` once the adapter is no longer busy. It replaces an earlier callback."""
        ...

    def confirmation(self) -> asyncio.Future[str]:
        """Return a future of the frame's result: empty if it was sent, otherwise why it is unconfirmed.

        It is resolved at the latest when the bus is closed, and must not be cancelled.
        """
        ...


@runtime_checkable
class RemoteBus(Protocol):
    """A bus whose adapter may be reached over TCP."""

    @property
    def device_socket(self) -> DeviceSocket | None:
        """The connection to the adapter, or None if it is local."""
        ...


@runtime_checkable
class ConfirmingBus(Protocol):
    """A bus that reports when it has sent a frame."""

    @property
    def confirmations(self) -> Confirmations | None:
        """The tracker for the bus's frames, or None if this adapter has none."""
        ...
