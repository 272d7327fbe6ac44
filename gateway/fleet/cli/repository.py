"""Commands that create and sign a repository."""

from __future__ import annotations

import itertools
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import click

from gateway.core.formatting import size
from gateway.fleet.cli.repository_add import add, members
from gateway.fleet.cli.repository_deploy import copy, deploy, extend
from gateway.fleet.cli.repository_keys import ALGORITHM, group, key, move, renew
from gateway.fleet.cli.repository_options import (
    FOLDER,
    KIND,
    MONTHS,
    REPOSITORY,
    default_keys_folder,
    key_options,
    key_ring,
    new_passphrase,
    now_ms,
    open_editor,
    print_outcome,
    split_names,
)
from gateway.fleet.cli.repository_policy import policy_options, pop_policy, roll_out
from gateway.fleet.errors import FleetError
from gateway.fleet.manifest import Kind
from gateway.terminal.json_output import emit, json_option
from gateway.terminal.options import FILE
from gateway.terminal.text import echo

if TYPE_CHECKING:
    from gateway.fleet.repository.editor import Change
    from gateway.fleet.repository.keys import Algorithm, KeyRing
    from gateway.fleet.repository.state import RepositoryState


@click.command(short_help="Create a repository and its keys.")
@REPOSITORY
@click.option(
    "--keys",
    type=FOLDER,
    metavar="DIR",
    help="Directory for the private keys. Default: under ~/.config/edge-gateway.",
)
@ALGORITHM
@click.option(
    "--months", type=MONTHS, default=6, show_default=True, help="How long each publication is valid."
)
@click.option(
    "--passphrase-file", type=FILE, help="Read the keys' passphrase from this file instead of prompting."
)
def init(
    *, repository: Path, keys: Path | None, algorithm: Algorithm, months: int, passphrase_file: Path | None
) -> None:
    """Create the repository directory REPO and its keys.

    The directory can be served by any web server or copied to a USB stick. The private keys are kept outside
    it.
    """
    from gateway.fleet.trust.verify import require_tuf

    require_tuf()
    from gateway.fleet.repository.roles import check_new_folder, create_repository

    if keys is None:
        name = repository.resolve().name
        numbered = (default_keys_folder() / f"{name}-{number}" for number in itertools.count(2))
        keys = next(
            folder
            for folder in itertools.chain([default_keys_folder() / name], numbered)
            if not folder.exists()
        )
    check_new_folder(repository, keys)
    passphrase = new_passphrase(passphrase_file)
    state = create_repository(
        repository, keys, now_ms=now_ms(), months=months, algorithm=algorithm, passphrase=passphrase
    )
    echo(f"Created the repository {repository}. Its root has the fingerprint {state.first_root}.")
    echo(f"The private keys are in {keys}{'' if passphrase else ', without a passphrase'}. Keep a copy.")
    echo(
        "Move root-1.*, root-2.* and root-3.* to three separate safe places: any two of them can replace "
        "every other key."
    )
    echo(f"Next: gateway fleet add {repository} maps DIR --version 1.0")


@click.command(short_help="Roll a version out to groups of gateways.")
@REPOSITORY
@click.argument("kind", type=KIND, required=False, metavar="[KIND")
@click.argument("name", required=False, metavar="NAME")
@click.argument("version", required=False, metavar="VERSION]")
@click.option("--to", "groups", multiple=True, metavar="GROUP", help="One or more groups, comma-separated.")
@policy_options
@key_options
def publish(
    *,
    repository: Path,
    kind: Kind | None,
    name: str | None,
    version: str | None,
    groups: Sequence[str],
    number: int | None,
    by: str | None,
    keys: Sequence[Path],
    passphrase_file: Path | None,
    **rules: Any,
) -> None:
    """Roll a version out to groups of gateways.

    To roll back, publish the old version again. With only REPO, publish the pending changes that others have
    signed in the meantime.
    """
    policy_fields = [
        field for field, value in rules.items() if field != "no_return" and value not in {None, ()}
    ]
    if kind is None and not groups and not policy_fields:
        _publish_pending(repository, keys, passphrase_file)
        return
    if kind is None or name is None or version is None or not split_names(groups):
        raise click.UsageError(
            f"specify a version and a group: gateway fleet publish {repository} maps meters 1.4 --to GROUP"
        )
    policy = pop_policy(rules)
    with open_editor(repository, keys, passphrase_file) as editor:
        roll_out(editor, kind, name, version, split_names(groups), policy, by=by, number=number)


def _publish_pending(repository: Path, keys: Sequence[Path], passphrase_file: Path | None) -> None:
    with open_editor(repository, keys, passphrase_file) as editor:
        if not editor.waiting:
            raise FleetError(
                f"no pending changes in {repository}. Specify a version: KIND NAME VERSION --to GROUP"
            )
        outcome = editor.publish_or_store(*editor.waiting)
        if outcome.publication is None:
            editor.require_keys("snapshot", "timestamp")
        print_outcome(editor, outcome)


@click.command(short_help="Review and sign pending changes.")
@REPOSITORY
@click.option("--code", help="Sign the change with this code without prompting.")
@click.option("--reject", is_flag=True, help="Discard the change instead of signing it.")
@click.option(
    "--unpack",
    type=FOLDER,
    metavar="DIR",
    help="Do not sign; unpack the files that would be installed into DIR.",
)
@key_options
def approve(
    *,
    repository: Path,
    code: str | None,
    reject: bool,
    unpack: Path | None,
    keys: Sequence[Path],
    passphrase_file: Path | None,
) -> None:
    """Review and sign the changes that need your key."""
    ring = key_ring(keys, passphrase_file)
    from gateway.fleet.repository.editor import editing
    from gateway.fleet.repository.review import describe_change, unpack_change
    from gateway.fleet.repository.state import RepositoryState

    state = RepositoryState.load(repository)
    for change in _changes_to_review(state, ring, code, needs_key=not reject and unpack is None):
        echo(f"Change {change.code}")
        for line in [f"Roles: {', '.join(change.roles)}"] if reject else describe_change(state, change):
            echo(line)
        if unpack is not None:
            for folder in unpack_change(state, change, unpack):
                echo(f"Unpacked: {folder}")
        elif code is not None or _confirm("Discard it?" if reject else "Sign it?"):
            # locked only after the user has read the change
            with editing(repository, ring, now_ms()) as editor:
                if reject:
                    editor.reject(change.code)
                    echo("Dropped.")
                else:
                    outcome = editor.approve(change.code)
                    echo("Signed.")
                    print_outcome(editor, outcome)


def _changes_to_review(
    state: RepositoryState, ring: KeyRing, code: str | None, *, needs_key: bool
) -> list[Change]:
    from gateway.fleet.repository.editor import missing_signatures, read_pending
    from gateway.fleet.repository.review import describe_pending

    waiting = [
        change for change in read_pending(state) if code is None or change.code == code.strip().lower()
    ]
    if not waiting:
        raise FleetError(f"no pending change{f' with the code {code}' if code else ''} in {state.folder}")
    signable = [
        change
        for change in waiting
        if not needs_key
        or any(ring.available(keyids) for _, keyids in missing_signatures(state, change).values())
    ]
    if not signable:
        waits = ". ".join(describe_pending(state, change) for change in waiting)
        raise FleetError(
            f"no pending change needs any of your keys: {waits}. Use --keys to add a directory with more keys"
        )
    return signable


def _confirm(prompt: str) -> bool:
    if not sys.stdin.isatty():
        raise FleetError(
            "nothing was changed: no terminal for the confirmation prompt. Confirm with --code and the code "
            "of the change"
        )
    return click.confirm(prompt)


@click.command("list", short_help="Show versions, groups, keys and expiry dates.")
@REPOSITORY
@click.option(
    "--keys", type=FOLDER, multiple=True, metavar="DIR", help="An additional directory with private keys."
)
@json_option
def list_(*, repository: Path, keys: Sequence[Path]) -> None:
    """Verify the signatures of REPO and list its contents.

    Shows its versions, groups, keys, pending changes and expiry dates.
    """
    ring = key_ring(keys, None)
    from gateway.fleet.repository.overview import describe_repository, repository_record
    from gateway.fleet.repository.state import RepositoryState

    state = RepositoryState.load(repository)
    emit(repository_record(state, ring, now_ms()), *describe_repository(state, ring, now_ms()))


@click.command(short_help="Withdraw a roll-out from groups.")
@REPOSITORY
@click.argument("kind", type=KIND, metavar="KIND")
@click.argument("name")
@click.option(
    "--from",
    "groups",
    multiple=True,
    required=True,
    metavar="GROUP",
    help="One or more groups, comma-separated.",
)
@key_options
def withdraw(
    *,
    repository: Path,
    kind: Kind,
    name: str,
    groups: Sequence[str],
    keys: Sequence[Path],
    passphrase_file: Path | None,
) -> None:
    """Remove a roll-out from the plans of groups.

    Gateways keep what they have already installed.
    """
    with open_editor(repository, keys, passphrase_file) as editor:
        from gateway.fleet.repository import plans

        print_outcome(editor, plans.withdraw(editor, kind, name, groups=split_names(groups)))


@click.command(short_help="Remove old versions from a repository.")
@REPOSITORY
@click.argument("kind", type=KIND, required=False, metavar="[KIND")
@click.argument("name", required=False, metavar="NAME")
@click.argument("versions", nargs=-1, metavar="VERSION...]")
@key_options
def remove(
    *,
    repository: Path,
    kind: Kind | None,
    name: str | None,
    versions: Sequence[str],
    keys: Sequence[Path],
    passphrase_file: Path | None,
) -> None:
    """Remove old versions from a repository.

    Only versions that are not published to any group can be removed. All unused files are deleted too.
    """
    if kind is not None and not versions:
        raise click.UsageError(f"specify the versions: gateway fleet remove {repository} maps meters 1.2 1.3")
    with open_editor(repository, keys, passphrase_file) as editor:
        from gateway.fleet.repository.versions import remove_unused, remove_versions

        if kind is not None and name is not None:
            print_outcome(editor, remove_versions(editor, kind, name, versions))
        echo(f"Deleted {size(remove_unused(editor))} of unused files.")


COMMANDS: Final[tuple[click.Command, ...]] = (
    init,
    deploy,
    extend,
    add,
    publish,
    copy,
    approve,
    list_,
    withdraw,
    remove,
    renew,
    group,
    move,
    key,
    members,
)
