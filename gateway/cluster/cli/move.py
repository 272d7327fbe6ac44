"""`gateway cluster move`: copies the programs' data from the embedded store to etcd or NATS."""

from __future__ import annotations

from pathlib import Path
from typing import Final

import click

from gateway.config.plugins.installing import missing_library_message
from gateway.core.errors import GatewayError
from gateway.terminal.control_options import state_option

_STATE: Final = state_option()


@click.command(short_help="Move the programs' store to etcd or NATS.")
@click.argument("config", type=click.Path(path_type=Path, exists=True), metavar="[DIR]", required=False)
@click.option("--delete-old", is_flag=True, help="Delete the old copy after a move. This cannot be undone.")
@click.option(
    "--return", "is_return", is_flag=True, help="Return to the old copy, without the writes since the move."
)
@click.option("--yes", is_flag=True, help="Confirm a return, or the use of an earlier move after a return.")
@_STATE
def move(config: Path | None, state: Path | None, *, delete_old: bool, is_return: bool, yes: bool) -> None:
    """Copy keys, objects and applications to the empty etcd or NATS that is configured in DIR.

    Run this on one gateway. DIR is its configuration, or a copy of it, with the new `storage.engine`. From
    then on, only storage platforms with that engine serve programs. If the command is interrupted, repeat it.
    Repeat it also to undo --return.
    """
    if is_return and delete_old:
        raise click.UsageError("Specify either --delete-old or --return, not both.")
    if config is None and not is_return:
        raise click.UsageError("Missing argument 'DIR'.")
    if advice := missing_library_message("grpc"):
        raise GatewayError(advice)
    from gateway.cluster.cli.move_steps import delete_old_copy, move_store, return_store
    from gateway.cluster.storage.move.procedure import UnconfirmedError
    from gateway.terminal.access_audit import audited
    from gateway.terminal.http_client import default_state_dir

    state = state or default_state_dir()

    def run(*, is_confirmed: bool) -> None:
        if is_return or config is None:
            return_store(config, state, is_confirmed=is_confirmed)
        elif delete_old:
            delete_old_copy(config, state)
        else:
            move_store(config, state, is_confirmed=is_confirmed)

    with audited(state, "move-store", "return" if is_return else "delete-old" if delete_old else "copy"):
        try:
            run(is_confirmed=yes)
        except UnconfirmedError as warning:
            if not click.confirm(f"{warning}\nContinue?", err=True):
                raise GatewayError("nothing was changed") from None
            run(is_confirmed=True)


COMMANDS: Final = (move,)
