"""An administrator's temporary permission to run unsigned code for testing.

The launcher reads the same file.
"""

from __future__ import annotations

import json
from typing import Final

from gateway.fleet.errors import FleetError
from gateway.fleet.locations import Locations
from gateway.fleet.releases import launcher

ALLOWANCE_S_MAX: Final = 7 * 24 * 3600


def allow_unsigned(locations: Locations, *, by: str, now_s: float, for_s: float) -> None:
    """Allow unsigned code for `for_s` seconds from `now_s`. Raises `FleetError`."""
    if not 0 < for_s <= ALLOWANCE_S_MAX:
        raise FleetError(f"found a duration of {for_s:g} s, expected 1s to 7d")
    _write(locations, json.dumps({"by": by, "from": now_s, "until": now_s + for_s}))


def forbid_unsigned(locations: Locations) -> None:
    """Revoke the permission for programs that start from now on. Raises `FleetError`."""
    _write(locations, "")


def unsigned_code_warning(locations: Locations) -> str:
    """Return a status warning while unsigned code is allowed, otherwise an empty string."""
    by = launcher.unsigned_allowed_by(str(locations.programs))
    return f"unsigned code may run: {by} allowed it for testing" if by else ""


def _write(locations: Locations, text: str) -> None:
    try:
        launcher.replace(str(locations.programs), launcher.ALLOWANCE, text=text)
    except OSError as error:
        hint = ": use sudo" if isinstance(error, PermissionError) else ""
        raise FleetError(f"{locations.programs}: {error.strerror}{hint}") from error
