"""Converts SYM format 5 to format 6, the only version that cantools reads. Line numbers are preserved."""

from __future__ import annotations

import re
from typing import Final

_VERSION_5: Final = re.compile(r"^[ \t]*FormatVersion[ \t]*=[ \t]*5\b[^\n]*", re.MULTILINE)
_REWRITES: Final = tuple(
    (re.compile(pattern, re.MULTILINE), replacement)
    for pattern, replacement in (
        (r"^[ \t]*enum[ \t]+", "Enum="),
        (r"^[ \t]*DLC[ \t]*=", "Len="),
        (r"^[ \t]*Picture[ \t]*=[^\n]*", ""),  # how PCAN-Explorer displays a message
        # cantools rejects comments on these lines, and hexadecimal numbers that start with a letter.
        (r"^((?:Len|Type|CycleTime|Timeout|MinInterval)[ \t]*=[^/\n]*)//[^\n]*", r"\1"),
        (r"^([ \t]*ID[ \t]*=[ \t]*)(?=[A-F])", r"\g<1>0"),
        (r"^([ \t]*Mux[ \t]*=[^\n]*?\d+,\d+[ \t]+)(?=[A-F][0-9A-F]*h)", r"\g<1>0"),
        # cantools also rejects string default values and some display flags.
        (r'^([ \t]*Var[ \t]*=[^\n]*?)/d:"[^"\n]*"', r"\1"),
        (r"^([ \t]*(?:Var|Mux)[ \t]*=[^\n/]*?\d,\d[^\n/]*?)[ \t]-[bh]\b", r"\1"),
        (r'^([ \t]*Var[ \t]*=[^\n]*?/ln:)([^"\s]+)', r'\1"\2"'),
    )
)


def as_version_6(text: str) -> str:
    """Convert the text from SYM format 5 to format 6. Any other text is returned unchanged."""
    text, count = _VERSION_5.subn("FormatVersion=6.0 // Do not edit this line!", text, count=1)
    if not count:
        return text
    for pattern, replacement in _REWRITES:
        text = pattern.sub(replacement, text)
    return text + "\n"  # a final comment must end with a newline
