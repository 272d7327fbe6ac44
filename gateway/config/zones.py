"""The time zone of a site. The fleet's agent imports this, so it must not load pydantic."""

from __future__ import annotations

from datetime import UTC, tzinfo
from pathlib import Path
from typing import Final
from zoneinfo import ZoneInfo

OF_MACHINE: Final = Path("/etc/localtime")


def zone_of(name: str | None) -> tzinfo:
    """By its name, else that of this machine, which is UTC where it says none. Blocking."""
    if name is not None:
        return ZoneInfo(name)
    try:
        with OF_MACHINE.open("rb") as file:
            return ZoneInfo.from_file(file)
    except (OSError, ValueError):
        return UTC
