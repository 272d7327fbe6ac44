"""`gateway cluster adopt-chunks`: confirms that this store is the only owner of the object chunks."""

from __future__ import annotations

from pathlib import Path
from typing import Final

import click

from gateway.terminal.control_options import state_option
from gateway.terminal.text import echo

_STATE: Final = state_option()


@click.command("adopt-chunks", short_help="Confirm that no other store needs the chunks of objects.")
@_STATE
def adopt_chunks(state: Path | None) -> None:
    """Confirm that this store is the only owner of the object chunks on this gateway, or in its S3 bucket.

    Run this if health says that unused chunks are not deleted, as it does after a restore. Every chunk that
    this store does not refer to is then deleted, including those of another cluster with the same name and
    bucket. Without S3, repeat it on each gateway that shows the warning.
    """
    from gateway.cluster.cli.storage_requests import request_storage
    from gateway.cluster.storage.api.removal import ADOPT_PATH
    from gateway.terminal.access_audit import audited
    from gateway.terminal.http_client import default_state_dir

    with audited(state or default_state_dir(), "adopt-chunks", "storage"):
        missing = "this gateway's configuration has no `storage` section"
        request_storage("POST", ADOPT_PATH, state, missing=missing)
    echo("this store owns the chunks: those that it does not refer to will be deleted")


COMMANDS: Final = (adopt_chunks,)
