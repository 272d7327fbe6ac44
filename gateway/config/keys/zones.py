"""The time zone of a site. The fleet's agent imports this, so it must not load pydantic."""

from __future__ import annotations

from datetime import UTC, tzinfo
from pathlib import Path
from typing import Final
from zoneinfo import ZoneInfo

LOCALTIME_PATH: Final = Path("/etc/localtime")


def load_zone(name: str | None) -> tzinfo:
    """Return the named time zone, or else the machine's zone, falling back to UTC. Blocks on file I/O."""
    if name is not None:
        return ZoneInfo(name)
    try:
        with LOCALTIME_PATH.open("rb") as file:
            return ZoneInfo.from_file(file)
    except (OSError, ValueError):
        return UTC
