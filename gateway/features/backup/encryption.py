"""A backup under a passphrase: the same archive in chunks of AES-256-GCM, between a head and a foot.

Head: magic, version u16, cost of scrypt (log2 of N, r, p: u8 each), 3 zeros, 32 bytes of salt, 16 bytes that
tell a wrong passphrase, 8 bytes of the head's own SHA-256. The nonce of a chunk is its number and whether it
is the last one, so that chunks cannot change places and the end cannot be missing (the STREAM construction of
Hoang, Reyhanitabar, Rogaway and Vizár). The key is of this file alone, as its salt is. Foot: magic, length
u64 of everything before it; it only tells a cut file from a changed one. Little endian.
"""

from __future__ import annotations

import hashlib
import hmac
import os
import struct
import unicodedata
from collections.abc import Callable
from pathlib import Path
from typing import Final

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from cryptography.hazmat.primitives.kdf.scrypt import Scrypt

from gateway.core.errors import GatewayError

VERSION: Final = 1
CHUNK_BYTES: Final = 1 << 16
TAG_BYTES: Final = 16
COST: Final = (15, 8, 3)  # of scrypt: 32 MB and some tenths of a second for each try
COST_BYTES_MAX: Final = 1 << 28  # a file may not ask for more memory than that
MAGIC: Final = b"EGWBAKE\n"
_FOOT_MAGIC: Final = b"EGWENDE\n"
_HEAD: Final = struct.Struct("<8sHBBB3x32s")
_CHECK_BYTES: Final = 16
_SUM_BYTES: Final = 8
HEAD_BYTES: Final = _HEAD.size + _CHECK_BYTES + _SUM_BYTES
_FOOT: Final = struct.Struct("<8sQ")


class WrongPassphrase(GatewayError):
    """It is not the one with which the file was made, or there is none."""


def is_encrypted(path: Path) -> bool:
    """Whether it begins like a backup under a passphrase. Raises `OSError`."""
    with path.open("rb") as file:
        return file.read(len(MAGIC)) == MAGIC


class EncryptedOutput:
    """`write` what is to be encrypted, then `finish`. Raises `OSError`."""

    def __init__(self, write: Callable[[bytes], object], passphrase: str) -> None:
        head = _HEAD.pack(MAGIC, VERSION, *COST, os.urandom(32))
        self._cipher, check = _key(head, passphrase)
        head += check
        self._write: Final = write
        self._size = 0
        self._number = 0
        self._waiting = bytearray()
        self._put(head + _sum(head))

    def write(self, data: bytes) -> None:
        """The next bytes."""
        self._waiting += data
        while len(self._waiting) > CHUNK_BYTES:  # one is kept: it may be the last
            self._chunk(bytes(self._waiting[:CHUNK_BYTES]), is_last=False)
            del self._waiting[:CHUNK_BYTES]

    def finish(self) -> None:
        """The last chunk, and the foot."""
        self._chunk(bytes(self._waiting), is_last=True)
        self._put(_FOOT.pack(_FOOT_MAGIC, self._size))

    def _chunk(self, data: bytes, *, is_last: bool) -> None:
        self._put(self._cipher.encrypt(_nonce(self._number, is_last=is_last), data, None))
        self._number += 1

    def _put(self, data: bytes) -> None:
        self._write(data)
        self._size += len(data)


class EncryptedInput:
    """The archive in an encrypted file, to be read at any place. Keeps one chunk."""

    def __init__(self, descriptor: int, passphrase: str, *, fault: Callable[[str], Exception]) -> None:
        """`fault`: makes the exception for a file that is not as it was written.

        Raises it, `WrongPassphrase`, and `OSError`.
        """
        self._descriptor: Final = descriptor
        self._fault: Final = fault
        size = os.fstat(descriptor).st_size
        head = os.pread(descriptor, HEAD_BYTES, 0)
        foot = os.pread(descriptor, _FOOT.size, max(0, size - _FOOT.size))
        body = size - HEAD_BYTES - _FOOT.size
        if body <= TAG_BYTES or foot != _FOOT.pack(_FOOT_MAGIC, size - _FOOT.size):
            raise fault("truncated or not finished: its end is missing")
        if _sum(head[:-_SUM_BYTES]) != head[-_SUM_BYTES:]:
            raise fault("damaged: its first bytes are not those that were written")
        _magic, version, log2_n, r, p, _salt = _HEAD.unpack_from(head)
        if version != VERSION:
            raise fault(f"encryption {version}, this program reads {VERSION}: use a newer program")
        if not (0 < log2_n < 32 and 0 < p <= 16 and 0 < r << log2_n + 7 <= COST_BYTES_MAX):
            raise fault("damaged: its key would need too much memory")
        if not passphrase:
            raise WrongPassphrase(
                "it is encrypted: type its passphrase, or name a file with --passphrase-file"
            )
        self._cipher, check = _key(head[: _HEAD.size], passphrase)
        if not hmac.compare_digest(check, head[_HEAD.size : -_SUM_BYTES]):
            raise WrongPassphrase("wrong passphrase")
        self._count: Final = -(-body // (CHUNK_BYTES + TAG_BYTES))
        self._body: Final = body
        self.size: Final = body - self._count * TAG_BYTES  # of the archive
        self._kept: tuple[int, bytes] = (-1, b"")

    def read_at(self, size: int, offset: int) -> bytes:
        """As `os.pread`."""
        parts = []
        while size > 0 and offset < self.size:
            number, begin = divmod(offset, CHUNK_BYTES)
            part = self._chunk(number)[begin : begin + size]
            if not part:
                break
            parts.append(part)
            size -= len(part)
            offset += len(part)
        return b"".join(parts)

    def _chunk(self, number: int) -> bytes:
        if self._kept[0] != number:
            place = number * (CHUNK_BYTES + TAG_BYTES)
            length = min(CHUNK_BYTES + TAG_BYTES, self._body - place)
            data = os.pread(self._descriptor, length, HEAD_BYTES + place)
            try:
                nonce = _nonce(number, is_last=number == self._count - 1)
                self._kept = number, self._cipher.decrypt(nonce, data, None)
            except InvalidTag:
                where = f"{HEAD_BYTES + place} to {HEAD_BYTES + place + length}"
                raise self._fault(
                    f"changed or damaged: bytes {where} are not those that were written"
                ) from None
        return self._kept[1]


def _key(head: bytes, passphrase: str) -> tuple[AESGCM, bytes]:
    """What encrypts, and the bytes that tell a wrong passphrase."""
    _magic, _version, log2_n, r, p, salt = _HEAD.unpack(head)
    text = unicodedata.normalize("NFC", passphrase).encode()  # as other keyboards write the same letters
    made = Scrypt(salt=salt, length=64, n=1 << log2_n, r=r, p=p).derive(text)
    return AESGCM(made[:32]), hmac.digest(made[32:], head, "sha256")[:_CHECK_BYTES]


def _nonce(number: int, *, is_last: bool) -> bytes:
    return number.to_bytes(11, "big") + bytes((is_last,))


def _sum(head: bytes) -> bytes:
    return hashlib.sha256(head).digest()[:_SUM_BYTES]
