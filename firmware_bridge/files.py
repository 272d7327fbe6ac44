"""Files and settings on a board, by SMP's own groups.

See "File management" and "Settings (Config) management" in Zephyr's "SMP groups".
"""

from __future__ import annotations

import asyncio
import hashlib
from collections.abc import Mapping
from typing import Final

from firmware_bridge.board import Board, BoardRefusal
from firmware_bridge.standard import longest_message
from firmware_bridge.wire.cbor import Value, encode
from firmware_bridge.wire.message import HEADER
from gateway.core.errors import GatewayError, RemoteProtocolError
from gateway.core.transfer_time import check_progress

FILES: Final = 8  # the groups
SETTINGS: Final = 3
# Limit (RTOS): One file that is read from a board.
# Beyond: The file is not read.
FILE_BYTES_MAX: Final = 64 << 20
_LENGTH_BYTES: Final = 4


class FileFault(GatewayError):
    """The file on the board is another one than what was sent or read."""


async def read_file(board: Board, name: str) -> bytes:
    """All of it. Raises `FileFault`, and what `Board.ask` raises."""
    data, size = b"", None
    now_s = asyncio.get_running_loop().time
    begun_s = now_s()
    while size is None or len(data) < size:
        check_progress(len(data), elapsed_s=now_s() - begun_s)
        answer = await board.ask(FILES, 0, {"name": name, "off": len(data)})
        part, told = answer.get("data"), answer.get("len")
        if size is None:
            size = told if isinstance(told, int) else None
        if not isinstance(part, bytes) or size is None:
            raise RemoteProtocolError("a part of a file without data")
        if size > FILE_BYTES_MAX:
            raise FileFault(f"{name} has {size} bytes; at most {FILE_BYTES_MAX} are read")
        if not part and len(data) < size:
            raise FileFault(f"{name} has {size} bytes, and the board gives no more than {len(data)}")
        data += part
    await _check(board, name, data)
    return data


async def write_file(board: Board, name: str, data: bytes) -> None:
    """In the place of one that has this name. Raises `FileFault`, and what `Board.ask` raises."""
    room = await longest_message(board)
    offset = 0
    while True:
        body: dict[str, Value] = {"name": name, "off": offset, "data": b""}
        if not offset:
            body["len"] = len(data)
        part = room - HEADER.size - _LENGTH_BYTES - len(encode(body))
        if part <= 0:
            raise FileFault(f"the board's messages have no room for a name of {len(name)} characters")
        body["data"] = data[offset : offset + part]
        wanted = (await board.ask(FILES, 0, body, is_write=True)).get("off")
        expected = min(offset + part, len(data))
        if wanted != expected:
            raise FileFault(f"the board wants byte {wanted} of {name}, expected {expected}")
        offset = expected
        if offset == len(data):
            break
    await _check(board, name, data)


async def _check(board: Board, name: str, data: bytes) -> None:
    """By its SHA-256, where the firmware can calculate it."""
    if not data:
        return
    try:
        found = (await board.ask(FILES, 2, {"name": name, "type": "sha256"})).get("output")
    except BoardRefusal:
        return
    if found != hashlib.sha256(data).digest():
        raise FileFault(f"{name} changed on its way or meanwhile: its hash is another one")


async def read_setting(board: Board, name: str) -> bytes:
    """As the firmware stores it."""
    value = (await board.ask(SETTINGS, 0, {"name": name})).get("val")
    if not isinstance(value, bytes):
        raise RemoteProtocolError("a setting without a value")
    return value


async def write_setting(board: Board, name: str, value: bytes) -> None:
    """It counts at once, and after the next start too."""
    await _set(board, 0, {"name": name, "val": value})
    await _save(board)


async def delete_setting(board: Board, name: str) -> None:
    """The firmware's own value counts again after the next start."""
    await _set(board, 1, {"name": name})
    await _save(board)


async def _save(board: Board) -> None:
    """Some firmware needs a word before a change counts, and one before it is kept; some has neither."""
    for command in (2, 3):
        try:
            await _set(board, command, {})
        except BoardRefusal as refusal:
            if not refusal.is_not_supported:
                raise


async def _set(board: Board, command: int, body: Mapping[str, Value]) -> None:
    await board.ask(SETTINGS, command, body, is_write=True)
