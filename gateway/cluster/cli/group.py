"""`gateway cluster`: start or join a cluster, change its members, use, save and restore its store."""

from __future__ import annotations

from pathlib import Path
from typing import BinaryIO, Final

import click

from gateway.cluster.cli import agreement, conflicts, drain, sites
from gateway.terminal.control_options import state_option
from gateway.terminal.text import echo, write_out

_DIRECTORY: Final = click.argument("config", type=click.Path(path_type=Path, exists=True), metavar="DIR")
_STATE: Final = state_option()


@click.group(short_help="Manage and use the store that the gateways of a site share.")
def cluster() -> None:
    """Manage and use the store that the gateways of a site share (section `cluster` of the configuration)."""


@cluster.command(short_help="Start a new cluster: once, on each of its first gateways.")
@_DIRECTORY
@_STATE
def init(config: Path, state: Path | None) -> None:
    """Start the cluster of the configuration in DIR: once, on each of its first gateways, before they run."""
    from gateway.cluster.embedded.begin import begin

    echo(begin(config, state, is_joining=False))


@cluster.command(short_help="Add this gateway to a running cluster.")
@_DIRECTORY
@_STATE
def join(config: Path, state: Path | None) -> None:
    """Add this gateway to a running cluster. The `members` of the others must contain it already.

    It votes once it has caught up.
    """
    from gateway.cluster.embedded.begin import begin

    echo(begin(config, state, is_joining=True))


@cluster.command(short_help="Make a key for a member or a client of a pbft cluster.")
@click.argument("name")
@click.argument("file", type=click.Path(path_type=Path, dir_okay=False))
def key(name: str, file: Path) -> None:
    """Write a new secret key to FILE, and print its line for `public_file`.

    NAME is member-NUMBER, or client-NAME for `gateway cluster ask`. All lines together are the `public_file`,
    which is the same on each gateway. FILE never leaves the machine on which it was made.
    """
    from gateway.cluster.embedded.keys import make_key

    echo(make_key(name, file))


@cluster.command(short_help="Read or set a key, confirmed by several pbft members.")
@_DIRECTORY
@click.argument("secret", type=click.Path(path_type=Path, exists=True, dir_okay=False))
@click.argument("name")
@click.argument("value", required=False)
def ask(config: Path, secret: Path, name: str, value: str | None) -> None:
    """Show the value of the key NAME, or set it to VALUE first. Members that lie cannot change the answer.

    DIR is a configuration with the cluster, SECRET the file that `gateway cluster key` made for a client.
    """
    from gateway.cluster.embedded.keys import ask_all

    echo(ask_all(config, secret, name, value))


@cluster.command(short_help="Show which members take part, and who leads.")
@_STATE
def status(state: Path | None) -> None:
    """Show which members take part, who leads, and how many more may fail."""
    from gateway.cluster.cli.store import show

    for line in show(state):
        echo(line)


@cluster.command(short_help="Show the value of a key.")
@click.argument("key")
@click.option("--json", "as_json", is_flag=True, help="For programs: a line with an object for each key.")
@click.option("--output", type=click.Path(path_type=Path, dir_okay=False), help="Write it to this file.")
@_STATE
def get(key: str, as_json: bool, output: Path | None, state: Path | None) -> None:  # noqa: FBT001 - as click hands it over
    """Show the current value of KEY.

    `PREFIX*` shows a line for each key that begins with PREFIX, with the revision of its last change.
    """
    from gateway.cluster.cli.files import get_file, is_file, show_file
    from gateway.cluster.cli.store import get_json, get_key, get_keys

    if output is not None:
        echo(get_file(key, output, state))
    elif not as_json and not key.endswith("*") and is_file(found := get_key(key, state)):
        show_file(key, found, state)
    elif as_json:
        write_out("\n".join(get_json(key, state)))
    else:
        write_out("\n".join(get_keys(key[:-1], state)) if key.endswith("*") else get_key(key, state))


@cluster.command(short_help="Set a key.")
@click.argument("key")
@click.argument("value", required=False)
@click.option(
    "--file",
    type=click.File("rb"),
    help="Take the value from this file, or with - from standard input: anything of up to 100 MB.",
)
@click.option("--type", "content_type", metavar="TYPE", help="Of the file. Default: as its name says.")
@_STATE
def put(
    key: str, value: str | None, file: BinaryIO | None, content_type: str | None, state: Path | None
) -> None:
    """Set KEY to VALUE, or to what is in a file. When the command ends, a majority has it on disk."""
    from gateway.cluster.cli.files import put_file
    from gateway.cluster.cli.store import put_key

    if (value is None) == (file is None):
        raise click.UsageError(
            "Missing argument 'VALUE', or --file FILE." if value is None else "VALUE or --file."
        )
    echo(put_file(key, file, content_type, state) if file is not None else put_key(key, value or "", state))


@cluster.command(short_help="Remove a key.")
@click.argument("key")
@_STATE
def delete(key: str, state: Path | None) -> None:
    """Remove KEY. When the command ends, a majority has removed it."""
    from gateway.cluster.cli.store import change

    echo(change("DELETE", f"/keys/{key}", state))


@cluster.command(short_help="Show changes of keys as they happen.")
@click.argument("keys", metavar="[KEY]", default="*")
@click.option(
    "--from",
    "from_revision",
    type=click.IntRange(min=1),
    metavar="REVISION",
    help="Start with this revision, if it is still available. Default: with the next change.",
)
@click.option("--json", "as_json", is_flag=True, help="For programs: a line with an object for each change.")
@_STATE
def watch(keys: str, from_revision: int | None, as_json: bool, state: Path | None) -> None:  # noqa: FBT001 - as click hands it over
    """Show a line for each change as it happens: revision, key and value. Ends with Ctrl-C.

    KEY is one key, or `PREFIX*` for all keys that begin with PREFIX. Default: all keys.
    """
    from gateway.cluster.cli.watch import watch as watch_keys

    raise SystemExit(watch_keys(keys, state, from_revision=from_revision, as_json=as_json))


@cluster.command(short_help="Make another member lead.")
@click.argument("member", type=click.IntRange(min=1))
@_STATE
def transfer(member: int, state: Path | None) -> None:
    """Make MEMBER lead. Run this on the current leader."""
    from gateway.cluster.cli.store import change

    echo(change("PUT", "", state, do="transfer", member=str(member)))


@cluster.command(short_help="Remove a member.")
@click.argument("member", type=click.IntRange(min=1))
@_STATE
def remove(member: int, state: Path | None) -> None:
    """Remove MEMBER for good: its number is never used again. Run this on the leader.

    With `algorithm: pbft`, run it on one gateway after the other until enough of them agree.
    """
    from gateway.cluster.cli.store import change

    echo(change("PUT", "", state, do="remove", member=str(member)))


@cluster.command(short_help="Save the store to a file.")
@click.argument("file", type=click.Path(path_type=Path, dir_okay=False))
@click.option("--from-disk", is_flag=True, help="Read the disk of a stopped gateway, if no majority is left.")
@_STATE
def snapshot(file: Path, state: Path | None, *, from_disk: bool) -> None:
    """Save the whole store to FILE.

    If more members are lost than the cluster can survive, stop the remaining ones and save the store of each
    with --from-disk. `gateway cluster restore` starts a new cluster with the newest file.
    """
    if from_disk:
        from gateway.cluster.embedded.from_disk import save_from_disk
        from gateway.terminal.http_client import usual_state

        echo(save_from_disk(file, state or usual_state()))
        return
    from gateway.cluster.cli.store import save_snapshot

    echo(save_snapshot(file, state))


@cluster.command(short_help="Start a new cluster with a saved store.")
@click.argument("file", type=click.Path(path_type=Path, exists=True, dir_okay=False))
@_DIRECTORY
@_STATE
def restore(file: Path, config: Path, state: Path | None) -> None:
    """Start the cluster of the configuration in DIR with the store in FILE: on each of its first gateways."""
    from gateway.cluster.embedded.begin import begin

    echo(begin(config, state, is_joining=False, snapshot=file))


for command in (*sites.COMMANDS, *conflicts.COMMANDS, *agreement.COMMANDS, *drain.COMMANDS):
    cluster.add_command(command)
