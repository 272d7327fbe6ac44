"""Tracks another client of a node's SDO server, such as a PLC, so that the gateway does not disturb it.

CiA 301 gives a node one SDO channel for one client, but a network with a PLC and a gateway has two clients.
"""

from __future__ import annotations

from typing import Final

from drivers.can.wire.canopen import sdo_frames as frames

IDLE_TIMEOUT_NS: Final = 1_000_000_000  # a transfer that is idle this long counts as abandoned


class OtherClient:
    """Tracks another client's SDO transfers from the frames on the bus. Times are monotonic."""

    def __init__(self) -> None:
        self.free_ns = 0  # the channel is busy until this time
        self._last_request = 0  # command specifier of the last request
        self._is_last = False  # the response to the last write request ends the transfer

    def yield_until(self, until_ns: int) -> None:
        """Leave the channel to the other client until `until_ns`, because it will probably need it."""
        self.free_ns = max(self.free_ns, until_ns)

    def on_request(self, data: bytes, now_ns: int) -> int | None:
        """Record a request. Return the object index if it starts a write, otherwise None."""
        if len(data) < 4:
            return None
        self._last_request = data[0] & frames.SPECIFIER
        self.free_ns = now_ns if self._last_request == frames.ABORT else now_ns + IDLE_TIMEOUT_NS
        if self._last_request == frames.WRITE:
            self._is_last = frames.is_expedited(data[0])
            return data[1] | data[2] << 8
        self._is_last = self._last_request == frames.WRITE_SEGMENT and bool(data[0] & 1)
        return None

    def on_response(self, data: bytes, now_ns: int) -> None:
        """Record a response from the node, whichever client it is for."""
        if now_ns >= self.free_ns or not data:
            return
        specifier = data[0] & frames.SPECIFIER
        if self._last_request == frames.READ:
            is_end = specifier == frames.READ_RESPONSE and frames.is_expedited(data[0])
        elif self._last_request == frames.READ_SEGMENT:
            is_end = specifier == frames.READ_SEGMENT_RESPONSE and bool(data[0] & 1)
        else:
            is_end = self._is_last
        self.free_ns = now_ns if is_end or specifier == frames.ABORT else now_ns + IDLE_TIMEOUT_NS
