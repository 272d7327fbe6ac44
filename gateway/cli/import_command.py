"""`gateway import FORMAT FILE`: formats and their options are what drivers know."""

from __future__ import annotations

import copy
from collections.abc import Callable, Iterable, Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, NamedTuple

import click

from gateway.core.errors import ConfigError

if TYPE_CHECKING:
    from gateway.config.draft import Draft
    from gateway.core.plugin import ImportFormat

_HELP: Final = """Convert FILE to a configuration, or to a device map{formats}. Everything that could not be
converted is reported with its place. The exit code is 1 if nothing could be."""


class Format(click.Choice):  # type: ignore[type-arg]  # generic from click 8.2 on
    """The name of a format. Where there is none of a name, a driver that cannot be used may be the reason."""

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> str:
        """As `click.Choice` does."""
        from gateway.pipeline.plan.plugins import plugin_faults

        try:
            chosen: str = super().convert(value, param, ctx)
        except click.BadParameter as error:
            what = error.message if self.choices else f"found {value!r}, but no driver with formats."
            self.fail(" ".join([what, *(f"{fault}." for fault in plugin_faults())]), param, ctx)
        return chosen


class Importer(NamedTuple):
    """A format, and the driver whose devices it describes."""

    driver: str
    format: ImportFormat

    def read(self, data: bytes, file: str, options: Mapping[str, str | None]) -> Draft:
        """What is in a file. `options`: None for those that were not given. Raises `ConfigError`."""
        given = {name: value for name, value in options.items() if value is not None}
        known = {option.name for option in self.format.options}
        for name in sorted(given.keys() - known):
            takers = [one.format.name for one in importers().values() if name in _names(one.format.options)]
            option = name.replace("_", "-")
            raise ConfigError(
                f"found --{option} with {self.format.name}, expected it with {_listed(takers)} only"
            )
        return self.format.read(data, file, **given)


def importers() -> dict[str, Importer]:
    """Name → format; of two with one name the gateway's own, else the first."""
    from gateway.config.packages import PluginFault
    from gateway.core.plugin import ImportFormat
    from gateway.pipeline.plan.plugins import drivers_with, part_of

    found: dict[str, Importer] = {}
    for kind in drivers_with("import_formats"):
        try:
            formats = part_of(kind, lambda plugin: tuple(plugin.import_formats()))
        except PluginFault as fault:
            formats = (ImportFormat(name=kind, read=_refusing(fault)),)
        for one in formats:
            found.setdefault(one.name, Importer(kind, one))
    return found


def _refusing(fault: Exception) -> Callable[..., Draft]:
    def read(_data: bytes, _file: str) -> Draft:
        raise fault

    return read


def import_command() -> click.Command:
    """The command, with the formats that there are now."""
    found = importers()
    options = _merged(option for importer in found.values() for option in importer.format.options)
    shown = [f"{name} ({one.format.note})" if one.format.note else name for name, one in found.items()]
    return click.Command(
        "import",
        callback=_import,
        params=[
            click.Argument(["kind"], metavar="FORMAT", type=Format(list(found))),
            click.Argument(["file"], type=click.Path()),
            click.Option(
                ["--out"],
                type=click.Path(path_type=Path, file_okay=False),
                metavar="DIR",
                help="Write gateway.yaml or maps/NAME.yaml to this directory. Default: print it.",
            ),
            *options,
        ],
        help=_HELP.format(formats=(shown and f": {_listed(shown)}") or ""),
        short_help="Convert register lists and configurations of other programs.",
    )


def _merged(options: Iterable[click.Option]) -> list[click.Option]:
    """Return one option per name. If several formats define it, its help has the text of each."""
    by_name: dict[str | None, list[click.Option]] = {}
    for option in options:
        by_name.setdefault(option.name, []).append(option)
    merged = []
    for definitions in by_name.values():
        option = copy.copy(definitions[-1])
        option.help = " ".join(dict.fromkeys(filter(None, (each.help for each in definitions)))) or None
        merged.append(option)
    return merged


def _import(kind: str, file: str, out: Path | None, **options: str | None) -> None:
    from gateway.cli.importing import import_file

    raise SystemExit(import_file(importers()[kind], file, out, options))


def _names(options: Sequence[click.Option]) -> set[str | None]:
    return {option.name for option in options}


def _listed(words: Sequence[str]) -> str:
    """`a, b or c`."""
    return " or ".join(filter(None, (", ".join(words[:-1]), *words[-1:])))
