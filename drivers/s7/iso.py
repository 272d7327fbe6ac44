"""python-snap7's ISO-on-TCP connection, with segmentation (RFC 1006; ISO 8073, 6.3).

The library ignores the end-of-TSDU mark. WinAC sends an empty packet without that mark before each response.
"""

from __future__ import annotations

import struct
from collections.abc import Callable
from typing import Final

from snap7.async_client import AsyncISOTCPConnection
from snap7.error import S7ConnectionError

from gateway.aio.transport.device_socket import DeviceSocket
from gateway.core.frames import FrameDirection

# Limit (S7): Size of one PLC response.
# Beyond: The link reconnects.
MESSAGE_BYTES_MAX: Final = 4096  # the largest S7 PDU is 960 bytes
# Limit (S7): ISO packets in one PLC response.
# Beyond: The link reconnects.
PACKETS_MAX: Final = 1024  # per message, including empty packets
_TPKT: Final = struct.Struct(">BxH")
_TPKT_VERSION: Final = 3
_DATA_HEADER: Final = b"\x02\xf0"  # length indicator and code of a class 0 DT TPDU
_DATA_HEADER_BYTES: Final = 3
_END_OF_TSDU: Final = 0x80


class IsoConnection(AsyncISOTCPConnection):
    """Sends and receives whole S7 messages. Raises `S7Error`."""

    def __init__(
        self,
        host: str,
        port: int,
        *,
        local_tsap: int,
        remote_tsap: int,
        record: Callable[[FrameDirection, bytes], None] | None = None,
    ) -> None:
        """Initialise the connection. `record` is called with each packet that is sent or received."""
        super().__init__(host, port, local_tsap, remote_tsap)
        self.pdu_size = 1 << self.tpdu_size  # as proposed, unless the peer confirms a smaller size
        self._record: Final = record
        self._header = b""  # of the packet that is being received
        self.device_socket: DeviceSocket | None = None

    async def _iso_connect(self) -> None:
        assert self._writer is not None  # the library has just opened the TCP connection
        transport = self._writer.transport
        self.device_socket = DeviceSocket.of_transport(transport, transport.abort)
        await super()._iso_connect()

    async def disconnect(self) -> None:
        """Close the connection. It may be called twice."""
        try:
            await super().disconnect()
        finally:
            if self.device_socket is not None:
                self.device_socket.close()

    def _build_tpkt(self, payload: bytes) -> bytes:
        packet = super()._build_tpkt(payload)
        if self._record is not None:
            self._record("sent", packet)
        return packet

    async def _recv_exact(self, size: int) -> bytes:
        """Receive the header of a packet or its content; the callers alternate between the two."""
        data = await super()._recv_exact(size)
        if not self._header and data[:1] == bytes([_TPKT_VERSION]):
            self._header = data
        else:
            packet, self._header = self._header + data, b""
            if self._record is not None:
                self._record("received", packet)
        return data

    async def send_data(self, data: bytes) -> None:
        """Send one message, in packets of the negotiated size."""
        size = self.pdu_size - _DATA_HEADER_BYTES
        while len(data) > size and self._writer is not None:
            self._writer.write(self._build_tpkt(_DATA_HEADER + b"\0" + data[:size]))
            data = data[size:]
        await super().send_data(data)

    async def receive_data(self) -> bytes:
        """Return the next message, reassembled from its packets."""
        message = b""
        for _ in range(PACKETS_MAX):
            version, length = _TPKT.unpack(await self._recv_exact(_TPKT.size))
            if version != _TPKT_VERSION or length < _TPKT.size + _DATA_HEADER_BYTES:
                raise S7ConnectionError("found other data, expected an ISO-on-TCP packet")
            if len(message) + length > MESSAGE_BYTES_MAX:
                break
            packet = await self._recv_exact(length - _TPKT.size)
            if not packet.startswith(_DATA_HEADER):
                raise S7ConnectionError(f"found an ISO packet of type {packet[1]:#04x}, expected data")
            message += packet[_DATA_HEADER_BYTES:]
            if message and packet[2] & _END_OF_TSDU:
                return message
        raise S7ConnectionError(
            f"found a longer response, expected at most {MESSAGE_BYTES_MAX} bytes in {PACKETS_MAX} packets"
        )
