"""What every way of installing must be able to do: the small demo and the plant, with the embedded broker."""

from __future__ import annotations

import re
from collections.abc import Callable

from tests.patience import slowness

Gateway = Callable[..., str]
"""Runs the installed command with these words, and returns what it said. Raises if it fails."""


def _lasting(seconds: int) -> str:
    """Longer on a slow machine. The time begins once everything has started."""
    return f"{seconds * min(slowness(), 6):.0f}s"


def runs_the_demo(gateway: Gateway) -> str:
    """Returns the fact that shows it."""
    said = gateway("demo", "--broker", "iotcore", "--for", _lasting(5))
    found = re.search(r"(?s)demo ended.*\n  tags +([1-9]\d* arrived at the broker).* 0 gaps.*verified", said)
    assert found, said
    return found[1]


def runs_the_plant(gateway: Gateway) -> str:
    """Returns the fact that shows it."""
    said = gateway("demo", "plant", "--broker", "iotcore", "--for", _lasting(10))
    found = re.findall(r"(?m)^  (values|documents) +([1-9].*?) right, 0 wrong, 0 missing", said)
    assert len(found) == 2, said
    return ", ".join(f"{count} {what} right" for what, count in found)
