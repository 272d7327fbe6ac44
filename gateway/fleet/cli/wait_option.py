"""The parameter type of the `--wait` option."""

from __future__ import annotations

from typing import Final

from gateway.terminal.options import ParsedType


def _read_seconds(text: str) -> float:
    from gateway.config.values import duration_ns

    if text == FOREVER:
        return float("inf")
    is_number = text.replace(".", "", 1).isdecimal()
    return duration_ns(f"{text}s" if is_number else text) / 1e9


FOREVER: Final = "forever"
WAIT_S: Final = ParsedType("DURATION", _read_seconds)
"""A duration such as `15s`, a number of seconds, or `forever`; converted to seconds."""
