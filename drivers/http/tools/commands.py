"""The commands `gateway probe http` and `gateway simulate http`."""

from __future__ import annotations

from pathlib import Path

import click

from gateway.terminal.json_output import json_option
from gateway.terminal.options import SOURCE_DIRECTORY, STOP_AFTER

_FILE = click.Path(exists=True, dir_okay=False, path_type=Path)


@click.command(short_help="Fetch a URL and list its fields.")
@click.argument("source", metavar="URL|DIR")
@click.argument("device", required=False)
@click.option("--format", "payload_format", type=click.Choice(["json", "plain", "cbor", "msgpack"]),
              default="json", show_default=True, help="Format of the body.")  # fmt: skip
@click.option("--username", help="User name for Basic authentication.")
@click.option("--password-file", type=_FILE, help="File with the password.")
@click.option("--token-file", type=_FILE, help="File with a bearer token.")
@click.option("--ca", type=_FILE, help="CA certificates that verify the server.")
@click.option("--timeout", help="Timeout to connect, and for the response, such as 10s.")
@json_option
def probe(source: str, device: str | None, payload_format: str, **options: object) -> None:
    """Send one GET request, and list each field of the response with the tag that reads it.

    Give a URL, or a configuration DIR and one of its DEVICEs to use its path and login.
    """
    from drivers.http.tools.probe import probe_device, probe_url

    if "://" in source and device is None:
        probe_url(source, payload_format, options)
    elif device is None or any(options.values()):
        raise click.UsageError("expected a URL with options, or DIR and DEVICE without options")
    else:
        probe_device(Path(source), device)


@click.command(short_help="Simulate HTTP servers and webhook senders.")
@SOURCE_DIRECTORY
@STOP_AFTER
def simulate(source: Path, for_s: float | None) -> None:
    """Simulate the HTTP devices configured in DIR.

    A link with a `url` on this machine gets a server that accepts any login. A link with `listen` gets a
    request for each device every second. Values change plausibly for their units and names.
    """
    from drivers.http.tools.simulate import run_simulator

    run_simulator(source, for_s=for_s)
