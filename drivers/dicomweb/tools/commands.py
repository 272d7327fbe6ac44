"""The command `gateway probe dicomweb`."""

from __future__ import annotations

import contextlib

import click

from gateway.terminal.json_output import emit, json_option
from gateway.terminal.options import FILE


@click.command(short_help="Test the connection to a DICOMweb archive.")
@click.argument("url")
@click.option("--username", help="User name for Basic authentication.")
@click.option("--password-file", type=FILE, help="File with the password.")
@click.option("--token-file", type=FILE, help="File with a bearer token.")
@click.option("--ca", type=FILE, help="CA certificates that verify the archive (PEM).")
@click.option("--cert", type=FILE, help="Client certificate (PEM).")
@click.option("--key", "key_file", type=FILE, help="Private key of the client certificate (PEM).")
@click.option("--timeout", default="10s", help="Timeout to connect, and for the response.")
@json_option
def probe(**options: object) -> None:
    """Test the connection and the login to the DICOMweb service at URL.

    Searches for a study that does not exist, so no patient data is read and no object is sent.
    """
    from drivers.dicomweb.client import check_service, create_client
    from drivers.dicomweb.config import DicomWebDestination
    from gateway.aio.clock import SystemClock
    from gateway.aio.host.loop import run
    from gateway.core.errors import LinkError
    from gateway.kit.probe.links import model_of_options

    model = model_of_options("dicomweb", options, DicomWebDestination)

    async def check() -> None:
        with contextlib.closing(create_client(model, SystemClock())) as client:
            try:
                can_search, description = await check_service(client, model)
            except TimeoutError as error:
                raise LinkError(str(error)) from None
        emit({"kind": "service", "url": str(model.address), "search": can_search}, description)

    run(check())
