"""Revokes the tokens of a user who was removed or demoted, for the console and the command line."""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import Path

from gateway.core.role import Role
from gateway.fleet.errors import FleetError
from gateway.fleet.locations import Locations
from gateway.fleet.server.token_revocation import revoke_enrolment_tokens


async def revoke_fleet_tokens(
    state: Path, user: str, role: Role | None, revoked: Iterable[str], *, by: str
) -> list[str]:
    """Revoke the enrolment tokens that `user` or the API tokens `revoked` created. Return warnings.

    `role` is the user's new role, or None after a removal.
    """
    if role is Role.ADMINISTRATOR:
        return []
    warnings = []
    for creator in (f"user:{user}", *(f"token:{name}" for name in revoked)):
        try:
            await revoke_enrolment_tokens(Locations.of(state), created_by=creator, by=by)
        except FleetError as error:
            warnings.append(str(error))
    return warnings
