"""`gateway app add|list|change|rotate|revoke|remove`: programs that use the site's store."""

from __future__ import annotations

from pathlib import Path
from typing import Any, Final

import click

from gateway.terminal.control_options import state_option
from gateway.terminal.text import echo, write_out

_STATE: Final = state_option()
_NAME: Final = click.argument("name")
_MAY: Final = (
    "What it may do: verbs (read, write, read-tags, command) and a pattern. Can be given several times."
)


def _limits(command: Any) -> Any:
    """Options that `add` and `change` share. `any` takes a limit away."""
    options = (
        click.option(
            "--until", metavar="TIME", help="No longer than this, such as 2027-03-31; `any` for good."
        ),
        click.option("--storage", metavar="SIZE", help="In values and objects that it wrote, such as 20GB."),
        click.option("--keys", metavar="NUMBER", help="That it wrote."),
        click.option("--calls", metavar="NUMBER", help="Each second, at each gateway."),
        click.option("--rate", metavar="SIZE", help="Each second, at each gateway, such as 10MB."),
    )
    for option in reversed(options):
        command = option(command)
    return command


@click.group(short_help="Let programs use the site's store, with rights of their own.")
def app() -> None:
    """Applications: programs that use the site's store, objects, tags and commands (section `storage`).

    Each has a secret and rights of its own. Changes hold at once, at all gateways of the cluster.
    """


@app.command(short_help="Add an application, and print its secret.")
@_NAME
@click.option("--may", multiple=True, required=True, metavar='"VERBS PATTERN"', help=_MAY)
@_limits
@_STATE
def add(name: str, may: tuple[str, ...], state: Path | None, **limits: str | None) -> None:
    """Add the application NAME, and print the id and the secret with which it gets in. They are shown once.

    gateway app add mes --may "read,write recipes/*" --may "command press/sp"
    """
    from gateway.cluster.cli.app_client import add as ask

    for line in ask(name, may, limits, state):
        echo(line)


@app.command("list", short_help="List applications.")
@click.option("--json", "as_json", is_flag=True, help="For programs: a line with an object for each.")
@_STATE
def list_applications(state: Path | None, *, as_json: bool) -> None:
    """List all applications: what they may do, use, and until when."""
    from gateway.cluster.cli.app_client import listed

    write_out("\n".join(listed(state, as_json=as_json)))


@app.command(short_help="Change rights and limits.")
@_NAME
@click.option("--may", multiple=True, metavar='"VERBS PATTERN"', help=f"{_MAY} These replace all it had.")
@_limits
@_STATE
def change(name: str, may: tuple[str, ...], state: Path | None, **limits: str | None) -> None:
    """Change what NAME may do, and how much. What is not named stays."""
    from gateway.cluster.cli.app_client import change as ask

    echo(ask(name, may, limits, state))


@app.command(short_help="Make a new secret.")
@_NAME
@click.option(
    "--keep-old",
    default="24h",
    show_default=True,
    metavar="DURATION",
    help="How long the old one holds too; 0s: it ends at once, and its tokens with it.",
)
@_STATE
def rotate(name: str, keep_old: str, state: Path | None) -> None:
    """Make a new secret for NAME, and print it once. An application that was revoked gets in again."""
    from gateway.cluster.cli.app_client import rotate as ask

    for line in ask(name, keep_old, state):
        echo(line)


@app.command(short_help="Let an application in no more.")
@_NAME
@_STATE
def revoke(name: str, state: Path | None) -> None:
    """End secrets and tokens of NAME at all gateways, and its streams. `rotate` lets it in again."""
    from gateway.cluster.cli.app_client import revoke as ask

    echo(ask(name, state))


@app.command(short_help="Remove an application.")
@_NAME
@_STATE
def remove(name: str, state: Path | None) -> None:
    """Remove NAME. What it has written stays."""
    from gateway.cluster.cli.app_client import remove as ask

    echo(ask(name, state))
