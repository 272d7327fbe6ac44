"""What a block has last reported for each channel. Only a difference from that is an event.

A report repeats all attributes of a data object when one of them changes. To tell them apart in a relay's
buffer after a restart or a takeover, digests of all values but measurements are stored with the position.
"""

from __future__ import annotations

import zlib
from collections.abc import Callable, Collection
from typing import Any, Final

from drivers.iec61850.client.channels import Channel
from gateway.kit.driver import Quality

_PAGE_BYTES: Final = 256  # the limit of a resume position
_NAME_BYTES, _DIGEST_BYTES = 8, 12


def _name(channel: Channel) -> bytes:
    text = f"{channel.reference} {channel.constraint} {channel.kind}".encode()
    return zlib.crc32(text).to_bytes(4) + zlib.crc32(text[::-1]).to_bytes(4)


def _state(value: Any, quality: Quality) -> bytes:
    return zlib.crc32(f"{value!r} {quality}".encode()).to_bytes(4)


class Baseline:
    """The previous report of one block."""

    def __init__(self) -> None:
        self.values: Final[dict[Channel, tuple[Any, Quality, bytes]]] = {}  # with their `t`
        self.unsaved: Final[set[Channel]] = set()  # those of them that have changed, except measurements
        self.seal = _seal(b"")  # the position has it, so that pages of another position are ignored
        self._names: dict[Channel, bytes] = {}
        self._digests: dict[bytes, bytes] = {}  # a channel's name and state, by its name
        self._saved = b""
        self._is_dirty = False

    def was_stored(self, channel: Channel, value: Any, quality: Quality) -> bool | None:
        """Return whether an earlier run ended with this state of a channel, or None if that is unknown."""
        digest = self._digests.get(self._names.get(channel, b""))
        return None if digest is None else digest[_NAME_BYTES:] == _state(value, quality)

    def clear(self) -> None:
        """Forget everything, because reports were missed: a repeated value may then be a change."""
        self.values.clear()
        self.unsaved.clear()
        self._digests, self._is_dirty = {}, True

    def keep_only(self, channels: Collection[Channel]) -> None:
        """Set the channels whose reports are followed."""
        for channel in self.values.keys() - channels:
            del self.values[channel]
        self.unsaved.intersection_update(channels)
        self._names = {channel: _name(channel) for channel in channels if channel.kind != "float"}
        names = set(self._names.values())
        self._digests = {name: digest for name, digest in self._digests.items() if name in names}
        self._is_dirty = True

    def load(self, key: str, seal: bytes, get: Callable[[str], bytes | None]) -> None:
        """Replace everything by the stored pages of a block, if they are those that `seal` describes."""
        self.clear()
        self._saved = b""
        starts = range(0, int.from_bytes(seal[:3]), _PAGE_BYTES)
        content = b"".join([get(f"{key} {start}") or b"" for start in starts])
        if seal == _seal(content):
            digests = [content[at : at + _DIGEST_BYTES] for at in range(0, len(content), _DIGEST_BYTES)]
            self._digests = {digest[:_NAME_BYTES]: digest for digest in digests}

    def save(self, key: str) -> dict[str, bytes]:
        """Return the pages that have changed, and update `seal`."""
        if not (self.unsaved or self._is_dirty):
            return {}
        for channel in self.unsaved & self._names.keys():
            name, (value, quality, _) = self._names[channel], self.values[channel]
            self._digests[name] = name + _state(value, quality)
        self.unsaved.clear()
        content, saved = b"".join(self._digests.values()), self._saved
        self._saved, self.seal, self._is_dirty = content, _seal(content), False
        return {
            f"{key} {start}": page
            for start in range(0, max(len(content), len(saved)), _PAGE_BYTES)
            if (page := content[start : start + _PAGE_BYTES]) != saved[start : start + _PAGE_BYTES]
        }


def _seal(content: bytes) -> bytes:
    return len(content).to_bytes(3) + zlib.crc32(content).to_bytes(4)
