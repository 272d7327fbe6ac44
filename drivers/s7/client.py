"""python-snap7's client, extended for the gateway.

The library's own methods read one item at a time, report return codes only as text, write a bit by reading
and rewriting its whole byte, and report every CPU as running. This module therefore makes its own requests,
using the library's connection and its parser of headers.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import struct
from collections import Counter
from collections.abc import AsyncIterator, Callable, Sequence
from functools import partial
from typing import Any, Final

from snap7.async_client import AsyncClient
from snap7.error import S7Error, S7ProtocolError
from snap7.s7protocol import S7Protocol

from drivers.s7 import items as wire
from drivers.s7.errors import Cause, ControllerError, header_error, item_error
from drivers.s7.iso import IsoConnection
from drivers.s7.items import Item
from drivers.s7.models import S7Link
from drivers.s7.texts import UNIT_BYTES, string_lengths
from drivers.s7.variable import Variable
from gateway.aio.environment import current_environment
from gateway.aio.transport.device_socket import Attempt
from gateway.aio.transport.error_text import explain
from gateway.core.contracts.gated_driver import NOT_ACTIVE
from gateway.core.errors import LinkError
from gateway.core.frames import FrameDirection
from gateway.core.pair.late_inhibition import has_lost_role
from gateway.kit.line_queue import LineQueue

logging.getLogger("snap7").setLevel(logging.ERROR)  # the link logs connection events itself

_PDU_BYTES: Final = 960  # the size to propose: the largest that a CPU supports
_STRING_READS: Final = 4  # maximum reads of a multi-request string to get two equal results in a row
_CONNECT_S: Final = 5.0
# SZL id of the current mode, which is in the low nibble of the record's fourth byte
_MODE_LIST: Final = 0x0424
_MODE_OFFSET: Final = 11
_DATA_BLOCK: Final = 0x41  # the type in a request for block info
_BLOCK_INFO: Final = struct.Struct(">B3x12xH26xH36x")  # return code, block number, length of the contents
_HALTED: Final = {1: "STOP", 2: "STOP", 3: "STOP", 4: "STOP", 0xA: "HOLD", 0xD: "DEFECT"}


class NoResponseError(Exception):
    """An optional request broke the connection. A LOGO! disconnects when it is asked for its mode."""

    def __init__(self, reconnect_error: LinkError | None) -> None:
        """Initialise the error. `reconnect_error` is None if the client has reconnected."""
        super().__init__("no response to an optional request")
        self.reconnect_error: Final = reconnect_error


class _Protocol(S7Protocol):
    """Passes error return codes on to the caller. The library would treat them as malformed responses."""

    def next_reference(self) -> int:
        """Return the reference for a new request."""
        return self._next_sequence()

    def _parse_data_section(self, data_section: bytes, *, validate_length: bool = True) -> dict[str, Any]:  # noqa: ARG002
        return {}  # the client parses `raw_data`

    def check_userdata_response(self, *_: Any, **__: Any) -> None:
        """Accept any response, because a CPU need not have the SZL list that holds its mode."""


class S7Client(AsyncClient):
    """An S7 client that sends one request at a time.

    Requests raise `ControllerError` or `LinkError` on failure.
    """

    protocol: _Protocol
    connection: IsoConnection | None

    def __init__(
        self,
        link: S7Link,
        counts: Counter[str],
        record: Callable[[FrameDirection, bytes], None] | None = None,
        line: LineQueue | None = None,
    ) -> None:
        """Initialise the client.

        `counts` accumulates requests, errors and timeouts across connections. `record` gets each packet.
        """
        super().__init__()
        self.protocol = _Protocol()
        self._link: Final = link
        self._record: Final = record
        self._timeout_s: Final = link.timeout_ns / 1e9
        self._items_accepted = link.max_items  # lowered if the controller accepts fewer
        self.write_items_max = wire.WRITE_ITEMS_MAX  # lowered if the controller processes fewer
        self._items_proven = 1  # the most items that a response has had
        self._counts: Final = counts
        self._line: Final = line or LineQueue("the connection", current_environment().clock)
        self._is_broken = False

    @property
    def read_bytes_max(self) -> int:
        """The maximum number of bytes per read request, given the negotiated PDU size."""
        return self.pdu_length - wire.READ_OVERHEAD_BYTES

    @property
    def items_max(self) -> int:
        """The maximum number of items per read request."""
        return min(self._items_accepted, wire.items_per_request(self.pdu_length))

    async def open(self) -> None:
        """Connect and negotiate the PDU size. Raises `LinkError` or `OSError`."""
        link = self._link
        connection = self.connection = IsoConnection(
            link.host.host,
            link.host.port,
            local_tsap=link.local_tsap,
            remote_tsap=link.called_tsap(),
            record=self._record,
        )
        self.pdu_length = _PDU_BYTES
        try:
            await connection.connect(_CONNECT_S)
            await self._setup_communication()
        except (S7Error, struct.error, LookupError, ValueError) as error:
            if isinstance(error.__context__, OSError):
                raise error.__context__ from None
            raise LinkError(f"{error}; check that {link.cpu()} are correct") from error
        self.pdu_length = min(self.pdu_length, _PDU_BYTES)
        connection.timeout = 2 * self._timeout_s  # so that this client's timeout expires first
        self.connected = True

    async def read_items(
        self, items: Sequence[Item], on_response: Callable[[], None] = lambda: None
    ) -> list[bytes | ControllerError]:
        """Return the bytes or the error of each item. The items must fit one response. Raises `LinkError`.

        A request that is rejected as a whole is repeated in halves, because the cause may be one item or
        their number. `on_response()` is called at least for the first response.
        """
        if len(items) > (count := self.items_max):
            parts = [
                await self.read_items(items[at : at + count], on_response)
                for at in range(0, len(items), count)
            ]
            return [result for part in parts for result in part]
        try:
            results = await self._read_once(items)
        except ControllerError as error:
            on_response()
            return [error] if len(items) == 1 else await self._read_halves(items, error)
        on_response()
        if len(results) < len(items):  # some servers ignore the items beyond their limit
            self._items_accepted = len(results)
            results += await self.read_items(items[len(results) :])
        return results

    async def _read_halves(
        self, items: Sequence[Item], error: ControllerError
    ) -> list[bytes | ControllerError]:
        middle = (len(items) + 1) // 2
        results = await self.read_items(items[:middle])
        if error.cause is Cause.BUSY and all(_has_cause(result, Cause.BUSY) for result in results):
            return results + [error] * (len(items) - middle)  # do not add to the load
        results += await self.read_items(items[middle:])
        is_number_rejected = error.cause is Cause.SETTINGS and len(items) > self._items_proven
        if is_number_rejected and not any(_has_cause(result, Cause.SETTINGS) for result in results):
            self._items_accepted = min(self._items_accepted, max(middle, self._items_proven))
        return results

    async def _read_once(self, items: Sequence[Item]) -> list[bytes | ControllerError]:
        async with self._line:
            self._check_connection()
            try:
                response = await self._request(wire.read_request(self.protocol.next_reference(), items))
                results = self._parse_results(response, items)
            except LinkError as error:
                self._is_broken = True
                if len(items) <= self._items_proven:
                    raise
                raise LinkError(
                    f"{error}; if the controller cannot read {len(items)} items at once, set "
                    f"max_items: {self._items_proven}"
                ) from error
        self._items_proven = max(self._items_proven, len(results))
        self._counts["errors"] += any(isinstance(result, int) for result in results)
        return [item_error(result) if isinstance(result, int) else result for result in results]

    def _parse_results(self, response: dict[str, Any], items: Sequence[Item]) -> list[bytes | int]:
        parameters = response.get("raw_parameters", b"")
        try:
            if len(parameters) < 2 or parameters[0] != wire.READ or not 1 <= parameters[1] <= len(items):
                raise ValueError(f"found another response, expected one to a read of {len(items)} items")
            results = wire.split_results(response["raw_data"], parameters[1])
            for item, result in zip(items, results, strict=False):
                if isinstance(result, bytes) and len(result) != item.size:
                    raise ValueError(f"found {len(result)} bytes for {item}, expected {item.size}")
        except ValueError as error:
            self._counts["errors"] += 1
            raise LinkError(str(error)) from error
        return results

    async def read(self, first: Variable, size: int) -> bytes:
        """Read at most `read_bytes_max` bytes from the address of `first`."""
        (result,) = await self.read_items([Item(first.area, first.db, first.byte, size)])
        if isinstance(result, ControllerError):
            raise result
        return result

    async def read_variable(self, variable: Variable) -> bytes:
        """Read a variable of any size. A large array is split between its elements."""
        size, step = variable.size, wire.step_of(variable, self.read_bytes_max)
        if variable.stride > self.read_bytes_max:
            strings = [await self._read_long_string(string) for string in variable.elements()]
            return b"".join(string.ljust(variable.stride, b"\0") for string in strings)
        starts = range(0, size, step)
        return b"".join(
            [
                await self.read(variable._replace(byte=variable.byte + at), min(step, size - at))
                for at in starts
            ]
        )

    async def _read_long_string(self, string: Variable) -> bytes:
        """Read the used part of a string that needs several requests, retrying if the PLC program changes it
        in between.
        """
        step, unit, previous = min(self.read_bytes_max, string.size), UNIT_BYTES[string.type], b""
        for _ in range(_STRING_READS):
            data = await self.read(string, step)
            used = min((2 + string_lengths(data, unit)[1]) * unit, string.size)
            while len(data) < used:
                rest = string._replace(byte=string.byte + len(data))
                data += await self.read(rest, min(step, used - len(data)))
            if used <= step or data == previous:
                return data
            previous = data
        raise ControllerError("the string needs several requests and keeps changing between them", Cause.BUSY)

    async def check_declared(self, variable: Variable) -> None:
        """Raise `ControllerError` if the controller declares a string with another length.

        Writing a longer string would overwrite the memory after it.
        """
        if not variable.characters:
            return
        unit = UNIT_BYTES[variable.type]
        for string in variable.elements():
            if reason := string.header_mismatch(await self.read(string, unit)):
                raise ControllerError(reason, Cause.SETTINGS)

    async def write(self, variable: Variable, data: bytes, sending: Callable[[], None]) -> None:
        """Write the result of `variable.encode`. `sending()` is called before the first request."""
        async with self._line:
            self._check_connection()
            sending()
            parts = wire.write_items(variable, data, self.pdu_length)
            for written, (item, part) in enumerate(parts):
                if written and has_lost_role():
                    raise ControllerError(f"{NOT_ACTIVE}, after a partial write", Cause.FAULT)
                try:
                    self._check_return_code(await self._write_once([(item, part)]))
                except LinkError as error:
                    if len(parts) > 1:
                        raise LinkError(f"{error}; a part of the value may have been written") from error
                    raise
                except ControllerError as rejection:
                    if written:
                        raise ControllerError(
                            f"{rejection}, after a partial write", Cause.FAULT
                        ) from rejection
                    raise

    async def write_together(
        self, writes: Sequence[tuple[Item, bytes]], sending: Callable[[], None]
    ) -> list[ControllerError | None]:
        """Write several items in one request, and return the error of each that the controller has processed.

        `sending()` is called just before the request.
        """
        if len(writes) > self._items_proven:  # if so many break the connection, a read does no harm
            await self.read_items([item for item, _ in writes])
            if len(writes) > self._items_proven:
                raise ControllerError(
                    f"the controller has not read {len(writes)} items at once", Cause.SETTINGS
                )
        async with self._line:
            self._check_connection()
            sending()
            response = await self._write_once(writes)
        codes = response["raw_data"]
        if response["raw_parameters"][1:] != bytes([len(codes) % 256]) or not 0 < len(codes) <= len(writes):
            raise LinkError(f"found {len(codes)} return codes, expected one for each of {len(writes)} items")
        if len(codes) < len(writes):  # some servers ignore the items beyond their limit
            self.write_items_max = len(codes)
        self._counts["errors"] += any(code != wire.SUCCESS for code in codes)
        return [None if code == wire.SUCCESS else item_error(code) for code in codes]

    async def _write_once(self, writes: Sequence[tuple[Item, bytes]]) -> dict[str, Any]:
        """Send one write request and return its response. The caller holds `_line`."""
        with Attempt(self._timeout_s) as attempt:
            attempt.start(None if self.connection is None else self.connection.device_socket)
            response = await self._request(wire.write_request(self.protocol.next_reference(), writes))
        if response.get("raw_parameters", b"")[:1] != bytes([wire.WRITE]):
            raise LinkError("found another response, expected one to a write")
        return response

    async def read_szl(self, list_id: int, index: int) -> bytes:  # type: ignore[override]  # bytes, not a struct
        """Return the first part of a system status list, with its header of 8 bytes."""
        async with self._line:
            return self._list_of(await self._request(self.protocol.build_read_szl_request(list_id, index)))

    def _list_of(self, response: dict[str, Any]) -> bytes:
        self._check_return_code(response)
        return bytes(response["raw_data"][wire.ITEM_HEADER_BYTES :])

    def _check_return_code(self, response: dict[str, Any]) -> None:
        if (code := response["raw_data"][0]) != wire.SUCCESS:
            self._counts["errors"] += 1
            raise item_error(code)

    async def halted_mode(self, *, reconnects: bool) -> str:
        """Return STOP, HOLD or DEFECT, or an empty string while the CPU runs or starts."""
        build = partial(self.protocol.build_read_szl_request, _MODE_LIST, 0)
        record = self._list_of(await self._optional_request(build, reconnects=reconnects))
        if len(record) <= _MODE_OFFSET:
            raise ControllerError("the CPU does not report its mode", Cause.SETTINGS)
        return _HALTED.get(record[_MODE_OFFSET] & 0x0F, "")

    async def block_length(self, db: int, *, reconnects: bool) -> int | None:
        """Return the length of a data block, or None if the CPU does not report it."""
        build = partial(self.protocol.build_get_block_info_request, _DATA_BLOCK, db)
        try:
            data = (await self._optional_request(build, reconnects=reconnects))["raw_data"]
        except ControllerError:
            return None
        if len(data) != _BLOCK_INFO.size:
            return None
        code, number, length = _BLOCK_INFO.unpack(data)
        return int(length) if (code, number) == (wire.SUCCESS, db) else None

    async def _optional_request(self, build: Callable[[], bytes], *, reconnects: bool) -> dict[str, Any]:
        """Send a request that not every controller supports.

        With `reconnects`, a connection that it breaks is replaced before other requests notice, and
        `NoResponseError` is raised instead of `LinkError`.
        """
        async with self._line:
            self._check_connection()
            try:
                return await self._request(build())
            except LinkError as error:
                if not reconnects:
                    raise
                raise NoResponseError(await self._reconnect()) from error

    async def _reconnect(self) -> LinkError | None:
        """Replace the connection. Return the error if that fails."""
        pdu_length = self.pdu_length
        try:
            async with asyncio.timeout(self._timeout_s):
                await self.disconnect()
                await self.open()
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
        """Send a request and return its response. The caller holds `_line`."""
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
        if "raw_data" not in response:
            self._counts["errors"] += 1
            raise LinkError("found a response without a return code, expected one")
        self._is_broken = False
        return response


def _has_cause(result: bytes | ControllerError, cause: Cause) -> bool:
    return isinstance(result, ControllerError) and result.cause is cause


@contextlib.asynccontextmanager
async def connect(
    link: S7Link,
    counts: Counter[str],
    record: Callable[[FrameDirection, bytes], None] | None = None,
    line: LineQueue | None = None,
) -> AsyncIterator[S7Client]:
    """Connect to a controller for the duration of the context. Raises `LinkError` on failure."""
    client = S7Client(link, counts, record, line)
    try:
        await client.open()
        yield client
    finally:
        await client.disconnect()
