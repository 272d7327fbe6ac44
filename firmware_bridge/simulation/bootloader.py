"""The image slots of a simulated board, which behave like MCUboot's.

A new image runs once. Unless it is confirmed, the previous image returns at the next restart.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

import msgspec

from firmware_bridge.mcuboot import Image, InvalidImageError, read_image
from firmware_bridge.wire.cbor import Value

SLOT_BYTES: Final = 1 << 20
_NO_IMAGE, _NO_FREE_SLOT, _NO_OFFSET, _NO_LENGTH, _TOO_LARGE, _IMAGE_IS_ACTIVE = 3, 9, 20, 21, 30, 33
"""Error codes of the SMP image group."""


class GroupError(Exception):
    """The command is rejected with a group-specific error code."""

    def __init__(self, code: int) -> None:
        super().__init__(code)
        self.code: Final = code


class _Slot(msgspec.Struct):
    version: str
    hash: bytes
    is_confirmed: bool = False


class Bootloader:
    """A bootloader with two image slots. Call `restart` each time the board restarts."""

    def __init__(self, version: str = "1.4.0") -> None:
        self.active = _Slot(version, version.encode().ljust(32, b"\0"), is_confirmed=True)
        self.other: _Slot | None = None
        self._is_pending = False
        self._is_permanent = False
        self._parts: bytearray = bytearray()
        self._size = 0
        self._name: Value = None

    @property
    def is_unconfirmed(self) -> bool:
        """Whether the running image is unconfirmed."""
        return not self.active.is_confirmed

    def restart(self) -> None:
        """Swap the images if the other one is pending or the running one was not confirmed."""
        if self.other is None or not (self._is_pending or self.is_unconfirmed):
            return
        self.active, self.other = self.other, self.active
        # a reverted image was already confirmed
        self.active.is_confirmed = self._is_permanent or not self._is_pending
        self._is_pending = self._is_permanent = False

    def slots(self) -> Mapping[str, Value]:
        """Return the response body that lists the images in the slots."""
        images: list[Value] = [self._slot_entry(0, self.active)]
        if self.other is not None:
            images.append(self._slot_entry(1, self.other))
        return {"images": images, "splitStatus": 0}

    def sizes(self) -> Mapping[str, Value]:
        """Return the response body that lists the slot sizes."""
        slots: list[Value] = [{"slot": number, "size": SLOT_BYTES} for number in (0, 1)]
        return {"images": [{"image": 0, "slots": slots}]}

    def upload_chunk(self, body: Mapping[str, Value]) -> Mapping[str, Value]:
        """Accept one chunk of an image upload and return the next offset. Raises `GroupError`."""
        offset, data = body.get("off"), body.get("data")
        if not isinstance(offset, int) or not isinstance(data, bytes):
            raise GroupError(_NO_OFFSET)
        if not offset:
            size = body.get("len")
            if not isinstance(size, int):
                raise GroupError(_NO_LENGTH)
            if size > SLOT_BYTES:
                raise GroupError(_TOO_LARGE)
            if body.get("sha") is None or body.get("sha") != self._name or len(self._parts) >= self._size:
                self._parts, self._size, self._name = bytearray(), size, body.get("sha")
                self.other, self._is_pending = None, False
        if offset == len(self._parts):
            self._parts += data[: self._size - len(self._parts)]
            if len(self._parts) == self._size:
                self._finish()
        return {"off": len(self._parts)}

    def set(self, body: Mapping[str, Value]) -> Mapping[str, Value]:
        """Select the image that boots next, or confirm the running one. Raises `GroupError`."""
        image_hash, is_permanent = body.get("hash"), body.get("confirm") is True
        if image_hash in {None, b"", self.active.hash}:
            if not is_permanent:
                raise GroupError(_IMAGE_IS_ACTIVE)
            self.active.is_confirmed = True
        elif self.other is None or image_hash != self.other.hash:
            raise GroupError(_NO_IMAGE)
        else:
            self._is_pending, self._is_permanent = True, is_permanent
        return self.slots()

    def erase(self) -> None:
        """Erase the free slot. Raises `GroupError`."""
        if self.is_unconfirmed:
            raise GroupError(_NO_FREE_SLOT)
        self.other, self._is_pending, self._name = None, False, None
        self._parts, self._size = bytearray(), 0

    def _finish(self) -> None:
        try:
            image: Image = read_image(bytes(self._parts))
        except InvalidImageError:
            return  # as on a real board, an invalid image is not listed
        self.other = _Slot(image.version, image.hash)

    def _slot_entry(self, number: int, slot: _Slot) -> Mapping[str, Value]:
        is_active = slot is self.active
        return {
            "slot": number,
            "version": slot.version,
            "hash": slot.hash,
            "bootable": True,
            "pending": not is_active and self._is_pending,
            "confirmed": slot.is_confirmed if is_active else False,
            "active": is_active,
            "permanent": not is_active and self._is_permanent,
        }
