"""Finds the tag names, patterns and literals in the text of an expression."""

from __future__ import annotations

import re
from typing import Final

AGGREGATES: Final = ("sum", "mean", "min", "max", "any", "all", "count", "median", "vote")
NAMES: Final = ("value", "prev", "dt", "now")
SPECIAL_NAMES: Final = tuple(name for name in NAMES if name != "value")
RESERVED_WORDS: Final = frozenset({"and", "or", "not", "if", "else", "True", "False", *SPECIAL_NAMES})
_PATTERN_FUNCTIONS: Final = (*AGGREGATES, "unusual", "good", "usable")
_NAME: Final = r"[^\W_][\w.\-]*"
_PATTERN: Final = r"(?=[\w.\-/]*\*)[\w.\-*]+/[\w.\-*]+"
TOKEN: Final = re.compile(
    rf"""(?P<text>'(?:[^'\\]|\\.)*'|"(?:[^"\\]|\\.)*")"""
    rf"""|(?P<before>\bprev\s*\(\s*(?P<of>{_NAME}(?:/{_NAME})?)\s*\))"""
    rf"""|(?P<over>\b(?:{"|".join(_PATTERN_FUNCTIONS)})\s*\(\s*)(?P<pattern>{_PATTERN})(?=\s*\))"""
    rf"""|(?P<tag>{_NAME}/{_NAME}(?:/{_NAME})*)"""
    r"""|(?P<number>0[xX][0-9a-fA-F]+|0[bB][01]+|(?:[0-9]+\.?[0-9]*|\.[0-9]+)(?:[eE][+-]?[0-9]+)?)"""
    rf"""(?![\w.])|(?P<name>{_NAME})"""
)
