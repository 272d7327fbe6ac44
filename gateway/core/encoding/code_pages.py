"""Ranks the code pages in which a text may be, by counting the characters that would be out of place.

General detectors need prose. A register list is ASCII with a few words and units, such as `°C`, whose two
bytes are also one Chinese character.
"""
# ruff: noqa: RUF001 - the letters and signs of several scripts

from __future__ import annotations

import re
from itertools import islice
from typing import Final

WESTERN: Final = "cp1252"
CODE_PAGES: Final = {
    WESTERN: "Western European (Windows-1252)",
    "gb18030": "Simplified Chinese (GB 18030)",
    "cp932": "Japanese (Shift JIS)",
    "big5": "Traditional Chinese (Big5)",
    "cp949": "Korean (Windows-949)",
    "cp1250": "Central European (Windows-1250)",
    "cp1251": "Cyrillic (Windows-1251)",
    "cp1253": "Greek (Windows-1253)",
    "cp1254": "Turkish (Windows-1254)",
    "cp1257": "Baltic (Windows-1257)",
    "cp850": "Western European (DOS)",
    "mac-roman": "Western European (Macintosh)",
}
"""The label of each code page. Of two that fit equally well, the earlier one is preferred."""

# The signs and the first level of each East Asian character set
_FREQUENT: Final = {
    "gb18030": rb"[\xa1-\xa3\xa6\xb0-\xd7][\xa1-\xfe]",
    "cp932": rb"[\x81-\x83\x87-\x98].",
    "big5": rb"[\xa1-\xc6].",
    "cp949": rb"[\xa1-\xa3\xa5\xa7\xb0-\xc8][\xa1-\xfe]",
}
_LOOSE_SIGNS: Final = "°µº\xa0\xad–—’´·×…"  # these also occur between letters
_LEADING_SIGNS: Final = "±€£§©‘“”„«»¿¡№"
_TRAILING_SIGNS: Final = "²³ª€®™‘“”«»"
_RARE_SIGNS: Final = "‚ƒ†‡ˆ‹¢¤¦¯¶¸\ufffd"
_FREQUENT_LETTERS: Final = "[À-žΆ-ώА-яЁёЄєІіЇї]"
_LATIN_END: Final = "\u0250"
_HANGUL_MIN: Final = 10  # Korean also reads as frequent Chinese, but so many Chinese characters not as Korean
_RUNS_MAX: Final = 1000  # runs of characters outside ASCII that are judged
_RUN: Final = r"[^\0-\x7f]{1,40}"


def misfit(text: str, code_page: str) -> float:
    """Return the share of the characters outside ASCII that people would hardly write in their position."""
    runs = islice(re.finditer(_RUN, text), _RUNS_MAX)
    contexts = {
        (text[run.start() - 1 : run.start()], run[0], text[run.end() : run.end() + 1]) for run in runs
    }
    characters = "".join(run for _, run, _ in contexts)
    if code_page in _FREQUENT:
        count = sum(_count_rare(*context, code_page) for context in contexts)
        if not count and len(set(re.findall("[가-힣]", characters))) >= _HANGUL_MIN:
            return -1.0
    else:
        count = sum(_count_misplaced(*context) for context in contexts)
    return count / max(len(characters), 1)


def _count_rare(before: str, run: str, after: str, code_page: str) -> int:
    codes = [character.encode(code_page, "replace") for character in run]
    if len(run) == 1 and run.isalpha() and (codes[0][-1:].isascii() or (before + after).islower()):
        return 1  # more likely a part of a Latin word
    return sum(not re.fullmatch(_FREQUENT[code_page], code) for code in codes)


def _count_misplaced(before: str, run: str, after: str) -> int:
    padded = f"{before or ' '}{run}{after or ' '}"
    is_in_latin_word = before.isalpha() or after.isalpha()
    count = 0
    for left, character, right in zip(padded, run, padded[2:], strict=False):
        if character in _LOOSE_SIGNS:
            count += len(run) > 3 and max(run) < _LATIN_END
        elif not re.fullmatch(_FREQUENT_LETTERS, character) or not character.isalpha():
            is_joined_left, is_joined_right = (
                side.isalpha() or not (side.isascii() or side in _LOOSE_SIGNS) for side in (left, right)
            )
            count += (
                not character.isprintable()
                or character in _RARE_SIGNS
                or (is_joined_left and character not in _TRAILING_SIGNS)
                or (is_joined_right and character not in _LEADING_SIGNS)
                or (character in "¿¡" and not right.isalpha())
            )
        elif character.isupper() and left.islower():
            count += 1
        elif character < _LATIN_END:
            count += len(run) > (3 if is_in_latin_word else 1)
        else:
            count += any(side.isascii() and side.isalpha() for side in (before, after))
    return count


def sample_words(text: str, count: int) -> list[str]:
    """Return the first different words that contain characters outside ASCII."""
    words: dict[str, None] = {}
    end = 0
    for run in islice(re.finditer(_RUN, text), _RUNS_MAX):
        if run.start() >= end and len(words) < count:
            head = re.split(r"\W", text[max(end, run.start() - 20) : run.start()])[-1]
            tail = re.split(r"[\0-/:-@]", text[run.end() : run.end() + 20])[0]
            words[head + run[0] + tail] = None
            end = run.end() + len(tail)
    return list(words)
