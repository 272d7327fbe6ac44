"""`gateway init`: writes the starter configuration, and prints the steps to the first login."""

from __future__ import annotations

import os
import shlex
from pathlib import Path

import click

from gateway.cli.installation import program_words
from gateway.config.permissions import describe_os_error
from gateway.config.starter import CARD_COST, MAIN_FILE, starter
from gateway.core.errors import GatewayError
from gateway.disk.state_directory import default_state_dir, is_installed
from gateway.terminal.control_options import state_option
from gateway.terminal.text import echo


@click.command(short_help="Write a starter configuration and print the setup address.")
@click.argument("directory", type=click.Path(path_type=Path, file_okay=False), default=".", metavar="[DIR]")
@click.option(
    "--listen",
    metavar="ADDRESS:PORT",
    help="Address of the console in a new configuration. Default: 127.0.0.1:8081, for this machine only.",
)
@click.option("--write-only", is_flag=True, help="Only write the configuration, without a setup address.")
@state_option(default="as for `gateway run`; for /etc/edge-gateway, the service's")
def init(directory: Path, listen: str | None, state: Path | None, *, write_only: bool) -> None:
    """Write a starter configuration to DIR, and print the address that creates the first administrator.

    DIR defaults to the current directory. An existing configuration is never changed. If the state is on an
    SD card, the new one has settings that reduce its wear.
    """
    from gateway.api.hosts import is_loopback
    from gateway.cli.consoles.console_address import configured_url, invitation, parse_listen
    from gateway.config.load import load
    from gateway.disk.memory_card import is_on_memory_card
    from gateway.pipeline.plan.kinds import kinds
    from gateway.terminal.locate import connection_error

    state_dir = state or default_state_dir(directory)
    file = directory / MAIN_FILE
    is_on_card = is_on_memory_card(state_dir)
    if _create(file, starter("" if listen is None else str(parse_listen(listen)), is_on_card=is_on_card)):
        echo(f"Wrote {file}.")
        if is_on_card:
            echo(f"It has settings that reduce the wear of this SD card or eMMC. {CARD_COST}")
    else:
        echo(f"Kept the existing {file}{', so --listen has no effect' if listen else ''}.")
    if write_only:
        return
    console = load(directory, kinds(state=state_dir)).console
    try:
        state_dir.mkdir(mode=0o700, parents=True, exist_ok=True)
    except OSError as error:
        raise _write_error(state_dir, error) from error
    lines = invitation(state_dir, configured_url(console))

    program = "sudo gateway" if is_installed(state_dir) else program_words()
    state_words = "" if state is None or is_installed(state) else f" --state {shlex.quote(str(state))}"
    config_word = shlex.quote(str(directory))
    if connection_error(state_dir):
        start = f"{program} run {config_word}{state_words} --console"
        if is_installed(state_dir):
            start = "sudo systemctl start edge-gateway edge-gateway-console"
        echo(f"\nStart the gateway and its console:\n\n    {start}")
    echo("\n".join(["", *lines]).rstrip())
    if is_loopback(console.listen.host):
        config_words = "" if directory == Path() or is_installed(state_dir) else f" --config {config_word}"
        expose = f"{program} console expose{config_words}{state_words}"
        echo(f"Only this machine can reach it. To open it to the network: {expose}")


def _create(file: Path, data: bytes) -> bool:
    """Create a file, and return False if it already exists. A failed write leaves no file behind."""
    from gateway.disk.durable import sync_file

    try:
        if os.path.lexists(file):
            return False
        file.parent.mkdir(parents=True, exist_ok=True)
        stream = file.open("xb")
        try:
            with stream:
                stream.write(data)
                sync_file(stream)
        except OSError:
            file.unlink()
            raise
    except OSError as error:
        raise _write_error(file, error) from error
    return True


def _write_error(path: Path, error: OSError) -> GatewayError:
    return GatewayError(f"cannot create {path}: {describe_os_error(error, 'write')}")
