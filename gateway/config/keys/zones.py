"""The time zone of a site. The fleet's agent imports this, so it must not load pydantic."""

from __future__ import annotations

import logging
from datetime import UTC, tzinfo
from functools import cache
from pathlib import Path
from typing import Final
from zoneinfo import ZoneInfo

LOCALTIME_PATH: Final = Path("/etc/localtime")

_log = logging.getLogger("gateway.config")


def load_zone(name: str | None) -> tzinfo:
    """Return the named time zone, or else the machine's zone, falling back to UTC. Blocks on file I/O."""
    if name is not None:
        return ZoneInfo(name)
    try:
        with LOCALTIME_PATH.open("rb") as file:
            return ZoneInfo.from_file(file)
    except FileNotFoundError:  # means UTC: localtime(5)
        return UTC
    except (OSError, ValueError) as error:
        _warn_once(str(error))
        return UTC


@cache
def _warn_once(reason: str) -> None:
    _log.warning("cannot read the machine's time zone, so UTC is used", extra={"reason": reason})
