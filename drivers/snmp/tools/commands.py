"""The commands `gateway probe snmp` and `gateway simulate snmp`."""

from __future__ import annotations

from pathlib import Path

import click

from gateway.terminal.json_output import json_option
from gateway.terminal.options import SOURCE_DIRECTORY, STOP_AFTER

_FILE = click.Path(exists=True, dir_okay=False, path_type=Path)


@click.command(short_help="Read objects of an SNMP agent.")
@click.argument("source", metavar="HOST|DIR")
@click.argument("request", type=click.Choice(["get", "walk", "table"]), default="walk")
@click.argument("oids", metavar="[OID]...", nargs=-1)
@click.option("--link", help="Use the address and secrets of this link of the configuration in DIR.")
@click.option("--version", type=click.Choice(["1", "2c", "3"]), help="Default: 3 with --user, otherwise 2c.")
@click.option("--community-file", type=_FILE, help="File with the community. Default: public.")
@click.option("--user", help="Version 3: the user name.")
@click.option("--auth", help="Authentication protocol, such as sha1. Default: sha256.")
@click.option("--auth-file", type=_FILE, help="File with the authentication password.")
@click.option("--privacy", help="Encryption protocol, such as aes256. Default: aes128.")
@click.option("--privacy-file", type=_FILE, help="File with the encryption password.")
@click.option("--timeout", help="Response timeout, such as 5s.")
@json_option
def probe(source: str, request: str, oids: tuple[str, ...], link: str | None, **options: object) -> None:
    """Read objects (get), or all objects below them (walk), and show the tag type that reads each.

    Without an OID, it walks the system group, 1.3.6.1.2.1.1. `table` shows a table row by row, with each
    row's `index`.
    """
    from drivers.snmp.tools.probe import run_probe

    if link is not None and any(options.values()):
        raise click.UsageError("expected HOST with options, or DIR with --link and no other option")
    if request == "get" and not oids:
        raise click.UsageError("get: expected an OID, such as 1.3.6.1.2.1.1.5.0")
    if request == "table" and not oids:
        raise click.UsageError("table: expected the OID of a table, such as 1.3.6.1.2.1.2.2")
    if options["version"] in {"1", "3"}:
        options["version"] = int(str(options["version"]))
    run_probe(source, link, options, oids or ("1.3.6.1.2.1.1",), request=request)


@click.command(short_help="Simulate SNMP agents.")
@SOURCE_DIRECTORY
@STOP_AFTER
def simulate(source: Path, for_s: float | None) -> None:
    """Simulate the SNMP agents configured in DIR, with version 1 or 2c and any community.

    Values change plausibly for their units and names. Counters increase by 1,000 per second.
    """
    import asyncio

    from drivers.snmp.tools.simulate import run_simulator

    asyncio.run(run_simulator(source, for_s=for_s))
