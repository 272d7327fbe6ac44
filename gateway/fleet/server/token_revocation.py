"""Revokes the enrolment tokens of a user who is removed. Importing this loads nothing of the server."""

from __future__ import annotations

from pathlib import Path

import msgspec

from gateway.fleet.errors import FleetError
from gateway.fleet.local_socket import LocalRequest, send_request
from gateway.fleet.locations import Locations


async def revoke_enrolment_tokens(locations: Locations, *, created_by: str, by: str) -> None:
    """Revoke the tokens of `created_by`, such as `user:anna`, if this gateway has a fleet server.

    Raises `FleetError` if that server does not confirm it.
    """
    if not locations.server_settings.exists():
        return
    request = LocalRequest(action="tokens-revoke", by=by, arguments={"created_by": created_by})
    try:
        await send_request(locations.server_socket, request, msgspec.Raw)
    except FleetError as error:
        raise FleetError(
            f"cannot revoke the enrolment tokens of {created_by} ({error}): see `gateway fleet token list`"
        ) from error


async def revoke(state: Path, *, created_by: str, by: str) -> None:
    """Revoke a removed user's enrolment tokens. Implements `Feature.revoke`."""
    await revoke_enrolment_tokens(Locations.from_state_dir(state), created_by=created_by, by=by)
