"""Firmware on a board with MCUboot: what is in its slots, and a new image into the free one."""

from __future__ import annotations

import asyncio
import hashlib
from collections.abc import Callable, Mapping
from typing import Final

import msgspec

from firmware_bridge.board import Board
from firmware_bridge.mcuboot import Image
from firmware_bridge.standard import longest_message
from firmware_bridge.wire.cbor import Value, encode
from firmware_bridge.wire.message import HEADER
from gateway.core.errors import GatewayError, RemoteProtocolError
from gateway.core.transfer_time import check_progress

IMAGES: Final = 1  # the group
_LENGTH_BYTES: Final = 2  # more, where the length of a byte string needs them
_STALLED_MAX: Final = 3
_ERASE_NS: Final = 30_000_000_000  # of a whole slot, on slow flash memory


class Slot(msgspec.Struct, frozen=True, kw_only=True):
    """An image on the board."""

    image: int  # 0, unless the board has several processors
    slot: int
    version: str
    hash: bytes
    is_active: bool  # it runs
    is_confirmed: bool  # it stays after the next start
    is_pending: bool  # it starts next


class UploadFault(GatewayError):
    """The board took an image otherwise than it was sent."""


async def read_slots(board: Board) -> list[Slot]:
    """All images that are valid."""
    return _slots(await board.ask(IMAGES, 0))


async def upload(
    board: Board, image: Image, *, number: int = 0, progress: Callable[[int], None] = lambda _bytes: None
) -> None:
    """Send an image into the free slot; goes on where an earlier upload of the same one stopped.

    Raises `UploadFault`, and what `Board.ask` raises.
    """
    session = hashlib.sha256(image.data).digest()
    await _send(board, image.data, session, number, progress)
    if any(slot.hash == image.hash for slot in await read_slots(board)):
        return
    # The board remembered an upload whose slot was erased since, and took nothing: another name begins anew
    await _send(board, image.data, hashlib.sha256(session).digest(), number, progress)
    if not any(slot.hash == image.hash for slot in await read_slots(board)):
        raise UploadFault("the board has taken the image and does not list it: it is not valid there")


async def set_for_test(board: Board, image_hash: bytes) -> list[Slot]:
    """Have it started next; without a confirmation the one before returns after a further start."""
    return await _set_state(board, image_hash, is_confirmed=False)


async def confirm(board: Board) -> list[Slot]:
    """Keep the image that runs now."""
    return await _set_state(board, None, is_confirmed=True)


async def erase(board: Board) -> None:
    """Empty the free slot."""
    await board.ask(IMAGES, 5, is_write=True, timeout_ns=_ERASE_NS)


async def _send(
    board: Board, data: bytes, session: bytes, number: int, progress: Callable[[int], None]
) -> None:
    """Each part says where it belongs, so that it does no harm twice; the board says what it wants next."""
    room = await longest_message(board)
    offset, furthest, stalled = 0, 0, 0
    now_s = asyncio.get_running_loop().time
    begun_s = now_s()
    while offset < len(data):
        check_progress(furthest, elapsed_s=now_s() - begun_s)  # a board may go back again and again
        body: dict[str, Value] = {"off": offset, "data": b""}
        if not offset:
            body = {"image": number, "len": len(data), "sha": session, **body}
        part = room - HEADER.size - _LENGTH_BYTES - len(encode(body))
        body["data"] = data[offset : offset + part]
        answer = await board.ask(IMAGES, 1, body, is_write=True, timeout_ns=None if offset else _ERASE_NS)
        wanted = answer.get("off")
        if not isinstance(wanted, int) or not 0 <= wanted <= len(data):
            raise RemoteProtocolError(f"an upload without a place where it goes on: {wanted!r}")
        stalled = stalled + 1 if wanted <= offset else 0
        if stalled > _STALLED_MAX:
            raise UploadFault(f"the board asks for byte {wanted} again and again")
        offset, furthest = wanted, max(furthest, wanted)
        progress(offset)


async def _set_state(board: Board, image_hash: bytes | None, *, is_confirmed: bool) -> list[Slot]:
    body: dict[str, Value] = {"confirm": is_confirmed}
    if image_hash is not None:
        body["hash"] = image_hash
    return _slots(await board.ask(IMAGES, 0, body, is_write=True))


def _slots(answer: Mapping[str, Value]) -> list[Slot]:
    images = answer.get("images")
    if not isinstance(images, list):
        raise RemoteProtocolError("an answer without 'images'")
    return [_slot(one) for one in images if isinstance(one, Mapping)]


def _slot(found: Mapping[str, Value]) -> Slot:
    image, slot, version, name = (found.get(key) for key in ("image", "slot", "version", "hash"))
    return Slot(
        image=image if isinstance(image, int) else 0,
        slot=slot if isinstance(slot, int) else 0,
        version=version if isinstance(version, str) else "",
        hash=name if isinstance(name, bytes) else b"",
        is_active=found.get("active") is True,
        is_confirmed=found.get("confirmed") is True,
        is_pending=found.get("pending") is True,
    )
