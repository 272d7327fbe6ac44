"""Commands that show and steer roll-outs, at the gateway that keeps the fleet."""

from __future__ import annotations

from pathlib import Path
from typing import Final

import click

from gateway.fleet.cli.wait_option import WAIT_S
from gateway.terminal.control_options import JSON_OPTION, state_option
from gateway.terminal.text import echo, write_out

_STATE: Final = state_option()
_NUMBER: Final = click.argument("number")
_WHY: Final = click.option("--why", default="", metavar="TEXT", help="The reason, for the audit.")
_WAIT: Final = click.option(
    "--wait",
    "wait_s",
    type=WAIT_S,
    default="25m",
    show_default=True,
    help="How long to wait for the gateway.",
)


@click.command(short_help="Show who runs what, and how far each roll-out is.")
@click.argument("words", nargs=-1)
@click.option("--all", "is_all", is_flag=True, help="List every gateway, and replaced roll-outs too.")
@JSON_OPTION
@_STATE
def status(words: tuple[str, ...], state: Path | None, *, is_all: bool, as_json: bool) -> None:
    """Show the roll-outs, the versions that run, and the gateways that need attention.

    WORDS list the gateways that have them in their name, group, site, versions or reasons. Exits with 1 where
    a roll-out is stopped.
    """
    from gateway.fleet.cli.status_client import fleet_view, status_json, status_lines

    view = fleet_view(state, words, is_all=is_all or as_json)
    write_out(status_json(view) if as_json else "\n".join(status_lines(view, is_all=is_all, words=words)))
    if any(rollout.state == "stopped" for rollout in view.rollouts):
        raise SystemExit(1)


@click.command(short_help="Let no more gateways begin a roll-out.")
@_NUMBER
@_WHY
@_STATE
def stop(number: str, why: str, state: Path | None) -> None:
    """Stop the roll-out NUMBER. Gateways that are under way end their update."""
    from gateway.fleet.cli.status_client import steer

    echo(steer(state, "stop", number, why=why))


@click.command(short_help="Let a stopped roll-out go on.")
@_NUMBER
@click.option("--retry", is_flag=True, help="Gateways that failed try again.")
@_WHY
@_STATE
def resume(number: str, why: str, state: Path | None, *, retry: bool) -> None:
    """Let the roll-out NUMBER go on. Its failures count from zero again."""
    from gateway.fleet.cli.status_client import steer

    echo(steer(state, "resume", number, why=why, retry="yes" if retry else "no"))


@click.command("return", short_help="Send the gateways of a roll-out back.")
@_NUMBER
@_WHY
@_STATE
def send_back(number: str, why: str, state: Path | None) -> None:
    """Send the gateways that run roll-out NUMBER back to what they ran before. This ends the roll-out."""
    from gateway.fleet.cli.status_client import steer

    echo(steer(state, "return", number, why=why))


@click.command("shut-out", short_help="Shut a lost gateway out of the fleet.")
@click.argument("name")
@_WHY
@_STATE
def shut_out(name: str, why: str, state: Path | None) -> None:
    """The gateway NAME gets nothing more from the server. It comes back only by pairing anew."""
    from gateway.fleet.cli.status_client import ask_server

    ask_server(state, "shut-out", type(None), gateway=name, why=why)
    echo(f"{name} is shut out. Change the passwords that it knew.")


@click.command(short_help="Show who did what to the fleet.")
@JSON_OPTION
@_STATE
def audit(state: Path | None, *, as_json: bool) -> None:
    """Show what people did to the fleet and what its server decided, oldest first."""
    from gateway.fleet.cli.status_client import audit_lines

    write_out("\n".join(audit_lines(state, as_json=as_json)))


@click.command(short_help="Fetch the log of a gateway.")
@click.argument("name")
@_WAIT
@_STATE
def log(name: str, wait_s: float, state: Path | None) -> None:
    """Print the log of the gateway NAME. Its agent uploads it after its next report."""
    from gateway.fleet.cli.files_client import fetch_file

    write_out(fetch_file(state, name, "log", wait_s).decode(errors="replace").rstrip("\n"))


@click.command(short_help="Fetch the support file of a gateway.")
@click.argument("name")
@click.argument("file", type=click.Path(path_type=Path, dir_okay=False))
@_WAIT
@_STATE
def support(name: str, file: Path, wait_s: float, state: Path | None) -> None:
    """Write the support file of the gateway NAME to FILE (zip). It arrives after the next report."""
    from gateway.fleet.cli.files_client import save_support_file

    save_support_file(state, name, file, wait_s)
    echo(f"wrote {file}")


COMMANDS: Final[tuple[click.Command, ...]] = (status, stop, resume, send_back, shut_out, audit, log, support)
