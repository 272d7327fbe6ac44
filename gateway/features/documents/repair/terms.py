"""Normalises names and numbers for searching."""

from __future__ import annotations

import re
import unicodedata
from collections.abc import Iterable
from typing import Final

from gateway.core.documents.clinical_identity import Identifier

TERM_CHARACTERS_MAX: Final = 200
_WORD: Final = re.compile(r"[^\s^=,;.\-/()]+")
_APOSTROPHES: Final = str.maketrans("", "", "'\N{RIGHT SINGLE QUOTATION MARK}")
_ACCENTS: Final = re.compile("[\u0300-\u036f]")
_UMLAUTS: Final = str.maketrans({"ä": "ae", "ö": "oe", "ü": "ue", "ø": "oe", "å": "aa"})
# Unicode does not decompose these into a letter and an accent.
_LETTERS: Final = str.maketrans(
    {"\N{LATIN SMALL LETTER DOTLESS I}": "i", "ø": "o", "ł": "l", "đ": "d", "ð": "d", "æ": "ae", "œ": "oe"}
)


def fold(text: str) -> str:
    """Return a text without letter case and accents."""
    text = text.strip()[:TERM_CHARACTERS_MAX]
    if text.isascii():
        return text.lower()
    plain = _ACCENTS.sub("", unicodedata.normalize("NFKD", text)).casefold()
    return plain.translate(_LETTERS).encode(errors="replace").decode()


def words(name: str) -> list[str]:
    """Return the folded words of a name, whether it is written `Miller, Ann` or `MILLER^ANN`."""
    return _WORD.findall(fold(name).translate(_APOSTROPHES))


def spellings(name: str) -> set[str]:
    """Return a name with its transcription, such as `Müller` and `mueller`."""
    return {name, unicodedata.normalize("NFC", name).lower().translate(_UMLAUTS)}


def name_terms(names: Iterable[str]) -> set[str]:
    """Return the words that find these names."""
    return {word for name in names for text in spellings(name) for word in words(text)}


def phrase(text: str) -> str:
    """Return the words of a text as one term, whatever separates them."""
    return " ".join(words(text))


def number_terms(number: Identifier) -> set[str]:
    """Return the terms that find a number: itself, without leading zeros, and with its authority."""
    value = fold(number.value)
    return {value, value.lstrip("0"), phrase(f"{value} {number.authority or number.authority_id}")} - {""}


def term_range(term: str) -> tuple[str, str]:
    """Return the first and last stored terms that match a folded term. A final `*` matches any ending."""
    start = term.removesuffix("*")
    return (start, start + "\U0010ffff") if start and start != term else (term, term)
