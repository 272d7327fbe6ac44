"""`gateway what-if`: values of a running gateway, and what would follow from others."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Final

from rich.table import Table
from rich.text import Text

from gateway.config.load import load
from gateway.config.scalars import choice
from gateway.core.errors import GatewayError
from gateway.core.point import Point, Value
from gateway.core.quality import Quality, describe, parse
from gateway.features.backup.cli_output import configuration
from gateway.features.explain.what_if import Shown, what_if
from gateway.pipeline.plan.compiled import compile_site
from gateway.pipeline.plan.kinds import kinds
from gateway.pipeline.translate.command_value import value_from_text
from gateway.terminal.console import Console
from gateway.terminal.watch import GatewayClient

_COLOURS: Final = {"good": "", "uncertain": "yellow", "bad": "red"}


def show_what_if(words: Sequence[str], *, config: Path | None, url: str) -> None:
    """`words`: DEVICE/TAG=VALUE. Raises `GatewayError`."""
    compiled = compile_site(load(configuration(config), kinds()))
    points = {point.name: point for layout in compiled.layouts for point in layout.points}
    given = dict(_given(word, points) for word in words)
    client = GatewayClient(url)
    try:
        now = {one.name: (one.value, parse(one.quality)) for one in client.points().points}
    finally:
        client.close()
    found = what_if(compiled.virtual, now, given, compiled.windows)
    console = Console(highlight=False)
    if found.changes:
        table = Table.grid(padding=(0, 2, 0, 0))
        for one in found.changes:
            unit = points[one.tag].unit
            table.add_row(one.tag, _text(one.before, unit), "\N{RIGHTWARDS ARROW}", _text(one.after, unit))
        console.print(table)
    else:
        console.print("no calculated tag would change")
    for tag in found.unknown:
        console.print(f"{tag} would change too, but depends on earlier values", style="dim")
    console.print("nothing was written", style="dim")


def _given(word: str, points: Mapping[str, Point]) -> tuple[str, Value]:
    tag, equals, text = word.partition("=")
    if not equals:
        raise GatewayError(f"found {word!r}, expected DEVICE/TAG=VALUE")
    point = points.get(tag)
    if point is None:
        raise GatewayError(f"found no tag {tag!r}, expected {choice(tag, points)}")
    try:
        return tag, value_from_text(point, text.encode())
    except ValueError as error:
        raise GatewayError(f"{tag}: {error}") from None


def _text(shown: Shown, unit: str) -> Text:
    value, quality = shown
    said = "" if value is None else f"{value:.6g}" if isinstance(value, float) else str(value)
    text = Text(f"{said} {unit}".strip() if said else "")
    if quality:
        text.append("  " if said else "").append(describe(quality), style=_colour(quality))
    return text


def _colour(quality: Quality) -> str:
    return _COLOURS[describe(quality).partition("/")[0]]
