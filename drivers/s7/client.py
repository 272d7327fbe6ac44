"""python-snap7's client, extended for the gateway.

The library's own methods report return codes only as text, write a bit by reading and rewriting its whole
byte, and report every CPU as running. This module therefore makes its own requests, using the library's
encoder and connection.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import struct
from collections import Counter
from collections.abc import AsyncIterator, Callable
from typing import Any, Final

from snap7.async_client import AsyncClient
from snap7.datatypes import S7Area, S7WordLen
from snap7.error import S7Error, S7ProtocolError
from snap7.s7protocol import S7Protocol

from drivers.s7.errors import Cause, ControllerError, header_error, item_error
from drivers.s7.iso import IsoConnection
from drivers.s7.models import PORT, S7Link
from drivers.s7.variable import Variable
from gateway.aio.pump import explain
from gateway.core.errors import LinkError

logging.getLogger("snap7").setLevel(logging.ERROR)  # the link logs connection events itself

_RESPONSE_HEADER_BYTES: Final = 18
_WRITE_HEAD_BYTES: Final = 28
_STRING_READS: Final = 4  # maximum reads of a multi-request string to get two equal results in a row
_CONNECT_S: Final = 5.0
_SUCCESS: Final = 0xFF
# SZL id of the current mode, which is in the low nibble of the record's fourth byte
_MODE_LIST: Final = 0x0424
_MODE_OFFSET: Final = 11
_HALTED: Final = {1: "STOP", 2: "STOP", 3: "STOP", 4: "STOP", 0xA: "HOLD", 0xD: "DEFECT"}


class NoModeResponseError(Exception):
    """The mode request broke the connection. A LOGO! disconnects when it receives this request."""

    def __init__(self, reconnect_error: LinkError | None) -> None:
        """Initialise the error. `reconnect_error` is None if the client has reconnected."""
        super().__init__("no response to the mode request")
        self.reconnect_error: Final = reconnect_error


class _Protocol(S7Protocol):
    """Passes error return codes on to the caller. The library would treat them as malformed responses."""

    def _parse_data_section(self, data_section: bytes, *, validate_length: bool = True) -> dict[str, Any]:
        if data_section[0] != _SUCCESS:  # Snap7's server gives a length of 4, and no data
            return {"return_code": data_section[0]}
        return super()._parse_data_section(data_section, validate_length=validate_length)

    def check_userdata_response(self, *_: Any, **__: Any) -> None:
        """Accept any response, because a CPU need not have the SZL list that holds its mode."""


class S7Client(AsyncClient):
    """An S7 client that sends one request at a time, in FIFO order.

    Requests raise `ControllerError` or `LinkError` on failure.
    """

    def __init__(self, timeout_s: float, counts: Counter[str]) -> None:
        """Initialise the client. `counts` accumulates requests, errors and timeouts across connections."""
        super().__init__()
        self.protocol = _Protocol()
        self._timeout_s: Final = timeout_s
        self._counts: Final = counts
        self._request_lock: Final = asyncio.Lock()
        self._is_broken = False

    @property
    def read_bytes_max(self) -> int:
        """The maximum number of bytes per read request, given the negotiated PDU size."""
        return self.pdu_length - _RESPONSE_HEADER_BYTES

    async def connect(self, address: str, rack: int, slot: int, tcp_port: int = PORT) -> S7Client:
        """Connect and negotiate the PDU size. Raises `LinkError` or `OSError`."""
        self.host, self.rack, self.slot, self.port = address, rack, slot, tcp_port
        remote_tsap = self.connection_type << 8 | rack << 5 | slot
        connection = self.connection = IsoConnection(
            address, tcp_port, local_tsap=self.local_tsap, remote_tsap=remote_tsap
        )
        try:
            await connection.connect(_CONNECT_S)
            await self._setup_communication()
        except (S7Error, struct.error, LookupError, ValueError) as error:
            if isinstance(error.__context__, OSError):
                raise error.__context__ from None
            raise LinkError(f"{error}; check that rack {rack} and slot {slot} are correct") from error
        connection.timeout = 2 * self._timeout_s  # so that this client's timeout expires first
        self.connected = True
        return self

    async def read(self, first: Variable, size: int) -> bytes:
        """Read `size` bytes. Only a single string may be larger than `read_bytes_max`."""
        if size > self.read_bytes_max:
            return await self._read_long_string(first)
        area = S7Area(first.area)
        request = self.protocol.build_read_request(area, first.db, first.byte, S7WordLen.BYTE, size)
        async with self._request_lock:
            response = await self._request(request)
        try:
            return bytes(self.protocol.extract_read_data(response, S7WordLen.BYTE, size))
        except S7Error as error:
            raise LinkError(str(error)) from error

    async def _read_long_string(self, string: Variable) -> bytes:
        """Read the used part of a string that needs several requests, retrying if the PLC program changes it
        in between.
        """
        step, previous = self.read_bytes_max, b""
        for _ in range(_STRING_READS):
            data = await self.read(string, step)
            used = min(2 + data[1], string.size)
            while len(data) < used:
                rest = string._replace(byte=string.byte + len(data))
                data += await self.read(rest, min(step, used - len(data)))
            if used <= step or data == previous:
                return data.ljust(string.size, b"\0")
            previous = data
        raise ControllerError("the string needs several requests and keeps changing between them", Cause.BUSY)

    async def write(self, variable: Variable, data: bytes, sending: Callable[[], None]) -> None:
        """Write a variable; a bit is written alone. `sending()` is called before the first request.

        A string that does not fit one request is written from its end, so that its length changes last.
        """
        area, start, unit = S7Area(variable.area), variable.byte, S7WordLen.BYTE
        if variable.type == "bool":
            start, unit = 8 * start + variable.bit, S7WordLen.BIT
        async with self._request_lock:
            self._check_connection()
            sending()
            step = self.pdu_length - _WRITE_HEAD_BYTES
            for written, offset in enumerate(reversed(range(0, len(data), step))):
                part = data[offset : offset + step]
                request = self.protocol.build_write_request(area, variable.db, start + offset, unit, part)
                try:
                    self.protocol.check_write_response(await self._request(request))
                except S7Error as error:
                    raise LinkError(str(error)) from error
                except ControllerError as rejection:
                    if written:
                        raise ControllerError(
                            f"{rejection}, after a partial write", Cause.FAULT
                        ) from rejection
                    raise

    async def halted_mode(self, *, reconnects: bool) -> str:
        """Return STOP, HOLD or DEFECT, or an empty string while the CPU runs or starts.

        With `reconnects`, a connection that this request breaks is replaced before other requests notice,
        and `NoModeResponseError` is raised instead of `LinkError`.
        """
        async with self._request_lock:
            self._check_connection()
            try:
                response = await self._request(self.protocol.build_read_szl_request(_MODE_LIST, 0))
            except LinkError as error:
                if not reconnects:
                    raise
                raise NoModeResponseError(await self._reconnect()) from error
        record = response["data"].get("data", b"")
        if len(record) <= _MODE_OFFSET:
            raise ControllerError("the CPU does not report its mode", Cause.SETTINGS)
        return _HALTED.get(record[_MODE_OFFSET] & 0x0F, "")

    async def _reconnect(self) -> LinkError | None:
        """Replace the connection. Return the error if that fails."""
        pdu_length = self.pdu_length
        try:
            async with asyncio.timeout(self._timeout_s):
                await self.disconnect()
                await self.connect(self.host, self.rack, self.slot, self.port)
        except TimeoutError:
            return LinkError(f"no response within {self._timeout_s:g} s")
        except (LinkError, OSError) as error:
            return LinkError(explain(error))
        if self.pdu_length != pdu_length:  # the requests were planned for the previous size
            return LinkError("the controller has changed its PDU size")
        self._is_broken = False
        return None

    def _check_connection(self) -> None:
        if self._is_broken:
            raise LinkError("the connection was lost")

    async def _request(self, request: bytes) -> dict[str, Any]:
        """Send a request and return its response. The caller holds `_request_lock`."""
        self._check_connection()
        self._counts["requests"] += 1
        self._is_broken = True  # stays set if the task is cancelled: a response may be partly read
        try:
            async with asyncio.timeout(self._timeout_s):
                response = await self._send_receive(request)
        except TimeoutError:
            self._counts["timeouts"] += 1
            raise LinkError(f"no response within {self._timeout_s:g} s") from None
        except (S7Error, struct.error, LookupError, ValueError) as error:
            self._counts["errors"] += 1
            if not isinstance(error, S7ProtocolError) or not error.error_code:
                raise LinkError(str(error)) from error
            self._is_broken = False
            raise header_error(error.error_code, str(error)) from error
        code = (response["data"] or {}).get("return_code")
        self._counts["errors"] += code != _SUCCESS
        if code is None:
            raise LinkError("found a response without a return code, expected one")
        self._is_broken = False
        if code != _SUCCESS:
            raise item_error(code)
        return response


@contextlib.asynccontextmanager
async def connect(link: S7Link, counts: Counter[str]) -> AsyncIterator[S7Client]:
    """Connect to a controller for the duration of the context. Raises `LinkError` on failure."""
    client = S7Client(link.timeout_ns / 1e9, counts)
    try:
        await client.connect(link.host.host, link.rack, link.slot, link.host.port)
        yield client
    finally:
        await client.disconnect()
