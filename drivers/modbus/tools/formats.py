"""The Modbus formats that `gateway import` can read. Each reader is imported on demand."""

from __future__ import annotations

from collections.abc import Callable
from importlib import import_module
from typing import TYPE_CHECKING, Final

import click

from gateway.core.plugin import ImportFormat

if TYPE_CHECKING:
    from gateway.config.draft import Draft


def _reader(module: str) -> Callable[..., Draft]:
    def read(data: bytes, file: str, **options: str) -> Draft:
        draft: Draft = import_module(f"drivers.modbus.tools.importing.{module}").read(data, file, **options)
        return draft

    return read


_TABLE_OPTIONS: Final = (
    click.Option(
        ["--sheet"],
        metavar="NAME",
        help="csv: import only this sheet of a workbook. Default: all sheets, but one for signals.",
    ),
    click.Option(
        ["--addresses"],
        type=click.Choice(["from-0", "from-1", "modicon"]),
        help="csv: the address numbering. Default: guessed from the table, with a remark.",
    ),
    click.Option(
        ["--scale"],
        type=click.Choice(["multiply", "divide"]),
        help="csv: how scale factors are applied to raw values. Default: guessed from the column name.",
    ),
    click.Option(
        ["--default-type"],
        metavar="TYPE",
        help="csv: type for rows that specify none, such as uint16. Default: such rows are skipped.",
    ),
    click.Option(
        ["--encoding"],
        metavar="NAME",
        help="csv: encoding of text that is not UTF-8, such as cp1252 or gb18030.",
    ),
)

_SUNSPEC_OPTIONS: Final = (
    click.Option(["--unit-id"], type=click.IntRange(0, 255), help="sunspec: the unit ID. Default: 1."),
    click.Option(
        ["--device-name"],
        metavar="NAME",
        help="sunspec: the name of the device. Default: its maker and model.",
    ),
    click.Option(
        ["--models"],
        metavar="LIST",
        help="sunspec: all, or a list such as measurements,controls,120. Default: measurements.",
    ),
    click.Option(
        ["--writable-models"],
        metavar="LIST",
        help="sunspec: the models whose settings accept commands, such as controls or 123. Default: none.",
    ),
    click.Option(
        ["--modbus-transport"],
        metavar="NAME",
        help="sunspec: the transport. Default: tcp, or rtu for a serial port.",
    ),
    click.Option(["--modbus-serial"], metavar="SETTINGS", help="sunspec: serial settings, such as 9600-8N1."),
)

FORMATS: Final = (
    ImportFormat(
        name="csv", note="also Excel workbooks", read=_reader("table.importer"), options=_TABLE_OPTIONS
    ),
    ImportFormat(name="telegraf", read=_reader("telegraf")),
    ImportFormat(name="thingsboard", read=_reader("thingsboard")),
    ImportFormat(name="homeassistant", read=_reader("homeassistant")),
    ImportFormat(name="wb-mqtt-serial", read=_reader("wirenboard")),
    ImportFormat(
        name="sunspec",
        note="FILE is the host or serial port of a device",
        read=_reader("sunspec"),
        options=_SUNSPEC_OPTIONS,
        asks_device=True,
    ),
)
