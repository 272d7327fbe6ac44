"""Unattended, idempotent pairing with `gateway fleet pair --token-file`."""

from __future__ import annotations

import sys
from functools import partial
from pathlib import Path

from gateway.config.parsing.bounded_read import read_bounded
from gateway.disk.filesystem import RealFileSystem
from gateway.fleet import joining
from gateway.fleet.cli.pairing import configured_name, report_joined
from gateway.fleet.errors import FleetError
from gateway.fleet.identity import Identity
from gateway.fleet.locations import Locations
from gateway.fleet.pairing.connection import fleet_server_url
from gateway.fleet.pairing.enrolment import enrol, is_enrolled, retry_while_unavailable
from gateway.fleet.pairing.names import expand_name
from gateway.fleet.pairing.token import PREFIX, TOKEN_BYTES_MAX, EnrolmentToken, parse_token
from gateway.fleet.trust.verify import require_tuf
from gateway.terminal.locate import machine_state_dir
from gateway.terminal.text import echo


def pair_with_token(
    state: Path | None,
    token_file: str,
    *,
    url: str,
    name: str,
    again: bool,
    wait_s: float,
    remove_token: bool,
) -> None:
    """Pair with an enrolment token, unless this gateway is already in its fleet. Raises `FleetError`."""
    require_tuf()
    locations, token = Locations.from_state_dir(state or machine_state_dir()), _read_token(token_file)
    url = fleet_server_url(url or token.url)
    identity = joining.read_identity(locations)
    if identity is not None and not again:
        _check_unchanged(locations, identity, token, name and expand_name(name))
        echo(f"This gateway is already in the fleet, as {identity.gateway} in the group {identity.group}.")
        if url != identity.url:
            echo(f"It keeps the server address {identity.url}. Add --again to use {url}.", err=True)
    else:
        template = name or (identity.gateway if identity else token.names)
        attempt = partial(enrol, locations, token, url=url, template=template)
        member = retry_while_unavailable(attempt, on_new_error=_report_retry, timeout_s=wait_s)
        report_joined(member, locations)
        origin = (
            "given by --name"
            if name
            else "kept from the previous pairing"
            if identity
            else f"from the token ({template})"
        )
        _report_other_name(locations, member.gateway, origin)
    if remove_token:
        _remove(Path(token_file))


def _report_other_name(locations: Locations, name: str, origin: str) -> None:
    configured = configured_name(locations)
    if configured not in {None, name}:
        echo(
            f"Its name in the fleet is {name}, {origin}, but its configuration has `gateway: name: "
            f"{configured}`. Fleet commands and tables of values use {name}.",
            err=True,
        )


def _check_unchanged(locations: Locations, identity: Identity, token: EnrolmentToken, name: str) -> None:
    if not is_enrolled(locations, token):
        raise FleetError(
            "this gateway is not paired with the token's server, but is already in a fleet "
            f"as {identity.gateway} in the group {identity.group}: add --again, or run `sudo gateway fleet "
            "leave` first"
        )
    if name and name != identity.gateway:
        raise FleetError(
            f"found the name {name}, but this gateway is in the fleet as {identity.gateway}: to rename "
            "it, run "
            "`sudo gateway fleet leave` first"
        )


def _read_token(file: str) -> EnrolmentToken:
    if file.startswith(PREFIX):
        raise FleetError(
            "found a token after --token-file, expected the path of a file, or - for standard input"
        )
    try:
        if file == "-":
            return parse_token(sys.stdin.buffer.read(TOKEN_BYTES_MAX + 1))
        return parse_token(read_bounded(Path(file), TOKEN_BYTES_MAX))
    except OSError as error:
        raise FleetError(f"cannot read {file}: {error.strerror}") from error
    except FleetError as error:
        raise FleetError(f"{'standard input' if file == '-' else file}: {error}") from None


def _report_retry(reason: str) -> None:
    echo(f"{reason}. Retrying.", err=True)


def _remove(file: Path) -> None:
    try:
        file.unlink(missing_ok=True)
        RealFileSystem().sync_directory(file.parent)
    except OSError as error:
        raise FleetError(f"the gateway is paired, but {file} cannot be removed: {error.strerror}") from error
