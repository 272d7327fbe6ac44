"""The commands `gateway container run` and `gateway container health`."""

from __future__ import annotations

from pathlib import Path
from typing import Final

import click

from gateway.terminal.json_output import emit, json_option

_LISTEN: Final = "0.0.0.0:8443"  # a published port does not reach the container's loopback address
_VOLUME: Final = click.option(
    "--volume",
    type=click.Path(path_type=Path, file_okay=False, readable=False),
    default="/data",
    show_default=True,
    help="Directory with the configuration and the state.",
)


@click.group(short_help="Run as a container, and check that it is alive.")
def container() -> None:
    """The entry point and the liveness check of the container image."""


@container.command(short_help="Run the gateway, its console and its other processes.")
@_VOLUME
@click.option(
    "--listen",
    metavar="ADDRESS:PORT",
    help=f"Address of the console in a new configuration. Default: {_LISTEN}.",
)
@click.option(
    "--log-level",
    type=click.Choice(["debug", "info", "warning", "error"]),
    default="info",
    show_default=True,
    help="Minimum log level of the gateway.",
)
def run(volume: Path, listen: str | None, log_level: str) -> None:
    """Run the gateway, its console, and the other processes that its configuration needs.

    An empty volume gets a starter configuration. SIGHUP reloads the configuration, and SIGTERM stops all
    processes. If the gateway ends or hangs, this command exits with the gateway's exit code.
    """
    import os

    from gateway.aio.host.logs import set_up_logs
    from gateway.cli.container.supervisor import supervise
    from gateway.cli.container.volume import Volume

    if listen is not None:
        from gateway.cli.consoles.console_address import parse_listen

        listen = str(parse_listen(listen))
    os.environ["GATEWAY_CONTAINER"] = "1"
    set_up_logs()
    raise SystemExit(supervise(Volume(volume.absolute()), listen=listen or _LISTEN, log_level=log_level))


@container.command(short_help="Check that the gateway is alive.")
@_VOLUME
@json_option
def health(volume: Path) -> None:
    """Exit with code 0 if the gateway is starting or responsive, and otherwise with code 1.

    This checks only what a restart could cure. A full disk, a dead device or an unreachable broker does not
    fail it; `gateway status` reports those.
    """
    from gateway.cli.container.liveness import query
    from gateway.cli.container.volume import Volume

    is_alive, text = query(Volume(volume).health_socket)
    emit({"alive": is_alive, "status": text}, text)
    raise SystemExit(0 if is_alive else 1)
