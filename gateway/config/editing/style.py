"""Formats new values as YAML, in the style of the manual."""

from __future__ import annotations

import json
import math
import re
from typing import Any, Final

from gateway.config.draft import scalar
from gateway.config.editing.document import Path
from gateway.config.parsing.scalars import KEYWORDS

LINE_CHARACTERS_MAX: Final = 110  # a longer mapping is written in block style, unless it is a tag
WITH_TAGS: Final = frozenset({"devices", "templates"})
"""The sections whose entries have `tags`."""
_WORDS: Final = re.compile(r"(?:[^\W\d]|[°/])[\w./%°-]*(?: [\w./%°-]+)*")
_QUANTITY: Final = re.compile(r"(?:[1-9][0-9]*|0)(?:\.[0-9]+)?(?:[A-Za-z]{1,3}|%)")  # 500ms, 1GB, 2%
_YAML_1_1_BOOLS: Final = frozenset({"on", "off", "yes", "no", "y", "n"})


def format_scalar(value: Any, quote: str = "") -> str:
    """Format a scalar so that it is read back with the same value and type.

    A string is written in `quote` if that is a quotation mark and can represent it.
    """
    if isinstance(value, float) and not math.isfinite(value):
        return repr(value).replace("inf", ".inf").replace("nan", ".nan")
    if isinstance(value, str) and value.isprintable():
        if quote == "'":
            return "'" + value.replace("'", "''") + "'"
        if quote == '"':
            return json.dumps(value, ensure_ascii=False)
        is_keyword = value in KEYWORDS or value.lower() in _YAML_1_1_BOOLS
        if not is_keyword and (_WORDS.fullmatch(value) or _QUANTITY.fullmatch(value)):
            return value
    return scalar(value)


def format_inline(value: Any) -> str:
    """Format a value on one line, in flow style."""
    if isinstance(value, dict):
        pairs = (f"{format_scalar(key)}: {format_inline(child)}" for key, child in value.items())
        return "{" + ", ".join(pairs) + "}"
    if isinstance(value, list):
        return "[" + ", ".join(map(format_inline, value)) + "]"
    return format_scalar(value)


def is_tags(path: Path) -> bool:
    """Return whether a path is that of the `tags` of a device or template."""
    return path[2:] == ("tags",) and path[0] in WITH_TAGS


def is_block(path: Path, value: Any) -> bool:
    """Return whether a new value is written on several lines."""
    if not isinstance(value, dict | list) or not value or is_tags(path[:3]) != is_tags(path):
        return False
    if isinstance(value, list):
        return any(isinstance(item, dict) for item in value)
    section, *below = path
    is_device_or_rule = len(below) == 1 and (section in WITH_TAGS or isinstance(below[0], int))
    return (
        not below
        or is_device_or_rule
        or all(isinstance(child, dict) for child in value.values())
        or len(format_inline({path[-1]: value})) + 2 * len(below) > LINE_CHARACTERS_MAX
    )


def entry_lines(path: Path, value: Any, step: int, *, is_item: bool) -> list[str]:
    """Return the lines of a key with its value, or of a list item. `step` is the indentation per level."""
    head = "-" if is_item else f"{format_scalar(path[-1])}:"
    if not is_block(path, value):
        return [head if value is None and len(path) == 1 else f"{head} {format_inline(value)}"]
    lines = block_lines(path, value, step)
    if is_item:
        return [f"- {lines[0]}", *(f"  {line}" for line in lines[1:])]
    return [head, *(" " * step + line for line in lines)]


def block_lines(path: Path, value: Any, step: int) -> list[str]:
    """Return the lines of a mapping or list in block style, without indentation."""
    is_list = isinstance(value, list)
    return [
        line
        for key, child in (enumerate(value) if is_list else value.items())
        for line in entry_lines((*path, key), child, step, is_item=is_list)
    ]
