"""Root's permission to install one roll-out outside its signed windows.

`gateway fleet update-now` and `import --now` write it, and the installer reads it. The agent cannot write it.
"""

from __future__ import annotations

import os
from pathlib import Path
from typing import Final

import msgspec

from gateway.disk.atomic_file import replace_file
from gateway.disk.filesystem import RealFileSystem
from gateway.fleet.locations import Locations

VALID_MS: Final = 24 * 3_600_000  # the agent may have to fetch the update first
_BYTES_MAX: Final = 256


class _Waiver(msgspec.Struct, frozen=True, kw_only=True):
    rollout: int
    granted_ms: int


def grant(locations: Locations, rollout: int, now_ms: int) -> None:
    """Grant a waiver for a roll-out.

    Raises `OSError` or `StorageError`, for example if the caller is not root.
    """
    data = msgspec.json.encode(_Waiver(rollout=rollout, granted_ms=now_ms))
    replace_file(RealFileSystem(), _path(locations, rollout), data)


def is_granted(locations: Locations, rollout: int, now_ms: int) -> bool:
    """Return whether root, or the user of this process, has granted a waiver within the last `VALID_MS`."""
    flags = os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK | os.O_CLOEXEC
    try:
        with open(os.open(_path(locations, rollout), flags), "rb", buffering=0) as file:
            if os.fstat(file.fileno()).st_uid not in {0, os.geteuid()}:
                return False
            waiver = msgspec.json.decode(file.read(_BYTES_MAX) or b"", type=_Waiver)
    except (OSError, msgspec.DecodeError, UnicodeDecodeError):
        return False
    return waiver.rollout == rollout and abs(now_ms - waiver.granted_ms) <= VALID_MS


def withdraw(locations: Locations, rollout: int) -> None:
    """Remove the waiver for a roll-out, if there is one. Raises `OSError`."""
    _path(locations, rollout).unlink(missing_ok=True)


def _path(locations: Locations, rollout: int) -> Path:
    return locations.updates / f"update-now-{rollout}.json"
