"""What differs between the kinds of updates. The order of the steps is the same for all."""

from __future__ import annotations

from collections.abc import Callable
from typing import Protocol

import msgspec

from gateway.change.snapshot import GatewaySnapshot
from gateway.fleet.errors import FleetError
from gateway.fleet.identity import Identity
from gateway.fleet.installer.check import CheckResult
from gateway.fleet.installer.record import Switch, Version
from gateway.fleet.manifest import Manifest


class UpdateFailed(FleetError):
    """A version does not run, and waiting or another try would not change that."""


class BeforeSwitch(msgspec.Struct, frozen=True, kw_only=True):
    """The gateway before a switch."""

    identity: Identity
    checked: CheckResult  # its configuration on disk
    look: GatewaySnapshot | None  # None where it does not run
    kept: Version | None  # in the slot of the update


class KindOfUpdate(Protocol):
    """Methods block, and raise `GatewayError` and `OSError`."""

    def prepare(self, manifest: Manifest, present: BeforeSwitch) -> Switch:
        """Do all slow work, and change nothing that the gateway reads. Raises `UpdatePostponed` too."""
        ...

    def prepare_undoing(self, kept: Version, present: BeforeSwitch) -> Switch:
        """As `prepare`, for the way back from a version that was kept."""
        ...

    def apply(self, name: str, switch: Switch, tell: Callable[[str], None]) -> None:
        """Put `switch.after` in place, and have the gateway take it over. It can be repeated.

        `tell(text)`: what it waits for.
        """
        ...

    def absence(self, switch: Switch, look: GatewaySnapshot | None) -> str:
        """Why `switch.after` does not run; empty where nothing tells so. Raises `UpdateFailed`."""
        ...

    def keep(self) -> None:
        """What is in place stays. Raises `UpdateFailed` where it has gone meanwhile."""
        return
