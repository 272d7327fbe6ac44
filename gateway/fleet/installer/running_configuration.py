"""Makes the gateway apply the configuration that a switch has written, and checks that it has done so."""

from __future__ import annotations

from typing import Final

from gateway.change.snapshot import GatewaySnapshot
from gateway.fleet.host.record import Switch
from gateway.fleet.installer.machine import Machine


class RunningConfiguration:
    """Compares the gateway's running configuration with that of a switch.

    The version also changes when drivers discover tags, so an unexpected version is checked against the disk.
    """

    def __init__(self, machine: Machine) -> None:
        self._machine: Final = machine
        # keyed by the switch's target and the running version
        self._is_on_disk: Final[dict[tuple[str, str], bool]] = {}

    def apply(self, switch: Switch) -> None:
        """Make the gateway apply the configuration, by a reload or a restart."""
        if switch.needs_restart:
            self._machine.gateway.restart()
        else:
            self._machine.gateway.reload()

    def not_running_reason(self, switch: Switch, snapshot: GatewaySnapshot | None) -> str:
        """Return why the gateway is not running the configuration of `switch.after`, or an empty string."""
        if snapshot is None or snapshot.configuration == switch.after.configuration:
            return ""
        key = switch.after.target, snapshot.configuration
        if snapshot.configuration != switch.before.configuration and key not in self._is_on_disk:
            self._is_on_disk[key] = (
                self._machine.checker.check(self._machine.python()).version == snapshot.configuration
            )
        if self._is_on_disk.get(key):
            return ""
        return (
            f"the gateway runs configuration {snapshot.configuration}, expected {switch.after.configuration}"
        )
