"""Routes frames from a bus to the protocols that handle them."""

from __future__ import annotations

import logging
from collections.abc import Collection, Sequence
from typing import Final

from drivers.can.protocol import BusProtocol, Receive, combine_receivers
from drivers.can.wire.frame import EXTENDED, MESSAGE_MASK, Frame
from gateway.core.frames import FrameLog

BACKLOG_FRAMES: Final = 1000  # a larger batch means falling behind: 0.25 s of a full bus at 500 kbit/s
RECEIVERS_MAX: Final = 8192  # cached identifiers; a J1939 bus has a few hundred
STANDARD_BITS, EXTENDED_BITS = 47, 67  # frame overhead, including the interframe space
STUFFING: Final = 1.1  # approximate overhead of bit stuffing

_log = logging.getLogger("gateway.link")


class FrameRouter:
    """The frame router of one link. It queries the protocols once per identifier and caches the result."""

    def __init__(self, link: str, protocols: Collection[BusProtocol], log: FrameLog) -> None:
        """Create the router. `log` records frames while a user is watching the bus."""
        self.frames = 0  # frames received
        self.bytes = 0
        self.skipped = 0  # frames skipped while falling behind
        self._link: Final = link
        self._log: Final = log
        self._protocols: Final = protocols
        self._receivers: dict[int, Receive | None] = {}
        self._frame_bits = STANDARD_BITS

    def clear_receivers(self) -> None:
        """Clear the cached receivers, because the protocols now want different frames."""
        self._receivers.clear()

    def route(self, frames: Sequence[Frame], now_ns: int) -> None:
        """Pass each frame to its receivers. `now_ns` is monotonic."""
        if now_ns < self._log.until_ns:
            for identifier, data, _ in frames:
                self._log.add(now_ns, "received", identifier, data)
        self.frames += len(frames)
        self.bytes += sum([len(data) for _, data, _ in frames])
        self._frame_bits = EXTENDED_BITS if frames[-1][0] & EXTENDED else STANDARD_BITS
        if len(frames) > BACKLOG_FRAMES:
            frames = self._newest(frames)
        receivers = self._receivers
        for frame in frames:
            identifier = frame[0]
            if identifier in receivers:
                receive = receivers[identifier]
            else:
                receive = self._resolve_receiver(identifier)
            if receive is not None:
                receive(frame)

    def busy_ns(self, traffic: tuple[int, int] | None, bitrate: int) -> int:
        """Estimate how long the bus was busy.

        `traffic` is its (frames, bytes), or None to use the received counts.
        """
        frames, octets = traffic or (self.frames, self.bytes)
        bits = STUFFING * (frames * self._frame_bits + 8 * octets)
        return int(bits * 1e9 / bitrate) if bitrate else 0

    def _resolve_receiver(self, identifier: int) -> Receive | None:
        candidates = [protocol.receiver(identifier & MESSAGE_MASK) for protocol in self._protocols]
        receive = combine_receivers([receive for receive in candidates if receive is not None])
        if len(self._receivers) >= RECEIVERS_MAX:  # a node is sending arbitrary identifiers
            self._receivers.clear()
        self._receivers[identifier] = receive
        return receive

    def _newest(self, frames: Sequence[Frame]) -> Sequence[Frame]:
        """Reduce a backlog to the last frame of each message, plus all frames of messages that need every
        frame.
        """
        counts: dict[int, bool] = {}
        retained: list[Frame] = []
        for frame in reversed(frames):
            identifier = frame[0] & MESSAGE_MASK
            if identifier not in counts:
                counts[identifier] = any(
                    protocol.needs_every_frame(identifier) for protocol in self._protocols
                )
                retained.append(frame)
            elif counts[identifier]:
                retained.append(frame)
        skipped = len(frames) - len(retained)
        if skipped and not self.skipped:
            details = {"link": self._link, "skipped": skipped}
            _log.warning(
                "falling behind the bus: only the newest frame of each message is processed", extra=details
            )
        self.skipped += skipped
        retained.reverse()
        return retained
