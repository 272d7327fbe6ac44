"""`gateway shadow`: what is wanted of devices, what they show, and what people do where it differs."""

from __future__ import annotations

from pathlib import Path
from typing import Final

import click

from gateway.terminal.control_options import JSON_OPTION, state_option
from gateway.terminal.text import echo, tell_done, write_out

CONFIGURATION: Final = "configuration"
_STATE: Final = state_option("directory")


@click.group(invoke_without_command=True, short_help="Show what is wanted of devices; confirm old values.")
@click.option("--delta", "only_differing", is_flag=True, help="Only tags that do not show what is wanted.")
@JSON_OPTION
@_STATE
@click.pass_context
def shadow(context: click.Context, only_differing: bool, as_json: bool, directory: Path | None) -> None:  # noqa: FBT001 - as click hands it over
    """Show the tags in `sync` of a running gateway: what is wanted, and what their devices show."""
    if context.invoked_subcommand is None:
        from gateway.features.shadows.cli_client import listed

        write_out("\n".join(listed(directory, as_json=as_json, only_differing=only_differing)))


@shadow.command(short_help="Write wanted values that were too old.")
@click.argument("names", metavar="DEVICE/TAG[=VALUE]...", nargs=-1, required=True)
@_STATE
@click.option(
    "--config",
    type=click.Path(path_type=Path),
    metavar="DIR",
    help="With `configuration`. Default: this directory if it has a gateway.yaml, else /etc/edge-gateway.",
)
@click.option(
    "--timeout",
    "timeout_s",
    type=click.IntRange(5, 3600),
    default=60,
    show_default=True,
    metavar="SECONDS",
    help="With `configuration`: roll back if something that worked before still fails after this time.",
)
@click.option("--keep-anyway", "anyway", is_flag=True, help="With `configuration`: keep it whatever fails.")
def confirm(
    names: tuple[str, ...], directory: Path | None, config: Path | None, *, timeout_s: int, anyway: bool
) -> None:
    """Write wanted values to their devices, however old they are. VALUE: which, where several are wanted.

    `recipes/steel=cloud` chooses a version of a document that two sides have changed.

    `configuration` instead of a tag: apply the files that the other side wants. The gateway keeps them,
    or rolls back if it works worse with them. It restarts if `journal`, `http` or `cluster` change.
    """
    if CONFIGURATION in names:
        from gateway.features.shadows.cli_configuration import apply_configuration

        for line in apply_configuration(directory, config, timeout_s=timeout_s, anyway=anyway):
            echo(line)
        names = tuple(name for name in names if name != CONFIGURATION)
    if names:
        _ask("confirm", names, directory)


@shadow.command(short_help="Forget wanted values.")
@click.argument("names", metavar="DEVICE/TAG...", nargs=-1, required=True)
@_STATE
def discard(names: tuple[str, ...], directory: Path | None) -> None:
    """Forget what is wanted of tags. Nothing is written."""
    _ask("discard", names, directory)


def _ask(action: str, names: tuple[str, ...], directory: Path | None) -> None:
    from gateway.features.shadows.cli_client import ask

    tell_done(*ask(action, names, directory))
