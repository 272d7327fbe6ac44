"""Firmware images on a board with MCUboot: lists its slots and uploads a new image into the free one."""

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
from gateway.core.timing.transfer_time import check_progress

IMAGES: Final = 1  # SMP group id
_LENGTH_BYTES: Final = 2  # extra bytes that the length of a byte string may need
_STALLED_MAX: Final = 3
_ERASE_NS: Final = 30_000_000_000  # time to erase a whole slot of slow flash memory


class Slot(msgspec.Struct, frozen=True, kw_only=True):
    """An image slot on the board."""

    image: int  # 0, unless the board has several processors
    slot: int
    version: str
    hash: bytes
    is_active: bool  # the image is running
    is_confirmed: bool  # the image stays after the next restart
    is_pending: bool  # the image boots next


class UploadError(GatewayError):
    """The board did not store the image as it was sent."""


async def read_slots(board: Board) -> list[Slot]:
    """Return the slots that contain a valid image."""
    return _slots(await board.request(IMAGES, 0))


async def upload(
    board: Board, image: Image, *, number: int = 0, progress: Callable[[int], None] = lambda _bytes: None
) -> None:
    """Upload an image into the free slot, resuming an earlier upload of the same image.

    Raises `UploadError` and the errors of `Board.request`.
    """
    session = hashlib.sha256(image.data).digest()
    await _send(board, image.data, session, number, progress)
    if any(slot.hash == image.hash for slot in await read_slots(board)):
        return
    # The board resumed an upload whose slot has since been erased, and stored nothing. A new id restarts it.
    await _send(board, image.data, hashlib.sha256(session).digest(), number, progress)
    if not any(slot.hash == image.hash for slot in await read_slots(board)):
        raise UploadError(
            "the board accepted the image but does not list it: the image is not valid for this board"
        )


async def set_for_test(board: Board, image_hash: bytes) -> list[Slot]:
    """Mark an image to boot next.

    Unless it is confirmed, the previous image returns after another restart.
    """
    return await _set_state(board, image_hash, is_confirmed=False)


async def confirm(board: Board) -> list[Slot]:
    """Confirm the running image, making it permanent."""
    return await _set_state(board, None, is_confirmed=True)


async def erase(board: Board) -> None:
    """Erase the free slot."""
    await board.request(IMAGES, 5, is_write=True, timeout_ns=_ERASE_NS)


async def _send(
    board: Board, data: bytes, session: bytes, number: int, progress: Callable[[int], None]
) -> None:
    """Send an image in chunks.

    Each has its offset, so a repeat is harmless; the board returns the next offset.
    """
    message_bytes = await longest_message(board)
    offset, furthest, stalled = 0, 0, 0
    now_s = asyncio.get_running_loop().time
    started_s = now_s()
    while offset < len(data):
        check_progress(furthest, elapsed_s=now_s() - started_s)  # a board could rewind indefinitely
        body: dict[str, Value] = {"off": offset, "data": b""}
        if not offset:
            body = {"image": number, "len": len(data), "sha": session, **body}
        part = message_bytes - HEADER.size - _LENGTH_BYTES - len(encode(body))
        body["data"] = data[offset : offset + part]
        response = await board.request(
            IMAGES, 1, body, is_write=True, timeout_ns=None if offset else _ERASE_NS
        )
        next_offset = response.get("off")
        if not isinstance(next_offset, int) or not 0 <= next_offset <= len(data):
            raise RemoteProtocolError(f"an upload response without a valid offset: {next_offset!r}")
        stalled = stalled + 1 if next_offset <= offset else 0
        if stalled > _STALLED_MAX:
            raise UploadError(f"the board keeps requesting offset {next_offset}")
        offset, furthest = next_offset, max(furthest, next_offset)
        progress(offset)


async def _set_state(board: Board, image_hash: bytes | None, *, is_confirmed: bool) -> list[Slot]:
    body: dict[str, Value] = {"confirm": is_confirmed}
    if image_hash is not None:
        body["hash"] = image_hash
    return _slots(await board.request(IMAGES, 0, body, is_write=True))


def _slots(response: Mapping[str, Value]) -> list[Slot]:
    images = response.get("images")
    if not isinstance(images, list):
        raise RemoteProtocolError("a response without 'images'")
    return [_slot(entry) for entry in images if isinstance(entry, Mapping)]


def _slot(entry: Mapping[str, Value]) -> Slot:
    image, slot, version, name = (entry.get(key) for key in ("image", "slot", "version", "hash"))
    return Slot(
        image=image if isinstance(image, int) else 0,
        slot=slot if isinstance(slot, int) else 0,
        version=version if isinstance(version, str) else "",
        hash=name if isinstance(name, bytes) else b"",
        is_active=entry.get("active") is True,
        is_confirmed=entry.get("confirmed") is True,
        is_pending=entry.get("pending") is True,
    )
