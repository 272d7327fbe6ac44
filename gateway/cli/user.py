"""`gateway user add|password|role|allow|forbid|…`: who may log in to the console and to servers."""

from __future__ import annotations

from contextlib import AbstractContextManager
from pathlib import Path
from typing import TYPE_CHECKING, Final

import click

from gateway.core.errors import GatewayError
from gateway.terminal.control_options import state_option
from gateway.terminal.password import ask_password
from gateway.terminal.text import echo

if TYPE_CHECKING:
    from gateway.api.users.store import Role, UserStore


_ROLES: Final = click.Choice(["viewer", "operator", "engineer", "administrator"])
_RIGHTS: Final = click.Choice(["documents"])  # the only one so far
_STATE: Final = state_option()


@click.group()
def user() -> None:
    """Users of the console and of servers, with roles.

    Passwords, certificates and roles. Changes hold at once.
    """


@user.command(short_help="Add a user.")
@click.argument("name")
@click.option("--role", type=_ROLES, default="viewer", show_default=True, help="What the user may do.")
@click.option("--without-password", "is_without", is_flag=True, help="For one who has a certificate.")
@_STATE
def add(name: str, role: str, is_without: bool, state: Path | None) -> None:  # noqa: FBT001 - click
    """Add the user NAME. The password is asked for, or read from standard input."""
    from gateway.api.users.store import Role

    store = _store(state, may_be_new=state is not None)
    password = None if is_without else ask_password(name, is_new=True)
    with _written_down(store, "add-user", f"{name} as {role}"):
        store.add(name, Role.of(role), password)
    if is_without:
        echo(f"{name} is {role}, and needs a certificate: gateway user certificate {name} FILE")
    else:
        echo(f"{name} may log in as {role}")


@user.command(short_help="Set a user's password.")
@click.argument("name")
@_STATE
def password(name: str, state: Path | None) -> None:
    """Set the password of NAME. It is asked for, or read from standard input."""
    store, new = _store(state), ask_password(name, is_new=True)
    with _written_down(store, "change-password", name):
        store.set_password(name, new)
    echo(f"{name} has a new password")


@user.command(short_help="Set what a user may do.")
@click.argument("name")
@click.argument("role", type=_ROLES)
@_STATE
def role(name: str, role: str, state: Path | None) -> None:
    """Give NAME another ROLE. It holds within seconds, for who is logged in to a server within a minute."""
    from gateway.api.users.store import Role

    store = _store(state)
    with _written_down(store, "change-role", f"{name} to {role}"):
        store.set_role(name, Role.of(role))
    echo(f"{name} is {role} now")
    _revoke_tokens(store, name, Role.of(role))


@user.command(short_help="Give a user a right that no role includes.")
@click.argument("name")
@click.argument("right", type=_RIGHTS)
@_STATE
def allow(name: str, right: str, state: Path | None) -> None:
    """Let NAME look at the content of documents in the console. Each look is in the audit."""
    _let(name, right, state, is_allowed=True)


@user.command(short_help="Take such a right back.")
@click.argument("name")
@click.argument("right", type=_RIGHTS)
@_STATE
def forbid(name: str, right: str, state: Path | None) -> None:
    """Let NAME look at the content of documents no longer. Holds at once."""
    _let(name, right, state, is_allowed=False)


def _let(name: str, right: str, state: Path | None, *, is_allowed: bool) -> None:
    store = _store(state)
    with _written_down(store, f"{'allow' if is_allowed else 'forbid'}-{right}", name):
        store.let_read_documents(name, is_allowed=is_allowed)
    echo(f"{name} may {'look' if is_allowed else 'no longer look'} at the content of documents")


@user.command(short_help="Let a user log in with a certificate.")
@click.argument("name")
@click.argument("file", type=click.Path(path_type=Path, exists=True, dir_okay=False))
@_STATE
def certificate(name: str, file: Path, state: Path | None) -> None:
    """Let NAME log in with the certificate in FILE, DER or PEM."""
    from cryptography import x509
    from cryptography.hazmat.primitives.serialization import Encoding

    data = file.read_bytes()
    try:
        is_pem = data.lstrip().startswith(b"-----")
        found = x509.load_pem_x509_certificate(data) if is_pem else x509.load_der_x509_certificate(data)
    except ValueError as error:
        raise GatewayError(f"{file}: found no certificate, expected one in DER or PEM") from error
    store = _store(state)
    with _written_down(store, "add-certificate", name):
        store.add_certificate(name, found.public_bytes(Encoding.DER))
    echo(f"{name} may log in with this certificate")


@user.command(short_help="Remove a user.")
@click.argument("name")
@_STATE
def remove(name: str, state: Path | None) -> None:
    """Remove the user NAME and revoke the user's tokens. Connections end within a minute."""
    store = _store(state)
    with _written_down(store, "remove-user", name):
        store.remove(name)
    echo(f"{name} may not log in any more")
    _revoke_tokens(store, name, None)


def _revoke_tokens(store: UserStore, name: str, role: Role | None) -> None:
    """Revoke the user's tokens above `role`, or all if it is None."""
    import asyncio

    from gateway.aio.clock import SystemClock
    from gateway.api.management.token_revocation import revoke_feature_tokens
    from gateway.api.management.tokens import Tokens
    from gateway.api.users.store import plain_name
    from gateway.terminal.access_audit import who

    state, name = store.path.parent, plain_name(name)
    revoked = Tokens(SystemClock(), state).revoke(name, role)
    for token in revoked:
        with _written_down(store, "remove-token", token):
            echo(f"revoked the token {token}")
    for warning in asyncio.run(revoke_feature_tokens(state, name, role, revoked, by=who())):
        click.echo(f"warning: {warning}", err=True)


@user.command("list", short_help="List users.")
@_STATE
def list_users(state: Path | None) -> None:
    """List all users with their roles and ways to log in."""
    users = _store(state).read()
    for name, found in sorted(users.items()):
        ways = ["password"] * bool(found.password) + [f"{len(found.certificates)} certificates"] * bool(
            found.certificates
        )
        also = "; reads documents" if found.reads_documents else ""
        echo(f"{name:24} {found.role:14} {', '.join(ways) or 'cannot log in yet'}{also}")
    if not users:
        echo("no users: gateway user add NAME --role operator")


def _written_down(store: UserStore, did: str, whom: str) -> AbstractContextManager[None]:
    from gateway.terminal.access_audit import written_down

    return written_down(store.path.parent, did, whom)


def _store(state: Path | None, *, may_be_new: bool = False) -> UserStore:
    """`may_be_new`: the gateway has not run with this directory yet."""
    from gateway.api.users.store import UserStore
    from gateway.terminal.http_client import usual_state

    state = state or usual_state()
    if not state.is_dir() and not may_be_new:
        raise GatewayError(
            f"found no state directory at {state}: no gateway has run here yet. Name its directory with"
            " --state DIR; `gateway run SITE` makes ./state"
        )
    return UserStore(state)
