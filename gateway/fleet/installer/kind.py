"""The interface for the work that differs between kinds of update. The order of steps is the same for all."""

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


class UpdateFailedError(FleetError):
    """A version does not run, and neither waiting nor retrying would help."""


class BeforeSwitch(msgspec.Struct, frozen=True, kw_only=True):
    """The state of the gateway before an update is applied."""

    identity: Identity
    checked: CheckResult  # result of checking the configuration on disk
    look: GatewaySnapshot | None  # None if the gateway is not running
    kept: Version | None  # the version that is currently kept in the update's slot


class UpdateHandler(Protocol):
    """The operations specific to one kind of update.

    Methods block and can raise `GatewayError` and `OSError`.
    """

    def prepare(self, manifest: Manifest, present: BeforeSwitch) -> Switch:
        """Do all the slow work and return the switch, without changing anything that the gateway reads.

        Can also raise `UpdatePostponedError`.
        """
        ...

    def prepare_rollback(self, version: Version, present: BeforeSwitch) -> Switch:
        """Like `prepare`, but for rolling back a version that was kept."""
        ...

    def apply(self, name: str, switch: Switch, on_progress: Callable[[str], None]) -> None:
        """Put `switch.after` in place and make the gateway apply it. This is idempotent.

        `on_progress` is called with a description of what the method is waiting for.
        """
        ...

    def not_running_reason(self, switch: Switch, snapshot: GatewaySnapshot | None) -> str:
        """Return why `switch.after` is not running, or an empty string if it appears to be.

        Raises `UpdateFailedError`.
        """
        ...

    def keep(self) -> None:
        """Make the applied version permanent.

        Raises `UpdateFailedError` if it has been replaced in the meantime.
        """
        return
