"""Commands that manage a repository's keys and groups and renew its signatures."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Final

import click

from gateway.fleet.cli.repository_options import (
    FOLDER,
    MONTHS,
    REPOSITORY,
    default_keys_folder,
    key_options,
    new_passphrase,
    open_editor,
    print_outcome,
    split_names,
)
from gateway.terminal.options import FILE
from gateway.terminal.text import echo

if TYPE_CHECKING:
    from gateway.fleet.repository.keys import Algorithm

ALGORITHM: Final = click.option(
    "--algorithm",
    type=click.Choice(["ed25519", "ecdsa"], case_sensitive=False),
    default="ed25519",
    show_default=True,
    help="Signature algorithm; ecdsa uses P-256.",
)


@click.group(short_help="Create, change and revoke repository keys.")
def key() -> None:
    """Create, change and revoke repository signing keys."""


@key.command("new", short_help="Create a key, or register a hardware key.")
@click.argument("name")
@click.option(
    "--keys",
    type=FOLDER,
    metavar="DIR",
    help="Directory for the key. Default: ~/.config/edge-gateway/fleet-keys.",
)
@ALGORITHM
@click.option(
    "--pkcs11", metavar="URI", help="Use this key on a hardware token: pkcs11:token=…;object=…?module-path=…"
)
@click.option("--passphrase-file", type=FILE, help="Read the passphrase from this file instead of prompting.")
def new_key(
    *, name: str, keys: Path | None, algorithm: Algorithm, pkcs11: str | None, passphrase_file: Path | None
) -> None:
    """Create the key NAME on this machine.

    Give NAME.pub to the person who maintains the repository.
    """
    from gateway.fleet.trust.verify import require_tuf

    require_tuf()
    from gateway.fleet.repository.keys import key_fingerprint, make_key, read_public, register_hardware_key

    folder = keys or default_keys_folder()
    if pkcs11 is not None:
        public = register_hardware_key(folder, name, pkcs11.strip())
    else:
        public = make_key(folder, name, algorithm=algorithm, passphrase=new_passphrase(passphrase_file))
    echo(f"The public key is {public} ({key_fingerprint(read_public(public).key)}).")


@key.command("change", short_help="Add and revoke keys of a role.")
@REPOSITORY
@click.argument("role")
@click.option("--add", type=FILE, multiple=True, metavar="NAME.pub", help="A public key to add to the role.")
@click.option("--revoke", multiple=True, metavar="NAME", help="A key to revoke.")
@click.option("--threshold", type=click.IntRange(1, 100), help="Number of the role's keys that must sign.")
@key_options
def change_key(
    *,
    repository: Path,
    role: str,
    add: Sequence[Path],
    revoke: Sequence[str],
    threshold: int | None,
    keys: Sequence[Path],
    passphrase_file: Path | None,
) -> None:
    """Add and revoke keys of ROLE.

    ROLE is root, targets, snapshot, timestamp, publisher, or a kind such as maps. Separate several roles with
    commas. If a key that must sign the change is on another machine, the change stays pending until `gateway
    fleet approve` is run.
    """
    if not add and not revoke and threshold is None:
        raise click.UsageError("specify a change: --add, --revoke or --threshold")
    with open_editor(repository, keys, passphrase_file) as editor:
        from gateway.fleet.repository.keys import read_public
        from gateway.fleet.repository.roles import change_keys

        added = [read_public(path) for path in add]
        print_outcome(
            editor,
            change_keys(
                editor,
                split_names([role.lower()]),
                add=added,
                revoke=split_names(revoke),
                threshold=threshold,
            ),
        )


@click.command(short_help="Create a group, or set its approvers.")
@REPOSITORY
@click.argument("name")
@click.option(
    "--approver",
    type=FILE,
    multiple=True,
    metavar="NAME.pub",
    help="An approver's public key. Repeat to list all approvers.",
)
@click.option("--no-approver", is_flag=True, help="Stop requiring approval for this group's roll-outs.")
@key_options
def group(
    *,
    repository: Path,
    name: str,
    approver: Sequence[Path],
    no_approver: bool,
    keys: Sequence[Path],
    passphrase_file: Path | None,
) -> None:
    """Create the group NAME, or change its approvers.

    If a group has approvers, two people must sign each roll-out.
    """
    if approver and no_approver:
        raise click.UsageError("found --approver and --no-approver, expected one of them")
    with open_editor(repository, keys, passphrase_file) as editor:
        from gateway.fleet.repository.keys import read_public
        from gateway.fleet.repository.roles import set_group

        approvers = [read_public(path) for path in approver] if approver or no_approver else None
        print_outcome(editor, set_group(editor, name, approvers))


@click.command(short_help="Move gateways to another group.")
@REPOSITORY
@click.argument("gateways", nargs=-1, required=True, metavar="GATEWAY...")
@click.option("--from", "source", required=True, metavar="GROUP", help="Their current group.")
@click.option("--to", "destination", required=True, metavar="GROUP", help="Their new group.")
@key_options
def move(
    *,
    repository: Path,
    gateways: Sequence[str],
    source: str,
    destination: str,
    keys: Sequence[Path],
    passphrase_file: Path | None,
) -> None:
    """Move gateways to another group.

    They then install the versions of that group.
    """
    with open_editor(repository, keys, passphrase_file) as editor:
        from gateway.fleet.repository import plans

        print_outcome(
            editor, plans.move(editor, split_names(gateways), source=source, destination=destination)
        )


@click.command(short_help="Renew signatures before they expire.")
@REPOSITORY
@click.argument("roles", nargs=-1, metavar="[ROLE]...")
@click.option(
    "--months",
    type=MONTHS,
    help="New validity period for signatures of ROLE or, without ROLE, for publications.",
)
@key_options
def renew(
    *,
    repository: Path,
    roles: Sequence[str],
    months: int | None,
    keys: Sequence[Path],
    passphrase_file: Path | None,
) -> None:
    """Create a new publication and re-sign each ROLE.

    Without ROLE, re-sign every role that would expire before the new publication. Nothing changes on the
    gateways. Run this once a month, for example from a timer.
    """
    with open_editor(repository, keys, passphrase_file) as editor:
        from gateway.fleet.repository.roles import renew as renew_roles

        print_outcome(editor, renew_roles(editor, roles, months=months))
