"""An administrator allows code that nobody signed, for a test. The launcher reads the same file."""

from __future__ import annotations

import json
from typing import Final

from gateway.fleet.errors import FleetError
from gateway.fleet.locations import Locations
from gateway.fleet.releases import launcher

ALLOWANCE_S_MAX: Final = 7 * 24 * 3600


def allow_unsigned(locations: Locations, *, by: str, now_s: float, for_s: float) -> None:
    """From now on, and for so long. Raises `FleetError`."""
    if not 0 < for_s <= ALLOWANCE_S_MAX:
        raise FleetError(f"found {for_s:g} s as the length of the test, expected 1s to 7d")
    _write(locations, json.dumps({"by": by, "from": now_s, "until": now_s + for_s}))


def forbid_unsigned(locations: Locations) -> None:
    """For programs that start from now on. Raises `FleetError`."""
    _write(locations, "")


def warning_of_allowance(locations: Locations) -> str:
    """For a status; empty while nobody allows it."""
    by = launcher.allowed_by(str(locations.programs))
    return f"code that nobody signed may run, as {by} allowed for a test" if by else ""


def _write(locations: Locations, text: str) -> None:
    try:
        launcher.replace(str(locations.programs), launcher.ALLOWANCE, text=text)
    except OSError as error:
        hint = ": use sudo" if isinstance(error, PermissionError) else ""
        raise FleetError(f"{locations.programs}: {error.strerror}{hint}") from error
