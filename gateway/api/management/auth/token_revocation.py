"""Revokes what a removed or demoted user has created in features, for the console and the command line."""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import Path

from gateway.config.plugins.features import features
from gateway.core.errors import GatewayError
from gateway.core.role import Role


async def revoke_feature_tokens(
    state: Path, user: str, role: Role | None, revoked: Iterable[str], *, by: str
) -> list[str]:
    """Call each `Feature.revoke` for `user` and for the revoked API tokens. Return warnings.

    `role` is the user's new role, or None after a removal.
    """
    if role is Role.ADMINISTRATOR:
        return []
    creators = (f"user:{user}", *(f"token:{name}" for name in revoked))
    warnings = []
    for feature in features().usable:
        for creator in creators if feature.declared.revoke else ():
            try:
                await feature.load(feature.declared.revoke)(state, created_by=creator, by=by)
            except GatewayError as error:
                warnings.append(str(error))
            except Exception as error:  # noqa: BLE001 - the other features must still revoke their tokens
                warnings.append(
                    f"feature {feature.name} cannot revoke its tokens: {type(error).__name__}: {error}"
                )
    return warnings
