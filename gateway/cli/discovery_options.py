"""Prints what can be scanned and imported here, as the JSON of `Discovery`.

This loads the tools of every driver, so the management API runs it as a process of its own.
"""

from __future__ import annotations

import sys
from collections.abc import Iterable, Iterator
from typing import Any

import click
import msgspec

from gateway.api.management.discovery_options import Discovery, Tool, ToolOption
from gateway.config.packages import PluginFault
from gateway.pipeline.plan.plugins import drivers_with, part_of
from gateway.terminal.options import PlaceOption


def discovery() -> Discovery:
    """What the drivers of this installation bring. One that cannot be loaded brings nothing."""

    scans: list[Tool] = []
    imports: dict[str, Tool] = {}
    for kind in drivers_with("scan"):
        try:
            command = part_of(kind, lambda plugin: plugin.scan())
        except PluginFault:
            continue
        if command is not None and any(option.name == "out" for option in command.params):
            scans.append(Tool(name=kind, options=tuple(_options(command.params))))
    for kind in drivers_with("import_formats"):
        try:
            formats = part_of(kind, lambda plugin: tuple(plugin.import_formats()))
        except PluginFault:
            continue
        for one in formats:
            known = Tool(
                name=one.name,
                note=one.note,
                asks_device=one.asks_device,
                options=tuple(_options(one.options)),
            )
            imports.setdefault(one.name, known)
    return Discovery(scans=tuple(scans), imports=tuple(imports.values()))


def _options(parameters: Iterable[click.Parameter]) -> Iterator[ToolOption]:
    """Without those that name a file on the machine."""

    for one in parameters:
        if not isinstance(one, click.Option) or isinstance(one.type, click.Path) or one.is_flag:
            continue
        kind, default = one.type, one.default
        is_range = isinstance(kind, click.IntRange)
        yield ToolOption(
            name=one.opts[0].lstrip("-"),
            help=one.help or "",
            values=tuple(map(str, kind.choices)) if isinstance(kind, click.Choice) else (),
            low=_whole(kind.min) if is_range else None,  # type: ignore[attr-defined]  # of an IntRange
            high=_whole(kind.max) if is_range else None,  # type: ignore[attr-defined]  # as above
            default=str(default) if _is_told(default) else "",
            is_list=one.multiple,
            says_where=isinstance(one, PlaceOption),
        )


def _whole(number: float | None) -> int | None:
    return None if number is None else int(number)


def _is_told(default: Any) -> bool:
    """click 8.3 has an object of its own for an option without one."""
    return isinstance(default, str | int | float) and default != ""


if __name__ == "__main__":
    sys.stdout.buffer.write(msgspec.json.encode(discovery()))
