"""The commands `gateway probe text` and `gateway simulate text`."""

from __future__ import annotations

from pathlib import Path

import click

from gateway.terminal.json_output import json_option
from gateway.terminal.options import DURATION, SOURCE_DIRECTORY, STOP_AFTER


@click.command(short_help="Show the lines that a device sends.")
@click.option("--host", help="Address and TCP port of the device.")
@click.option("--port", help="Serial port, instead of --host.")
@click.option("--line", "serial", help="Settings of the serial port. Default: 9600-8N1.")
@click.option("--delimiter", help=r"End of a line, such as '\x03'. Default: CR, LF or both.")
@click.option("--start", help=r"Start of each line, such as '\x02'.")
@click.option("--request", help=r"Text to send once, with its line end: 'SI\r\n'.")
@click.option("--pattern", help="Regular expression whose groups are shown as fields.")
@click.option("--for", "for_ns", type=DURATION, default="5s", show_default=True, help="How long to listen.")
@json_option
def probe(request: str | None, pattern: str | None, for_ns: int, **link_keys: object) -> None:
    """Print each line, and the fields of JSON or of a pattern with the tags that read them."""
    from drivers.text.tools.probe import run_probe

    run_probe(link_keys, {"request": request, "pattern": pattern}, for_ns / 1e9)


@click.command(short_help="Simulate devices that send lines of text.")
@SOURCE_DIRECTORY
@click.option("--send", "lines", multiple=True, help="A line for the devices with `pattern`. Repeatable.")
@STOP_AFTER
def simulate(source: Path, lines: tuple[str, ...], for_s: float | None) -> None:
    """Simulate the text devices configured in DIR, whose links need a `host` on this machine.

    A device responds to its `request`, or else sends a line every second.
    """
    from drivers.text.tools.simulate import run_simulator

    run_simulator(source, lines, for_s=for_s)
