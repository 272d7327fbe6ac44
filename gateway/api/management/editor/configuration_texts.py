"""Converts configuration files to editable text and back, preserving encoding, line endings and secrets."""

from __future__ import annotations

import hashlib
import re
from collections.abc import Iterable, Mapping
from difflib import SequenceMatcher
from typing import Final

from gateway.api.request import ApiError
from gateway.core.errors import ConfigError
from gateway.pipeline.plan.kinds import kinds

_BOM: Final = b"\xef\xbb\xbf"
_LINES_COMPARED_MAX: Final = 2_000  # for files with mixed line endings; comparing more lines takes too long


def digest_of(data: bytes | None) -> str:
    """Return a short digest that identifies a file's version, or an empty string for None."""
    return "" if data is None else hashlib.sha256(data).hexdigest()[:16]


def digest_of_all(files: Mapping[str, bytes]) -> str:
    """Return the digest of all files of a configuration."""
    lines = [f"{name}\0{digest_of(data)}" for name, data in sorted(files.items())]
    return digest_of("\n".join(lines).encode())


def decode_text(data: bytes) -> str:
    """Decode a file as UTF-8, falling back to Latin-1, which preserves every byte."""
    try:
        return data.removeprefix(_BOM).decode()
    except UnicodeDecodeError:
        return data.decode("latin-1")


def encode_text(name: str, text: str, before: bytes | None) -> bytes:
    """Encode text with the encoding and line endings of the file's previous content. Raises `ApiError`."""
    if before is None:
        return text.encode()
    try:
        before.decode()
    except UnicodeDecodeError:
        encoding, mark = "latin-1", b""
    else:
        encoding, mark = "utf-8", _BOM if before.startswith(_BOM) else b""
    if "\r" not in text and b"\r" in before:
        text = _restore_line_endings(text, decode_text(before))
    try:
        return mark + text.encode(encoding)
    except UnicodeEncodeError as error:
        line = text.count("\n", 0, error.start) + 1
        raise ApiError(
            422,
            f"{name}:{line}: found {text[error.start]!r}, which this Latin-1 file cannot represent: save it "
            "as UTF-8 first",
        ) from None


def _restore_line_endings(text: str, before: str) -> str:
    """Restore the original line endings, which browsers normalise. Each unchanged line keeps its own."""
    old = re.findall(r"[^\n]*\n|[^\n]+", before)
    new = re.findall(r"[^\n]*\n|[^\n]+", text)
    normalised = [line.replace("\r\n", "\n") for line in old]
    usual = "\r\n" if before.count("\r\n") * 2 >= before.count("\n") else "\n"
    if before.count("\r\n") == before.count("\n"):
        return text.replace("\n", usual)
    start = 0
    while start < min(len(normalised), len(new)) and normalised[start] == new[start]:
        start += 1
    end = 0
    while end < min(len(normalised), len(new)) - start and normalised[-1 - end] == new[-1 - end]:
        end += 1
    middle = new[start : len(new) - end]
    restored = [line.replace("\n", usual) for line in middle]
    between = normalised[start : len(normalised) - end]
    if max(len(middle), len(between)) <= _LINES_COMPARED_MAX:
        for first, second, count in SequenceMatcher(
            None, between, middle, autojunk=False
        ).get_matching_blocks():
            restored[second : second + count] = old[start + first : start + first + count]
    return "".join([*old[:start], *restored, *(old[len(old) - end :] if end else ())])


class SecretMasker:
    """Masks the secrets of a file for the editor, and restores them when the text is saved."""

    def __init__(self, key: bytes) -> None:
        """`key` must be known only to this gateway."""
        # imported lazily, as it imports every section's model
        from gateway.config.secrets.secret_placeholders import SecretPlaceholders

        self._placeholders: Final = SecretPlaceholders(key, kinds())

    def hide(self, text: str) -> str:
        """Return the text with placeholders for its secrets."""
        return self._placeholders.hide(text)

    def placeholder(self, secret: str) -> str:
        """Return the placeholder of one secret."""
        return self._placeholders.placeholder(secret)

    def restore(self, name: str, text: str, source_files: Iterable[bytes]) -> str:
        """Return the text with its secrets restored from the given files. Raises `ApiError`."""
        try:
            return self._placeholders.restore(name, text, map(decode_text, source_files))
        except ConfigError as error:
            raise ApiError(422, str(error)) from error
