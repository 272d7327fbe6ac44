"""The commands `gateway probe s7`, `gateway simulate s7` and `gateway import tia`."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING, Final

import click

from gateway.core.plugin import ImportFormat
from gateway.terminal.json_output import json_option
from gateway.terminal.options import SOURCE_DIRECTORY, STOP_AFTER

if TYPE_CHECKING:
    from gateway.config.draft import Draft


@click.command(short_help="Identify a controller, or read or write a variable.")
@click.argument("source", metavar="HOST|DIR")
@click.argument("words", metavar="[LINK] [REQUEST]", nargs=-1)
@click.option("--type", "data_type", metavar="TYPE", help="Data type, such as Real or 'String[20]'.")
@click.option("--encoding", metavar="NAME", help="Encoding of a String. Default: windows-1252.")
@click.option("--text", "is_text", is_flag=True, help="Treat an array of Char or Byte as one text.")
@click.option("--rack", type=int, help="Rack of the CPU. Default: 0.")
@click.option("--slot", type=int, help="Slot of the CPU. Default: 1; an S7-300 needs 2.")
@click.option("--connection", type=click.Choice(["pg", "op", "basic"]), help="Connection resource.")
@click.option("--local-tsap", metavar="TSAP", help="Our TSAP, such as 01.00.")
@click.option("--remote-tsap", metavar="TSAP", help="TSAP of a LOGO! or a CP 243-1, such as 02.00.")
@click.option("--timeout", help="Response timeout, such as 5s.")
@click.option("--yes", "is_sure", is_flag=True, help="Write without asking for confirmation.")
@json_option
def probe(
    source: str,
    words: tuple[str, ...],
    *,
    data_type: str | None,
    encoding: str | None,
    is_text: bool,
    is_sure: bool,
    **options: object,
) -> None:
    """Send a request to the controller at HOST, or to that of LINK in the configuration DIR.

    \b
    info                 show the order number, mode and PDU size (the default)
    read ADDRESS…        without --type, show a word or double word in each likely type
    write ADDRESS VALUE  write, then read back
    """
    from drivers.s7.tools.probe import run_probe

    keys = {"type": data_type, "encoding": encoding, "text": is_text or None}
    run_probe(source, words, options, keys, is_sure=is_sure)


@click.command(short_help="Simulate Siemens S7 controllers.")
@SOURCE_DIRECTORY
@STOP_AFTER
@click.option("--pdu", "pdu_bytes", type=click.IntRange(240, 960), default=480, show_default=True,
              metavar="BYTES", help="PDU size: 240 as an S7-1200, 960 as an S7-1500.")  # fmt: skip
def simulate(source: Path, for_s: float | None, pdu_bytes: int) -> None:
    """Simulate the S7 controllers configured in DIR.

    Each listens at the `host` of its link and has the variables that the tags refer to. Values change
    plausibly for their units and names; writable values change only when written.
    """
    from drivers.s7.tools.simulate import run_controllers

    run_controllers(source, for_s=for_s, pdu_bytes=pdu_bytes)


def _read_export(data: bytes, file: str, **options: str) -> Draft:
    from drivers.s7.tools.importing.importer import read

    return read(data, file, **options)


_IMPORT_OPTIONS: Final = (
    click.Option(["--host"], metavar="HOST", help="tia: address of the controller. Default: create maps."),
    click.Option(["--db"], metavar="NUMBER", help="tia: number of the data block, or 'NAME=NUMBER,…'."),
    click.Option(
        ["--types"], metavar="PATH", help="tia: a file of PLC data types, or a directory of .udt files."
    ),
    click.Option(
        ["--arrays"],
        type=click.Choice(["whole", "elements"]),
        help="tia: one tag for an array (the default), or one for each element.",
    ),
    click.Option(["--sheet"], metavar="NAME", help="tia: import only this sheet."),
    click.Option(["--encoding"], metavar="NAME", help="tia: encoding of text that is not UTF-8."),
)
FORMATS: Final = (
    ImportFormat(name="tia", note="tag tables and data blocks", read=_read_export, options=_IMPORT_OPTIONS),
)
