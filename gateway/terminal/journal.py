"""Helpers for the subcommands of `gateway journal`: positions, sizes and the damage report."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import click

from gateway.terminal.text import echo

if TYPE_CHECKING:
    from gateway.pipeline.journal.inspection import LaneView

EXIT_DAMAGED: Final = 1
LISTED_MAX: Final = 20


def parse_position(text: str) -> tuple[int, int]:
    """Parse `EPOCH/NUMBER`. Raises `click.BadParameter`."""
    epoch, slash, number = text.partition("/")
    if not (epoch.isdecimal() and number.isdecimal() and slash):
        raise click.BadParameter(
            f"found {text!r}, expected EPOCH/NUMBER, for example 1700000000/41", param_hint=["--after"]
        )
    return int(epoch), int(number)


def report_damage(views: list[tuple[str, LaneView]]) -> int:
    """Print the damaged and missing files of these lanes, given with their names. Return the exit code."""
    damage = [(name, problem) for name, view in views for problem in view.damage]
    for lane, problem in damage[:LISTED_MAX]:
        echo(f"lane {lane}: damaged: {problem}", err=True)
    if len(damage) > LISTED_MAX:
        echo(f"and {len(damage) - LISTED_MAX} more damaged ranges", err=True)
    missing = [f"lane {name}: missing: {problem}" for name, view in views for problem in view.missing]
    for line in missing[:LISTED_MAX]:
        echo(line, err=True)
    if len(missing) > LISTED_MAX:
        echo(f"and {len(missing) - LISTED_MAX} more missing files", err=True)
    return EXIT_DAMAGED if damage or missing else 0
