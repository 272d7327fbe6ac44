"""python-snap7's client, with what the gateway needs besides.

The library's own methods put return codes into texts, write a bit by reading and writing its whole byte,
and say of every CPU that it runs. So requests are made here, with its encoder and on its connection.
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
from snap7.s7protocol import S7Protocol, get_return_code_description

from drivers.s7.models import S7Link
from drivers.s7.variable import Variable
from gateway.core.errors import LinkError

logging.getLogger("snap7").setLevel(logging.ERROR)  # the link's own lines say what happens

_ANSWER_HEAD_BYTES: Final = 18
_SUCCESS: Final = 0xFF
_NO_SUCH_ADDRESS: Final = frozenset({0x05, 0x0A})  # beyond the end of the area; no such data block
_NOT_PERMITTED: Final = 0x8104
_MODE_LIST: Final = 0x0424  # SZL: the present mode, in the low half of its record's fourth byte
_MODE_OFFSET: Final = 11
_HALTED: Final = {1: "STOP", 2: "STOP", 3: "STOP", 4: "STOP", 0xA: "HOLD", 0xD: "DEFECT"}


class Refusal(Exception):
    """The controller answers, and does not do it."""

    def __init__(self, reason: str, *, is_address: bool = False) -> None:
        super().__init__(reason)
        self.is_address: Final = is_address


class _Protocol(S7Protocol):
    """Leaves refusals to their return code. The library would take them for broken answers."""

    def _parse_data_section(self, data_section: bytes, *, validate_length: bool = True) -> dict[str, Any]:
        if data_section[0] != _SUCCESS:  # Snap7's server gives a length of 4, and no data
            return {"return_code": data_section[0]}
        return super()._parse_data_section(data_section, validate_length=validate_length)

    def check_userdata_response(self, *_: Any, **__: Any) -> None:
        """A CPU need not have the list that tells its mode."""


class S7Client(AsyncClient):
    """One request at a time, in the order of their coming. Each raises `Refusal` or `LinkError`."""

    def __init__(self, timeout_s: float, counts: Counter[str]) -> None:
        """`counts`: of requests, errors and timeouts, over all connections."""
        super().__init__()
        self.protocol = _Protocol()
        self._timeout_s: Final = timeout_s
        self._counts: Final = counts
        self._turn: Final = asyncio.Lock()
        self._is_broken = False

    @property
    def read_bytes_max(self) -> int:
        """By the size of PDU that the controller agreed to."""
        return self.pdu_length - _ANSWER_HEAD_BYTES

    async def read(self, first: Variable, size: int) -> bytes:
        """So many bytes from there on."""
        area = S7Area(first.area)
        request = self.protocol.build_read_request(area, first.db, first.byte, S7WordLen.BYTE, size)
        answer = await self._ask(request)
        try:
            return bytes(self.protocol.extract_read_data(answer, S7WordLen.BYTE, size))
        except S7Error as error:
            raise LinkError(str(error)) from error

    async def write(self, variable: Variable, data: bytes, sending: Callable[[], None]) -> None:
        """A bit is written alone. `sending()` is called at its turn, and may raise."""
        area, start, unit = S7Area(variable.area), variable.byte, S7WordLen.BYTE
        if variable.type == "bool":
            start, unit = 8 * start + variable.bit, S7WordLen.BIT
        await self._ask(self.protocol.build_write_request(area, variable.db, start, unit, data), sending)

    async def halted_mode(self) -> str:
        """STOP, HOLD or DEFECT; empty while the CPU runs or starts."""
        record = (await self._ask(self.protocol.build_read_szl_request(_MODE_LIST, 0)))["data"]["data"]
        if len(record) <= _MODE_OFFSET:
            raise Refusal("the CPU does not tell its mode")
        return _HALTED.get(record[_MODE_OFFSET] & 0x0F, "")

    async def _ask(self, request: bytes, sending: Callable[[], None] = lambda: None) -> dict[str, Any]:
        async with self._turn:
            if self._is_broken:
                raise LinkError("the connection was lost")
            sending()
            self._counts["requests"] += 1
            self._is_broken = True  # also where this task is cancelled: half an answer may have been read
            try:
                async with asyncio.timeout(self._timeout_s):
                    answer = await self._send_receive(request)
            except TimeoutError:
                self._counts["timeouts"] += 1
                raise LinkError(f"no answer within {self._timeout_s:g} s") from None
            except (S7Error, struct.error, LookupError, ValueError) as error:
                self._counts["errors"] += 1
                if not isinstance(error, S7ProtocolError) or not error.error_code:
                    raise LinkError(str(error)) from error
                self._is_broken = False
                advice = "allow PUT/GET access in the protection settings of the CPU"
                raise Refusal(advice if error.error_code == _NOT_PERMITTED else str(error)) from error
            code = (answer["data"] or {}).get("return_code")
            self._counts["errors"] += code != _SUCCESS
            if code is None:
                raise LinkError("found an answer without a return code, expected one")
            self._is_broken = False
        if code != _SUCCESS:
            raise Refusal(get_return_code_description(code).lower(), is_address=code in _NO_SUCH_ADDRESS)
        return answer


@contextlib.asynccontextmanager
async def connected(link: S7Link, counts: Counter[str]) -> AsyncIterator[S7Client]:
    """Raises `LinkError`."""
    client = S7Client(link.timeout_ns / 1e9, counts)
    try:
        try:
            await client.connect(link.host.host, link.rack, link.slot, link.host.port)
        except S7Error as error:
            if isinstance(error.__context__, OSError):
                raise error.__context__ from None
            raise LinkError(f"{error}; are rack {link.rack} and slot {link.slot} right?") from error
        if client.connection is not None:
            client.connection.timeout = 2 * link.timeout_ns / 1e9  # ours comes first
        yield client
    finally:
        await client.disconnect()
