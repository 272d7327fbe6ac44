"""The commands `gateway probe logix` and `gateway simulate logix`, and the formats of `gateway import`."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING, Final

import click

from gateway.core.plugin import ImportFormat
from gateway.terminal.json_output import json_option
from gateway.terminal.options import SOURCE_DIRECTORY, STOP_AFTER

if TYPE_CHECKING:
    from gateway.config.draft import Draft


@click.command(short_help="Identify a Logix controller, and list, read or write its tags.")
@click.argument("source", metavar="HOST|DIR")
@click.argument("names", metavar="[NAME]...", nargs=-1)
@click.option("--link", help="Use this link of the configuration in DIR.")
@click.option("--slot", type=int, help="Slot of the controller. Default: 0.")
@click.option("--path", help="Route to the controller, such as 1,2,2,10.0.1.5,1,0.")
@click.option("--timeout", help="Response timeout, such as 2s.")
@click.option("--type", "data_type", metavar="TYPE", help="Type of NAME, for a device without a tag list.")
@click.option("--write", "value", metavar="VALUE", help="Write this value to NAME, then read it.")
@click.option("--yes", is_flag=True, help="Write without asking.")
@json_option
def probe(
    source: str,
    names: tuple[str, ...],
    *,
    link: str | None,
    data_type: str | None,
    value: str | None,
    yes: bool,
    **options: object,
) -> None:
    """Show a controller's identity, and its tags with their values and the configuration that reads them.

    NAME is a tag, a member, an element or a bit. For a structure, an array or a program such as
    Program:Main, the command lists what it contains. The exit code is 1 if a NAME cannot be read.
    """
    from drivers.logix.models import LogixLink
    from drivers.logix.tools.probe import run_probe
    from gateway.kit.probe.links import link_of_config, link_of_options

    if link is None:
        model, _ = link_of_options("logix", {"host": source, **options}, LogixLink, lambda *_: (None, ()))
    elif any(option is not None for option in options.values()):
        raise click.UsageError("expected either --link, or --slot, --path and --timeout")
    else:
        model, _ = link_of_config(source, link, LogixLink, lambda *_: (None, ()), what="Logix link")
    if (value is not None and len(names) != 1) or (data_type is not None and not names):
        raise click.UsageError("--write needs exactly one NAME, and --type at least one")
    raise SystemExit(run_probe(model, names, data_type=data_type, value=value, is_sure=yes))


@click.command(short_help="Simulate Allen-Bradley Logix controllers.")
@SOURCE_DIRECTORY
@STOP_AFTER
def simulate(source: Path, for_s: float | None) -> None:
    """Simulate the Logix controllers configured in DIR.

    Each listens at the `host` of its link and has the tags, arrays and structures that the configuration
    refers to. Values change plausibly for their units and names; writable values change only when written.
    """
    from drivers.logix.tools.simulate import run_controllers

    run_controllers(source, for_s=for_s)


def _read_l5x(data: bytes, file: str, **options: str) -> Draft:
    from drivers.logix.tools.import_tags import read_l5x

    return read_l5x(data, file, **options)


def _read_csv(data: bytes, file: str, **options: str) -> Draft:
    from drivers.logix.tools.import_tags import read_csv

    return read_csv(data, file, **options)


_MATCH: Final = click.Option(
    ["--match"],
    metavar="PATH",
    help="For l5x and logix-csv: import only matching tags, such as 'Program:Filler.*'.",
)
_ARRAYS: Final = click.Option(
    ["--arrays"],
    type=click.Choice(["whole", "elements"]),
    help="For l5x and logix-csv: one tag for each array, or for each element. Default: only arrays of "
    "structures are split.",
)
IMPORT_FORMATS: Final = (
    ImportFormat(name="l5x", note="Studio 5000 project", read=_read_l5x, options=[_MATCH, _ARRAYS]),
    ImportFormat(name="logix-csv", note="Studio 5000 tag list", read=_read_csv, options=[_MATCH, _ARRAYS]),
)
