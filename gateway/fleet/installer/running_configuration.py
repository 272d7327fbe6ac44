"""Whether the gateway runs the configuration that a switch has put on the disk."""

from __future__ import annotations

from typing import Final

from gateway.change.snapshot import GatewaySnapshot
from gateway.fleet.installer.machine import Machine
from gateway.fleet.installer.record import Switch


class RunningConfiguration:
    """A configuration's version also changes when drivers find tags, so another one is checked once more."""

    def __init__(self, machine: Machine) -> None:
        self._machine: Final = machine
        self._is_on_disk: Final[dict[tuple[str, str], bool]] = {}  # by the switch's target and the version

    def take_over(self, switch: Switch) -> None:
        """Have the gateway read it."""
        if switch.needs_restart:
            self._machine.gateway.restart()
        else:
            self._machine.gateway.reload()

    def absence(self, switch: Switch, look: GatewaySnapshot | None) -> str:
        """As `KindOfUpdate.absence`."""
        if look is None or look.configuration == switch.after.configuration:
            return ""
        key = switch.after.target, look.configuration
        if look.configuration != switch.before.configuration and key not in self._is_on_disk:
            self._is_on_disk[key] = (
                self._machine.checker.check(self._machine.python()).version == look.configuration
            )
        if self._is_on_disk.get(key):
            return ""
        return f"the gateway runs configuration {look.configuration}, expected {switch.after.configuration}"
