"""What the agent asks of the installer, and what the installer tells of itself: two files."""

from __future__ import annotations

from typing import Final, Literal

import msgspec

from gateway.fleet.manifest import Count
from gateway.fleet.report import Installed, Update

ROLLING_BACK: Final = "it goes back: "  # starts the reason of such an update; the gateway reads it too


class InstallRequest(msgspec.Struct, frozen=True, kw_only=True):
    """Only a hint: the installer does nothing that the signed plan in the inbox does not allow."""

    action: Literal[
        "install", "go_back", "refresh"
    ]  # refresh: take over new keys and a move to another group
    rollout: Count = 0
    attempt: Count = 1
    by: str = ""  # who asked, according to the agent; only a `window_waiver` skips a window


class InstallerStatus(msgspec.Struct, frozen=True, kw_only=True):
    """Replaced whole at each step."""

    installed: tuple[Installed, ...] = ()
    updates: tuple[Update, ...] = ()  # the last one of each kind and name, from `installing` on
    trouble: str = ""  # why the last request came to nothing, where no roll-out can be named
