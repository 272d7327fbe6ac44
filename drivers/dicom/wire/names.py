"""Matches person names in queries (PS3.4, C.2.2.2.1; PS3.5, 6.2.1)."""

from __future__ import annotations

import unicodedata
from fnmatch import fnmatchcase
from itertools import zip_longest


def is_name_match(pattern: str, name: str) -> bool:
    """Return whether a name matches a pattern with the wildcards `*` and `?`.

    Case, Unicode composition and trailing empty components are ignored. A pattern without `=` may match
    any component group (alphabetic, ideographic, phonetic). Otherwise each non-empty group must match.
    """
    if _is_folded_match(_fold(pattern), _fold(name)):
        return True
    is_ascii = pattern.isascii() and name.isascii()
    return not is_ascii and _is_folded_match(_fold_fully(pattern), _fold_fully(name))


def comparable_name(name: str) -> str:
    """Return the letters and digits of the family and given name, without case and accents."""
    group = next((group for group in name.split("=") if group.strip("^ ")), "")
    letters = unicodedata.normalize("NFKD", _fold_fully("".join(group.split("^")[:2])))
    return "".join(filter(str.isalnum, letters))


def _is_folded_match(pattern: str, name: str) -> bool:
    patterns, groups = pattern.replace("[", "[[]").rstrip("=").split("="), name.split("=")
    if len(patterns) == 1:
        return any(_is_group_match(patterns[0], group) for group in ("=".join(groups), *groups))
    pairs = zip_longest(patterns, groups, fillvalue="")
    return all(not group_pattern or _is_group_match(group_pattern, group) for group_pattern, group in pairs)


def _is_group_match(pattern: str, group: str) -> bool:
    return fnmatchcase(group, pattern) or fnmatchcase(group.rstrip("^ "), pattern.rstrip("^ "))


def _fold(text: str) -> str:
    """Fold case one character at a time, so that `?` still matches a letter such as ß."""
    if text.isascii():
        return text.lower()
    letters = unicodedata.normalize("NFC", text)
    return "".join(
        letter.casefold() if len(letter.casefold()) == 1 else letter.lower()[0] for letter in letters
    )


def _fold_fully(text: str) -> str:
    """Also equate ß with SS, and the Turkish dotless i with I."""
    return _fold(text).upper().casefold()
