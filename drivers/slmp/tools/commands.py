"""The commands `gateway probe slmp`, `gateway simulate slmp` and `gateway import gxworks`."""

from __future__ import annotations

from pathlib import Path
from typing import Any, Final, get_args

import click

from drivers.slmp.wire.devices import Series
from gateway.kit import driver as kit

_SERIES: Final = click.Choice(get_args(Series), case_sensitive=False)


@click.command(short_help="Identify a controller, or read or write a variable.")
@click.argument("source", metavar="HOST:PORT|DIR")
@click.argument("words", metavar="[LINK] [REQUEST]", nargs=-1)
@click.option("--series", type=_SERIES, help="Series of the CPU. Required with HOST:PORT.")
@click.option("--type", "data_type", metavar="TYPE", help="Data type, such as DINT or 'STRING(20)'.")
@click.option("--encoding", metavar="NAME", help="Encoding of a STRING, such as cp932. Default: ascii.")
@click.option("--timeout", help="Response timeout, such as 5s.")
@click.option("--yes", "is_sure", is_flag=True, help="Write without asking for confirmation.")
@kit.json_option
def probe(
    source: str,
    words: tuple[str, ...],
    *,
    data_type: str | None,
    encoding: str | None,
    is_sure: bool,
    **options: object,
) -> None:
    """Send a request to the Mitsubishi controller at HOST:PORT, or to that of LINK in the configuration DIR.

    \b
    info                 show the model and the mode (the default)
    read ADDRESS…        without --type, show a word in each likely type
    write ADDRESS VALUE  write, then read back
    """
    from drivers.slmp.models import SlmpLink
    from drivers.slmp.tools.probe import run_probe

    if Path(source).exists():
        if not words or any(value is not None for value in options.values()):
            raise click.UsageError("expected DIR and LINK without connection options, or HOST:PORT")
        link, _ = kit.link_of_config(source, words[0], SlmpLink, lambda *_: (None, ()), what="SLMP link")
        words = words[1:]
    elif options["series"] is None:
        raise click.UsageError(f"expected --series with one of {', '.join(get_args(Series))}")
    else:
        link, _ = kit.link_of_options("slmp", {"host": source, **options}, SlmpLink, lambda *_: (None, ()))
    if not run_probe(link, words, {"type": data_type, "encoding": encoding}, is_sure=is_sure):
        raise SystemExit(1)


def _simulator() -> Any:
    from drivers.slmp.tools import simulate as simulator

    return simulator


simulate: Final = kit.station_command(
    "slmp", "Mitsubishi controller", port=15000, simulator=_simulator, example="lathe/load"
)


def _read_export(data: bytes, file: str, **options: Any) -> kit.Draft:
    from drivers.slmp.tools.gx_works import read

    return read(data, file, **options)


_IMPORT_OPTIONS: Final = (
    click.Option(
        ["--host"], metavar="HOST", help="gxworks: HOST:PORT of the controller. Default: create a map."
    ),
    click.Option(["--series"], type=_SERIES, help="gxworks: series of the CPU. Required with --host."),
    click.Option(["--encoding"], metavar="NAME", help="gxworks: encoding of text that is not Unicode."),
)
FORMATS: Final = (
    kit.ImportFormat(
        name="gxworks", note="global labels or device comments", read=_read_export, options=_IMPORT_OPTIONS
    ),
)
