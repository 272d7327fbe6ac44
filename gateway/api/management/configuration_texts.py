"""Files of the configuration as texts for people, and back: encoding, line ends and secrets stay."""

from __future__ import annotations

import hashlib
import re
from collections.abc import Iterable, Mapping
from difflib import SequenceMatcher
from typing import Final

from gateway.api.request import Refused
from gateway.core.errors import ConfigError
from gateway.pipeline.plan.kinds import kinds

_MARK: Final = b"\xef\xbb\xbf"
_LINES_COMPARED_MAX: Final = 2_000  # where a file has both kinds of line ends: more take too long


def digest_of(data: bytes | None) -> str:
    """By which versions of a file are told apart; empty for none."""
    return "" if data is None else hashlib.sha256(data).hexdigest()[:16]


def digest_of_all(files: Mapping[str, bytes]) -> str:
    """Of a whole configuration."""
    lines = [f"{name}\0{digest_of(data)}" for name, data in sorted(files.items())]
    return digest_of("\n".join(lines).encode())


def text_of(data: bytes) -> str:
    """Latin-1 where it is no UTF-8: every byte can be given back then."""
    try:
        return data.removeprefix(_MARK).decode()
    except UnicodeDecodeError:
        return data.decode("latin-1")


def bytes_of(name: str, text: str, before: bytes | None) -> bytes:
    """The text as a file: in the encoding of the one before, and with its line ends. Raises `Refused`."""
    if before is None:
        return text.encode()
    try:
        before.decode()
    except UnicodeDecodeError:
        encoding, mark = "latin-1", b""
    else:
        encoding, mark = "utf-8", _MARK if before.startswith(_MARK) else b""
    if "\r" not in text and b"\r" in before:
        text = _with_line_ends(text, text_of(before))
    try:
        return mark + text.encode(encoding)
    except UnicodeEncodeError as error:
        line = text.count("\n", 0, error.start) + 1
        raise Refused(
            422,
            f"{name}:{line}: found {text[error.start]!r}, which this file, in Latin-1, cannot hold: "
            "save it as UTF-8 first",
        ) from None


def _with_line_ends(text: str, before: str) -> str:
    """Browsers know one kind of line end. Each line that was there keeps its own."""
    old = re.findall(r"[^\n]*\n|[^\n]+", before)
    new = re.findall(r"[^\n]*\n|[^\n]+", text)
    plain = [line.replace("\r\n", "\n") for line in old]
    usual = "\r\n" if before.count("\r\n") * 2 >= before.count("\n") else "\n"
    if before.count("\r\n") == before.count("\n"):
        return text.replace("\n", usual)
    start = 0
    while start < min(len(plain), len(new)) and plain[start] == new[start]:
        start += 1
    end = 0
    while end < min(len(plain), len(new)) - start and plain[-1 - end] == new[-1 - end]:
        end += 1
    middle = new[start : len(new) - end]
    made = [line.replace("\n", usual) for line in middle]
    between = plain[start : len(plain) - end]
    if max(len(middle), len(between)) <= _LINES_COMPARED_MAX:
        for first, second, count in SequenceMatcher(
            None, between, middle, autojunk=False
        ).get_matching_blocks():
            made[second : second + count] = old[start + first : start + first + count]
    return "".join([*old[:start], *made, *(old[len(old) - end :] if end else ())])


class Secrets:
    """Hides the secrets of a file in the editor, and puts them back when the text is saved."""

    def __init__(self, key: bytes) -> None:
        """`key`: known to this gateway alone."""
        from gateway.config.secret_placeholders import SecretPlaceholders  # it imports every section's model

        self._placeholders: Final = SecretPlaceholders(key, kinds())

    def hide(self, text: str) -> str:
        """Return the text with placeholders for its secrets."""
        return self._placeholders.hide(text)

    def restore(self, name: str, text: str, known: Iterable[bytes]) -> str:
        """Return the text with its secrets, which are in one of the files `known`. Raises `Refused`."""
        try:
            return self._placeholders.restore(name, text, map(text_of, known))
        except ConfigError as error:
            raise Refused(422, str(error)) from error
