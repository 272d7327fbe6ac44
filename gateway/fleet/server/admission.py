"""Which gateway may get which name in the registry."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from gateway.fleet.errors import FleetError
from gateway.fleet.identity import Member
from gateway.fleet.server.authority import gateway_key


class NameTakenError(FleetError):
    """The name belongs to a member with other keys."""


def check_admission(new: Member, members: Iterable[Member], *, may_replace: bool) -> None:
    """Raises `FleetError` where the name is another gateway's, or a key is not to be trusted."""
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
        # The gateway's user can read the signing key, but must not redirect the secrets meant for root.
        if is_same_key and known.encryption_key != new.encryption_key and not may_replace:
            raise NameTakenError(
                f"the encryption key of {known.gateway} has changed. The holder of the new one can read its "
                "future configurations: if you expect the change, accept it with --replace"
            )
        if known.gateway.lower() != new.gateway.lower() or is_same_key:
            continue
        if known.gateway != new.gateway:
            raise FleetError(
                f"the name {new.gateway} differs from {known.gateway} only in capitals: choose another"
            )
        if not may_replace:
            raise NameTakenError(
                f"the name {new.gateway} belongs to another gateway, in the group {known.group}: choose "
                "another one with --name, or put this gateway in its place with --replace"
            )


def check_enrolment(new: Member, members: Sequence[Member]) -> None:
    """Check an admission by token, which never changes an existing member. Raises `FleetError`."""
    by_code = "an administrator pairs it with a code and `gateway fleet admit"
    try:
        check_admission(new, members, may_replace=False)
    except NameTakenError:
        raise FleetError(
            f"the name {new.gateway} belongs to a gateway with other keys, and a token replaces none. "
            f"Choose another name with --name; or, for a replacement, {by_code} --replace`"
        ) from None
    for known in members:
        if known.gateway == new.gateway and known.group != new.group:
            raise FleetError(
                f"{new.gateway} is in the group {known.group}, and a token does not move it to {new.group}: "
                f"use a token for {known.group}, or {by_code} --group {new.group}`"
            )


def describe_replacement(known: Member | None, new: Member) -> str:
    """Return the audit's text for an admission that changes a member's keys; empty for any other."""
    if known is not None and known.signing_key != new.signing_key:
        return f"replaced {new.gateway} by a gateway with other keys"
    if known is not None and known.encryption_key != new.encryption_key:
        return f"accepted a new encryption key of {new.gateway}"
    return ""
