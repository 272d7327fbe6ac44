"""Prints the available scanners and import formats as a `Discovery` object in JSON.

This loads the tools of every driver, so the management API runs it in a separate process.
"""

from __future__ import annotations

import sys
from collections.abc import Iterable, Iterator
from typing import Any, Final

import click
import msgspec

from gateway.api.management.discovery_options import Discovery, Tool, ToolOption
from gateway.config.plugins.packages import PluginError
from gateway.pipeline.plan.plugins import drivers_with, load_driver_part

_ADDRESS_OPTIONS: Final = frozenset({"--host", "--port", "--line", "--transport"})  # these replace a link


def discovery() -> Discovery:
    """Return the scanners and import formats of the installed drivers, skipping drivers that cannot be
    loaded.
    """

    scans: list[Tool] = []
    imports: dict[str, Tool] = {}
    for kind in drivers_with("scan"):
        try:
            command = load_driver_part(kind, lambda plugin: plugin.scan())
        except PluginError:
            continue
        if command is not None and any(option.name == "out" for option in command.params):
            scans.append(Tool(name=kind, options=tuple(_options(command.params))))
    for kind in drivers_with("import_formats"):
        try:
            formats = load_driver_part(kind, lambda plugin: tuple(plugin.import_formats()))
        except PluginError:
            continue
        for import_format in formats:
            tool = Tool(
                name=import_format.name,
                note=import_format.note,
                asks_device=import_format.asks_device,
                options=tuple(_options(import_format.options)),
            )
            imports.setdefault(import_format.name, tool)
    return Discovery(scans=tuple(scans), imports=tuple(imports.values()))


def _options(parameters: Iterable[click.Parameter]) -> Iterator[ToolOption]:
    """Yield a description of each option, except flags and options that name a local file."""

    for option in parameters:
        if not isinstance(option, click.Option) or isinstance(option.type, click.Path) or option.is_flag:
            continue
        kind, default = option.type, option.default
        is_range = isinstance(kind, click.IntRange)
        yield ToolOption(
            name=option.opts[0].lstrip("-"),
            help=option.help or "",
            values=tuple(map(str, kind.choices)) if isinstance(kind, click.Choice) else (),
            low=_to_int(kind.min) if is_range else None,  # type: ignore[attr-defined]  # `kind` is an IntRange
            high=_to_int(kind.max) if is_range else None,  # type: ignore[attr-defined]  # as above
            default=str(default) if _has_default(default) else "",
            is_list=option.multiple,
            says_where=option.opts[0] in _ADDRESS_OPTIONS,
        )


def _to_int(number: float | None) -> int | None:
    return None if number is None else int(number)


def _has_default(default: Any) -> bool:
    """Return whether an option has a real default. click 8.3 uses a sentinel object for
    options without one.
    """
    return isinstance(default, str | int | float) and default != ""


if __name__ == "__main__":
    sys.stdout.buffer.write(msgspec.json.encode(discovery()))
