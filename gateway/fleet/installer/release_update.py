"""A release or a driver as an update. Either makes a new release: drivers go along with each one."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Final

from gateway.change.snapshot import GatewaySnapshot
from gateway.fleet.errors import UpdateRefused
from gateway.fleet.installer.checker import refuse_faults
from gateway.fleet.installer.kind import BeforeSwitch, KindOfUpdate, UpdateFailed
from gateway.fleet.installer.machine import Machine
from gateway.fleet.installer.record import Side, Switch, Version
from gateway.fleet.installer.running_gateway import NoAnswer
from gateway.fleet.manifest import Manifest
from gateway.fleet.releases.releases import Release


class ReleaseUpdate(KindOfUpdate):
    """The `trees` of a side are those of its release: the base, then the drivers."""

    def __init__(self, machine: Machine) -> None:
        self._machine: Final = machine
        self._releases: Final = machine.releases

    def prepare(self, manifest: Manifest, present: BeforeSwitch) -> Switch:
        """As `KindOfUpdate.prepare`."""
        running = self._running()
        tree = self._machine.unpack(manifest).digest
        if manifest.kind == "release":
            return self._switch_to(tree, () if running is None else running.drivers, present)
        if running is None:
            raise UpdateRefused("found no release that the driver could go with: install a release first")
        replaced = None if present.kept is None else present.kept.installed.tree
        return self._switch_to(
            running.base, [*(one for one in running.drivers if one != replaced), tree], present
        )

    def prepare_undoing(self, kept: Version, present: BeforeSwitch) -> Switch:
        """As `KindOfUpdate.prepare_undoing`. Drivers and releases that came since then stay."""
        running, before = self._running(), kept.switch.before.trees
        if running is None or not before:
            raise UpdateRefused("found no release of before")
        if kept.installed.kind == "release":
            return self._switch_to(before[0], running.drivers, present)
        drivers = [one for one in running.drivers if one != kept.installed.tree]
        earlier = None if kept.previous is None else kept.previous.installed.tree
        return self._switch_to(running.base, [*drivers, *filter(None, [earlier])], present)

    def apply(self, name: str, switch: Switch, tell: Callable[[str], None]) -> None:  # noqa: ARG002 - as all kinds
        """As `KindOfUpdate.apply`."""
        release = switch.after.target or None
        if release is None or release == self._releases.state().last_good:
            self._releases.go_back()
        else:
            self._releases.switch(release)
        try:
            if self._releases.release_of(self._machine.gateway.look().pid) == release:
                return  # the launcher or a power cut has seen to it
        except NoAnswer:
            pass
        self._machine.gateway.restart()

    def absence(self, switch: Switch, look: GatewaySnapshot | None) -> str:
        """As `KindOfUpdate.absence`."""
        release, state = switch.after.target or None, self._releases.state()
        if state.current != release:
            raise UpdateFailed(state.returned or "somebody has put another release in its place")
        running = release if look is None else self._releases.release_of(look.pid)
        if running != release:
            return f"the gateway runs {_named(running)}, expected {_named(release)}"
        if look is not None and state.is_on_trial and self._machine.locations.is_installed:
            agent = self._machine.gateway.agent_pid()
            if agent is None or self._releases.release_of(agent) != release:
                return "the agent of this release does not run: no further update would come"
        return ""

    def keep(self) -> None:
        """As `KindOfUpdate.keep`."""
        if returned := self._releases.state().returned:
            raise UpdateFailed(returned)
        self._releases.keep()

    def _running(self) -> Release | None:
        if not self._machine.gateway.restart_command:
            raise UpdateRefused(
                "a gateway that was started by hand cannot change its release: run it as the service, or "
                "give the installer a command with --restart"
            )
        self._releases.begin()
        current = self._releases.state().current
        return None if current is None else self._releases.describe(current)

    def _switch_to(self, base: str, drivers: Sequence[str], present: BeforeSwitch) -> Switch:
        machine = self._machine
        release = self._releases.prepare(
            machine.store.tree(base), [machine.store.tree(one) for one in drivers]
        )
        checked = machine.checker.check(self._releases.python_of(release))
        refuse_faults(checked, f"for release {checked.release} the configuration", present=present.checked)
        return Switch(before=self._side(self._releases.state().current), after=self._side(release))

    def _side(self, release: str | None) -> Side:
        if release is None:
            return Side()
        described = self._releases.describe(release)
        return Side(target=release, trees=(described.base, *described.drivers))


def _named(release: str | None) -> str:
    return "no release of the fleet" if release is None else f"release {release[:12]}"
