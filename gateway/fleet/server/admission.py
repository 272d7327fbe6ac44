"""Which gateway may get which name in the registry."""

from __future__ import annotations

from collections.abc import Iterable

from gateway.fleet.errors import FleetError
from gateway.fleet.identity import Member
from gateway.fleet.server.authority import gateway_key


def check_admission(new: Member, members: Iterable[Member], *, may_replace: bool) -> None:
    """Raises `FleetError` where the name is another gateway's, or the key is not to be trusted."""
    gateway_key(new.signing_key)
    for known in members:
        is_same_key = known.signing_key == new.signing_key
        if is_same_key and known.is_shut_out:
            raise FleetError(
                f"this gateway has the key of {known.gateway}, which is shut out: run "
                "`sudo gateway fleet leave` at the gateway, and it joins with a new key"
            )
        if is_same_key and known.gateway != new.gateway:
            raise FleetError(
                f"this gateway has the key of {known.gateway}. If it is a copy of that one, or is to get "
                "another name, run `sudo gateway fleet leave` at it first"
            )
        if known.gateway.lower() != new.gateway.lower() or is_same_key:
            continue
        if known.gateway != new.gateway:
            raise FleetError(
                f"the name {new.gateway} differs from {known.gateway} only in capitals: choose another"
            )
        if not may_replace:
            raise FleetError(
                f"the name {new.gateway} belongs to another gateway, in the group {known.group}: choose "
                "another one with --name, or put this gateway in its place with --replace"
            )
