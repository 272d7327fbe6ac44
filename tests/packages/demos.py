"""Checks that every installation method must pass: the small demo and the plant demo, with the embedded
broker.
"""

from __future__ import annotations

import re
from collections.abc import Callable

from tests.support.timeouts import slowness

Gateway = Callable[..., str]
"""Runs the installed command with the given arguments and returns its output. Raises if it fails."""


def _scaled_duration(seconds: int) -> str:
    """Return a value for `--for`, scaled up on a slow machine.

    The duration counts from the end of start-up.
    """
    return f"{seconds * min(slowness(), 6):.0f}s"


def run_demo(gateway: Gateway) -> str:
    """Run the small demo and return the part of its summary that shows success."""
    output = gateway("demo", "--broker", "iotcore", "--for", _scaled_duration(5))
    match = re.search(
        r"(?s)demo ended.*\n  tags +([1-9]\d* arrived at the broker).* 0 gaps.*verified", output
    )
    assert match, output
    return match[1]


def run_plant_demo(gateway: Gateway) -> str:
    """Run the plant demo and return the part of its summary that shows success."""
    output = gateway("demo", "plant", "--broker", "iotcore", "--for", _scaled_duration(10))
    counts = re.findall(r"(?m)^  (values|documents) +([1-9].*?) right, 0 wrong, 0 missing", output)
    assert len(counts) == 2, output
    return ", ".join(f"{count} {kind} right" for kind, count in counts)
