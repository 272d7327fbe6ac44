"""Commands for the keys of a repository, its groups, and renewal."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Final

import click

from gateway.fleet.cli.repository_options import (
    FOLDER,
    MONTHS,
    REPOSITORY,
    key_options,
    listed,
    new_passphrase,
    opened,
    print_outcome,
    usual_keys,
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
    help="ecdsa is P-256.",
)


@click.group(short_help="Make, change and revoke keys of a repository.")
def key() -> None:
    """Make, change and revoke the keys that sign a repository."""


@key.command("new", short_help="Make a key, or register one in hardware.")
@click.argument("name")
@click.option(
    "--keys", type=FOLDER, metavar="DIR", help="Where it goes. Default: ~/.config/edge-gateway/fleet-keys."
)
@ALGORITHM
@click.option(
    "--pkcs11", metavar="URI", help="Use this key of a token: pkcs11:token=…;object=…?module-path=…"
)
@click.option("--passphrase-file", type=FILE, help="Read its passphrase from this file, and do not ask.")
def new_key(
    *, name: str, keys: Path | None, algorithm: Algorithm, pkcs11: str | None, passphrase_file: Path | None
) -> None:
    """Make the key NAME on this machine. Hand NAME.pub to whoever changes the repository."""
    from gateway.fleet.trust.verify import require_tuf

    require_tuf()
    from gateway.fleet.repository.keys import key_fingerprint, make_key, read_public, register_hardware_key

    folder = keys or usual_keys()
    if pkcs11 is not None:
        public = register_hardware_key(folder, name, pkcs11.strip())
    else:
        public = make_key(folder, name, algorithm=algorithm, passphrase=new_passphrase(passphrase_file))
    echo(f"The public key is {public} ({key_fingerprint(read_public(public).key)}).")


@key.command("change", short_help="Add and revoke keys of a role.")
@REPOSITORY
@click.argument("role")
@click.option("--add", type=FILE, multiple=True, metavar="NAME.pub", help="A key that may sign from now on.")
@click.option("--revoke", multiple=True, metavar="NAME", help="A key that may sign no longer.")
@click.option("--threshold", type=click.IntRange(1, 100), help="How many of its keys must sign.")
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
    """Add and revoke keys of ROLE: root, targets, snapshot, timestamp, publisher, or a kind such as maps.

    Commas name several roles. Where a key that must sign the change is on another machine, the change waits
    for `gateway fleet approve`.
    """
    if not add and not revoke and threshold is None:
        raise click.UsageError("say what changes: --add, --revoke or --threshold")
    with opened(repository, keys, passphrase_file) as editor:
        from gateway.fleet.repository.keys import read_public
        from gateway.fleet.repository.roles import change_keys

        added = [read_public(path) for path in add]
        print_outcome(
            editor,
            change_keys(
                editor, listed([role.lower()]), add=added, revoke=listed(revoke), threshold=threshold
            ),
        )


@click.command(short_help="Make a group, or say who approves for it.")
@REPOSITORY
@click.argument("name")
@click.option(
    "--approver", type=FILE, multiple=True, metavar="NAME.pub", help="A key that may approve. Name all."
)
@click.option("--no-approver", is_flag=True, help="What is published needs no approval any more.")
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
    """Make the group NAME, or change its approvers. With an approver, two persons sign each roll-out."""
    if approver and no_approver:
        raise click.UsageError("found --approver and --no-approver, expected one of them")
    with opened(repository, keys, passphrase_file) as editor:
        from gateway.fleet.repository.keys import read_public
        from gateway.fleet.repository.roles import set_group

        approvers = [read_public(path) for path in approver] if approver or no_approver else None
        print_outcome(editor, set_group(editor, name, approvers))


@click.command(short_help="Move gateways to another group.")
@REPOSITORY
@click.argument("gateways", nargs=-1, required=True, metavar="GATEWAY...")
@click.option("--from", "source", required=True, metavar="GROUP", help="Where they are now.")
@click.option("--to", "destination", required=True, metavar="GROUP", help="Where they belong from now on.")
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
    """Move gateways to another group, whose versions they then install."""
    with opened(repository, keys, passphrase_file) as editor:
        from gateway.fleet.repository import plans

        print_outcome(editor, plans.move(editor, listed(gateways), source=source, destination=destination))


@click.command(short_help="Renew signatures before they expire.")
@REPOSITORY
@click.argument("roles", nargs=-1, metavar="[ROLE]...")
@click.option(
    "--months", type=MONTHS, help="How long signatures of ROLE last from now on; without one, publications."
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
    """Make a new publication, and sign each ROLE anew; without one, all that would expire before it.

    Nothing changes on gateways. Run it once a month, for example from a timer.
    """
    with opened(repository, keys, passphrase_file) as editor:
        from gateway.fleet.repository.roles import renew as renew_roles

        print_outcome(editor, renew_roles(editor, roles, months=months))
