"""Implementation of `gateway fleet pair`, `admit`, `join` and `leave`."""

from __future__ import annotations

import socket
import sys
import time
from pathlib import Path
from typing import Final

import click
import msgspec
from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding

from gateway.config.parsing.bounded_read import read_bounded
from gateway.core.encoding.text_files import marked_encoding
from gateway.core.errors import GatewayError
from gateway.core.formatting import duration
from gateway.fleet import joining
from gateway.fleet.cli.status import request_server
from gateway.fleet.errors import FleetError
from gateway.fleet.identity import Identity, Member
from gateway.fleet.locations import Locations
from gateway.fleet.pairing.code import VALID_S, PairingCode
from gateway.fleet.pairing.connection import fleet_server_url, web_server_url
from gateway.fleet.pairing.first_root import root_with_fingerprint, roots_at_url, roots_in_folder
from gateway.fleet.pairing.names import expand_name
from gateway.fleet.server import server_view
from gateway.fleet.server.server_view import ServerView, WaitingGateway
from gateway.fleet.stick.reports import member_fingerprint
from gateway.fleet.trust.verify import require_tuf, root_fingerprint, trusted_root
from gateway.terminal.control_client import call
from gateway.terminal.locate import machine_state_dir
from gateway.terminal.text import echo, table

AUTHORITY_BYTES_MAX: Final = 1_000_000


class _Status(msgspec.Struct):
    gateway: str


def pair_gateway(state: Path | None, typed_url: str, name: str, *, again: bool) -> None:
    """Show a pairing code and wait until the fleet server admits this gateway. Raises `FleetError`."""
    require_tuf()
    from gateway.fleet.pairing.pair import pair

    locations, url = _locations(state), fleet_server_url(typed_url)
    name = _name_for_joining(locations, name, again=again)

    def show(code: PairingCode) -> None:
        echo(f"The pairing code for {name} is\n\n    {code}\n")
        echo(f"It can be used once, within {VALID_S / 60:g} minutes.")
        echo("Enter it in the fleet server's console, or run this on the fleet server:")
        echo(f"\n    sudo gateway fleet admit {code} --group GROUP\n\nWaiting …")

    report_joined(pair(locations, url, name, show=show), locations)


def admit_gateway(state: Path | None, code: str, *, group: str, name: str, replace: bool) -> None:
    """Admit the gateway that shows the pairing code `code`. Raises `FleetError`."""
    member = request_server(
        state, "admit", Member, code=code, group=group, name=name, replace="yes" if replace else "no"
    )
    echo(f"{member.gateway} was admitted to the group {member.group}.")
    echo(f"Its fingerprint is {member_fingerprint(member)}.")
    warn_of_unpublished_group(state, member.group)


def warn_of_unpublished_group(state: Path | None, group: str) -> None:
    """Warn if the group may be mistyped. Raises `FleetError`."""
    groups = request_server(state, server_view.ACTION, ServerView).groups
    if groups and group not in groups:
        echo(f"Nothing is published to {group} yet. The repository has: {', '.join(groups)}.", err=True)


def list_waiting(state: Path | None) -> None:
    """Print the gateways that are waiting to be admitted. Raises `FleetError`."""
    waiting = request_server(state, "pairings", list[WaitingGateway])
    if not waiting:
        echo("No gateways are waiting to pair. Run `sudo gateway fleet pair URL` on the new gateway.")
        return
    rows = [
        (
            pairing.gateway,
            pairing.address,
            f"{pairing.code_begins}-…",
            duration(max(0, time.time() - pairing.since_ms / 1000)),
        )
        for pairing in waiting
    ]
    for line in table([("REQUESTED NAME", "ADDRESS", "CODE", "WAIT TIME"), *rows]):
        echo(line)


def join_fleet(
    state: Path | None, source: str, *, group: str, name: str, fingerprint: str, ca: Path | None, again: bool
) -> None:
    """Join the fleet of a repository in a folder or on a web server. Raises `FleetError`."""
    require_tuf()
    locations = _locations(state)
    url = web_server_url(source) if "://" in source else ""
    if ca is not None and not url.startswith("https://"):
        raise FleetError("found --ca without an https:// URL, expected both or neither")
    identity = Identity(
        gateway=_name_for_joining(locations, name, again=again),
        group=joining.read_name("group", group),
        url=url,
    )
    joining.check_can_join(locations)
    authority = b"" if ca is None else _read_ca_certificates(ca)
    roots = roots_at_url(url, authority, locations) if url else roots_in_folder(Path(source))
    if fingerprint:
        root = root_with_fingerprint(roots, fingerprint)
    else:
        root = roots[-1]
        echo(f"The root of this repository has the fingerprint\n\n    {root_fingerprint(root)}\n")
        echo("Anyone who has its keys can replace all software on this gateway.")
        _confirm(
            "Does it match the fingerprint that you received from the repository's owner?", "--fingerprint"
        )
    report_joined(joining.join(locations, identity, root=root, authority=authority), locations)


def leave_fleet(state: Path | None, *, is_sure: bool) -> None:
    """Leave the fleet and delete this gateway's keys, after confirmation. Raises `FleetError`."""
    locations = _locations(state)
    if not any(map(Path.exists, (locations.identity, *joining.enrolment_files(locations)))):
        raise FleetError("this gateway is not in a fleet")
    if not is_sure:
        _confirm(
            "This gateway will receive no more updates, and its keys will be deleted. Leave the fleet?",
            "--yes",
        )
    joining.leave(locations)
    echo("This gateway has left its fleet.")
    echo("If it is a clone, pair it under its own name. Do not shut out the old name: the original uses it.")
    echo("Otherwise, if the fleet has a server, run `gateway fleet shut-out` there.")


def _locations(state: Path | None) -> Locations:
    return Locations.from_state_dir(state or machine_state_dir())


def _name_for_joining(locations: Locations, typed: str, *, again: bool) -> str:
    identity = joining.read_identity(locations)
    if identity is not None and not again:
        raise FleetError(
            f"this gateway is already in a fleet, as {identity.gateway} in the group {identity.group}: add "
            "--again, or run `sudo gateway fleet leave` first"
        )
    if typed:
        return expand_name(typed)
    if identity is not None:
        return identity.gateway
    return joining.read_name("name", configured_name(locations) or socket.gethostname())


def configured_name(locations: Locations) -> str | None:
    """Return `gateway: name` of the running gateway, or None if it does not respond."""
    try:
        return msgspec.json.decode(call("GET", "/v1/status", locations.state, {}), type=_Status).gateway
    except GatewayError:
        return None


def _read_ca_certificates(file: Path) -> bytes:
    """Read CA certificates from a PEM or DER file and return them as normalised PEM."""
    try:
        data = read_bounded(file, AUTHORITY_BYTES_MAX)
        if encoding := marked_encoding(data):
            data = data.decode(encoding, "replace").encode()
        is_pem = b"-----BEGIN" in data
        certificates = (
            x509.load_pem_x509_certificates(data) if is_pem else [x509.load_der_x509_certificate(data)]
        )
    except OSError as error:
        raise FleetError(f"cannot read {file}: {error.strerror}") from error
    except ValueError:
        raise FleetError(f"{file}: found no certificate, expected one in PEM or DER") from None
    return b"".join(certificate.public_bytes(Encoding.PEM) for certificate in certificates)


def _confirm(prompt: str, option: str) -> None:
    if not sys.stdin.isatty():
        raise FleetError(f"found no terminal for the confirmation prompt, expected {option}")
    click.confirm(prompt, abort=True)


def report_joined(member: Member, locations: Locations) -> None:
    """Print the name, the group and the fingerprints of a gateway that has just joined."""
    echo(f"This gateway has joined the fleet as {member.gateway}, in the group {member.group}.")
    echo(f"Its fingerprint is {member_fingerprint(member)}.")
    echo(f"It trusts the root {root_fingerprint(trusted_root(locations.trust))}.")
