"""`gateway cluster`: create or join a cluster, change its members, and use, back up and restore its store."""

from __future__ import annotations

from functools import partial
from pathlib import Path
from typing import BinaryIO, Final

import click

from gateway.cluster.cli import agreement, authority, chunks, conflicts, drain, move, sites
from gateway.terminal.control_options import state_option
from gateway.terminal.json_output import emit, json_option
from gateway.terminal.locate import machine_state_dir, state_dir_of
from gateway.terminal.text import echo, write_lines

_DIRECTORY: Final = click.argument("config", type=click.Path(path_type=Path, exists=True), metavar="DIR")
_STATE: Final = state_option()
_OWN_STATE: Final = state_option(default="as for `gateway run`; for /etc/edge-gateway, the service's")


@click.group(short_help="Manage a site's cluster and its shared store.")
def cluster() -> None:
    """Manage a site's cluster and its shared store.

    The cluster is configured in the `cluster` section.
    """


@cluster.command(short_help="Initialise a new cluster on this gateway.")
@_DIRECTORY
@_OWN_STATE
def init(config: Path, state: Path | None) -> None:
    """Initialise the cluster that is configured in DIR.

    Run this once on each of the initial gateways, before their first start.
    """
    from gateway.cluster.embedded.initialise import initialise_member

    echo(initialise_member(config, state or state_dir_of(config), is_joining=False))


@cluster.command(short_help="Add this gateway to a running cluster.")
@_DIRECTORY
@_OWN_STATE
def join(config: Path, state: Path | None) -> None:
    """Add this gateway to a running cluster.

    It must already be in `members` on the other gateways. It votes once it has caught up.
    """
    from gateway.cluster.embedded.initialise import initialise_member

    echo(initialise_member(config, state or state_dir_of(config), is_joining=True))


@cluster.command(short_help="Create a key for a pbft member or client.")
@click.argument("name")
@click.argument("file", type=click.Path(path_type=Path, dir_okay=False))
def key(name: str, file: Path) -> None:
    """Create a secret key in FILE and print its public line.

    NAME is member-NUMBER, or client-NAME for `gateway cluster ask`. The lines of all keys form the
    `public_file`, which is the same on each gateway. FILE must never leave the machine on which it was
    created.
    """
    from gateway.cluster.embedded.keys import make_key

    echo(make_key(name, file))


@cluster.command(short_help="Read or set a key, confirmed by several pbft members.")
@_DIRECTORY
@click.argument("secret", type=click.Path(path_type=Path, exists=True, dir_okay=False))
@click.argument("name")
@click.argument("value", required=False)
@json_option
def ask(config: Path, secret: Path, name: str, value: str | None) -> None:
    """Show the value of key NAME, or set it to VALUE first.

    Several members confirm the result, so faulty members cannot change it. DIR is a configuration with the
    cluster, and SECRET is the file that `gateway cluster key` created for a client.
    """
    from gateway.cluster.embedded.keys import request_verified

    text, members = request_verified(config, secret, name, value)
    record = {"key": name, "value": text, "confirmed_by": members}
    emit(record, text, f"confirmed by members {', '.join(map(str, members))}")


@cluster.command(short_help="Show the members and the leader.")
@_STATE
@json_option
def status(state: Path | None) -> None:
    """Show the members and the leader.

    Also shows how many more members may fail.
    """
    from gateway.cluster.cli.store import show_status

    show_status(state)


@cluster.command(short_help="Show the value of a key.")
@click.argument("key")
@click.option("--json", "as_json", is_flag=True, help="Print one JSON object per key.")
@click.option(
    "--output",
    type=click.Path(path_type=Path, dir_okay=False),
    help="Write the value, file or object to this file.",
)
@_STATE
def get(key: str, as_json: bool, output: Path | None, state: Path | None) -> None:  # noqa: FBT001 - by click
    """Show the current value of KEY.

    `PREFIX*` shows a line for each key that begins with PREFIX, with the revision of its last change.
    """
    from gateway.cluster.cli.files import get_file, show_value
    from gateway.cluster.cli.store import get_json, get_keys

    if output is not None:
        echo(get_file(key, output, state))
    elif as_json:
        write_lines(get_json(key, state))
    elif key.endswith("*"):
        write_lines(get_keys(key[:-1], state))
    else:
        show_value(key, state)


@cluster.command(short_help="List the objects that programs have stored.")
@click.argument("keys", metavar="[KEY]", default="*")
@_STATE
@json_option
def objects(keys: str, state: Path | None) -> None:
    """List the objects that programs have stored, also in etcd, NATS or S3.

    KEY is one key, or `PREFIX*` for all keys that begin with PREFIX. Default: all objects.
    `gateway cluster get KEY --output FILE` saves one.
    """
    from gateway.cluster.cli.objects import show_objects

    show_objects(keys, state)


@cluster.command(short_help="Set a key.")
@click.argument("key")
@click.argument("value", required=False)
@click.option(
    "--file",
    type=click.File("rb"),
    help="Read the value from this file, or from standard input with -. Any content up to 100 MB.",
)
@click.option(
    "--type", "content_type", metavar="TYPE", help="Content type of the file. Default: derived from its name."
)
@_STATE
def put(
    key: str, value: str | None, file: BinaryIO | None, content_type: str | None, state: Path | None
) -> None:
    """Set KEY to VALUE or to the content of a file.

    The command returns once a majority has the value on disk, or a cache has queued it.
    """
    from gateway.cluster.cli.files import put_file
    from gateway.cluster.cli.store import put_key

    if (value is None) == (file is None):
        raise click.UsageError(
            "Missing argument 'VALUE', or --file FILE."
            if value is None
            else "Specify either VALUE or --file, not both."
        )
    echo(put_file(key, file, content_type, state) if file is not None else put_key(key, value or "", state))


@cluster.command(short_help="Delete a key.")
@click.argument("key")
@_STATE
def delete(key: str, state: Path | None) -> None:
    """Delete KEY.

    The command returns once a majority has deleted it, or a cache has queued the deletion.
    """
    from gateway.cluster.cli.store import change

    echo(change("DELETE", f"/keys/{key}", state))


@cluster.command(short_help="Show changes to keys as they happen.")
@click.argument("keys", metavar="[KEY]", default="*")
@click.option(
    "--from",
    "from_revision",
    type=click.IntRange(min=1),
    metavar="REVISION",
    help="Start at this revision, if it is still available. Default: the next change.",
)
@click.option("--json", "as_json", is_flag=True, help="Print one JSON object per change.")
@_STATE
# Click passes flags as ordinary parameters.
def watch(keys: str, from_revision: int | None, as_json: bool, state: Path | None) -> None:  # noqa: FBT001
    """Show changes to keys as they happen.

    Prints the revision, key and value of each change until Ctrl-C. KEY is one key, or `PREFIX*` for all keys
    that begin with PREFIX. Default: all keys.
    """
    from gateway.cluster.cli.watch import watch as watch_keys

    raise SystemExit(watch_keys(keys, state, from_revision=from_revision, as_json=as_json))


@cluster.command(short_help="List, retry or discard a cache's rejected changes.")
@click.option("--retry", metavar="KEY", help="Queue the change to KEY again.")
@click.option("--discard", metavar="KEY", help="Permanently delete the change to KEY.")
@_STATE
@json_option
def rejected(retry: str | None, discard: str | None, state: Path | None) -> None:
    """List the queued changes that the store has rejected.

    A cache with `write: back` keeps them until they are retried or discarded. KEY is one key, or `PREFIX*`
    for all keys that begin with PREFIX. --json also shows the values.
    """
    from gateway.cluster.cli.rejected import discard_rejected, retry_rejected, show_rejected

    if retry is not None and discard is not None:
        raise click.UsageError("Specify either --retry or --discard, not both.")
    if retry is not None:
        retry_rejected(retry, state)
    elif discard is not None:
        discard_rejected(discard, state)
    else:
        show_rejected(state)


@cluster.command(short_help="Transfer leadership to another member.")
@click.argument("member", type=click.IntRange(min=1))
@_STATE
def transfer(member: int, state: Path | None) -> None:
    """Transfer leadership to MEMBER.

    Run this on the current leader.
    """
    from gateway.cluster.cli.store import change

    echo(change("PUT", "", state, do="transfer", member=str(member)))


@cluster.command(short_help="Remove a member.")
@click.argument("member", type=click.IntRange(min=1))
@_STATE
def remove(member: int, state: Path | None) -> None:
    """Remove MEMBER permanently.

    Its number can never be reused. Run this on the leader. With `algorithm: pbft`, run it on each gateway in
    turn until enough of them agree.

    If the member is running, the command first moves the objects and files that no other member has.
    """
    from gateway.cluster.cli.store import remove_member

    echo(remove_member(member, state))
    condition = "`gateway cluster status` on another member shows it as outside"
    echo(f"Stop member {member} once {condition}, unless it is already down.", err=True)


@cluster.command(short_help="Save the store to a file.")
@click.argument("file", type=click.Path(path_type=Path, dir_okay=False))
@click.option("--from-disk", is_flag=True, help="Read the disk of a stopped gateway, if no majority is left.")
@_STATE
def snapshot(file: Path, state: Path | None, *, from_disk: bool) -> None:
    """Save the whole embedded store to FILE. It lacks what programs keep in etcd or NATS.

    If more members are lost than the cluster can tolerate, stop the remaining ones and save the store of each
    with --from-disk. `gateway cluster restore` starts a new cluster from the newest file.
    """
    if from_disk:
        from gateway.cluster.embedded.from_disk import save_from_disk

        echo(save_from_disk(file, state or machine_state_dir(), warn=partial(echo, err=True)))
        return
    from gateway.cluster.cli.store import save_snapshot

    echo(save_snapshot(file, state))


@cluster.command(short_help="Start a new cluster from a saved store.")
@click.argument("file", type=click.Path(path_type=Path, exists=True, dir_okay=False))
@_DIRECTORY
@_OWN_STATE
def restore(file: Path, config: Path, state: Path | None) -> None:
    """Start a new cluster from the snapshot in FILE.

    DIR is the configuration. Run this on each of the initial gateways.
    """
    from gateway.cluster.embedded.initialise import initialise_member
    from gateway.cluster.keyvalue.store import Store
    from gateway.cluster.restored_applications import applications_with_access, returning_warning
    from gateway.cluster.server.snapshots import decode_snapshot

    echo(initialise_member(config, state or state_dir_of(config), is_joining=False, snapshot=file))
    if names := applications_with_access(Store.decode(decode_snapshot(file.read_bytes())[1])):
        echo(f"warning: {returning_warning(names, 'the snapshot')}")


for command in (
    *sites.COMMANDS,
    *conflicts.COMMANDS,
    *agreement.COMMANDS,
    *drain.COMMANDS,
    *authority.COMMANDS,
    *chunks.COMMANDS,
    *move.COMMANDS,
):
    cluster.add_command(command)
