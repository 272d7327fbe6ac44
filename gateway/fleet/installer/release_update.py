"""Release and driver updates. Both create a new release, because each release includes the drivers."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

import msgspec

from gateway.change.snapshot import GatewaySnapshot
from gateway.core.oldest_peer import OLDEST_PEER, is_too_old
from gateway.fleet.errors import UpdateRejectedError
from gateway.fleet.host.record import Side, Switch, Version
from gateway.fleet.host.running_gateway import GatewayRequestError
from gateway.fleet.installer.checker import CheckFailedError, raise_on_errors
from gateway.fleet.installer.kind import BeforeSwitch, Draft, Terms, UpdateFailedError, UpdateHandler
from gateway.fleet.installer.machine import Machine
from gateway.fleet.manifest import Manifest
from gateway.fleet.releases.releases import Release


class ReleaseUpdate(UpdateHandler):
    """Installs releases and drivers.

    The `trees` of a `Side` are the release's base tree, then its drivers.
    """

    def __init__(self, machine: Machine) -> None:
        self._machine: Final = machine
        self._releases: Final = machine.releases

    def prepare(self, manifest: Manifest, present: BeforeSwitch) -> Switch:
        """Unpack the release or driver, build and check a release with it, and return the switch to that
        release.
        """
        base, *drivers = self._trees_with(manifest, present)
        return self._plan_switch(base, drivers, present)

    def draft(self, manifest: Manifest, present: BeforeSwitch) -> Draft:
        """Build a release with this update, and return `present.draft` with that release."""
        trees = self._trees_with(manifest, present)
        python = self._releases.python_of(self._build(trees[0], trees[1:]))
        return msgspec.structs.replace(present.draft, release=trees, python=python)

    def prepare_rollback(self, version: Version, present: BeforeSwitch) -> Switch:
        """Prepare the rollback of `version`.

        Other drivers and releases that were installed since then stay.
        """
        running, before = self._current_release(), version.switch.before.trees
        if running is None or not before:
            raise UpdateRejectedError("found no previous release")
        if version.installed.kind == "release":
            return self._plan_switch(before[0], running.drivers, present)
        drivers = [digest for digest in running.drivers if digest != version.installed.tree]
        earlier = None if version.previous is None else version.previous.installed.tree
        return self._plan_switch(running.base, [*drivers, *filter(None, [earlier])], present)

    def apply(self, name: str, switch: Switch, terms: Terms) -> None:  # noqa: ARG002 - unused
        """Make the release of `switch.after` current, and restart the gateway unless it already runs that
        release.
        """
        release = switch.after.target or None
        if release is None or release == self._releases.state().last_good:
            self._releases.roll_back()
        else:
            self._releases.switch(release)
        try:
            if self._releases.release_of(self._machine.gateway.snapshot().pid) == release:
                return  # the launcher or a power cut has already restarted it
        except GatewayRequestError:
            pass
        self._machine.gateway.restart()

    def not_running_reason(self, switch: Switch, snapshot: GatewaySnapshot | None) -> str:
        """Return why the gateway or its agent is not running the new release, or an empty string.

        Raises `UpdateFailedError` if the release is no longer the current one.
        """
        release, state = switch.after.target or None, self._releases.state()
        if state.current != release:
            raise UpdateFailedError(state.returned or "the release was replaced by another one")
        running = release if snapshot is None else self._releases.release_of(snapshot.pid)
        if running != release:
            return f"the gateway runs {_describe_release(running)}, expected {_describe_release(release)}"
        if snapshot is not None and state.is_on_probation and self._machine.locations.is_installed:
            agent = self._machine.gateway.agent_pid()
            if agent is None or self._releases.release_of(agent) != release:
                return "the agent of this release is not running, so no further updates would be received"
        return ""

    def keep(self) -> None:
        """Make the current release the last good one.

        Raises `UpdateFailedError` if the launcher has rolled it back.
        """
        if returned := self._releases.state().returned:
            raise UpdateFailedError(returned)
        self._releases.end_probation()

    def _current_release(self) -> Release | None:
        if not self._machine.gateway.restart_command:
            raise UpdateRejectedError(
                "a gateway that was started manually cannot change its release: run it as a service, or give "
                "the installer a restart command with --restart"
            )
        self._releases.ensure_first_release()
        current = self._releases.state().current
        return None if current is None else self._releases.describe(current)

    def _trees_with(self, manifest: Manifest, present: BeforeSwitch) -> tuple[str, ...]:
        running = self._current_release()
        trees = present.draft.release or (() if running is None else (running.base, *running.drivers))
        tree = self._machine.unpack(manifest).digest
        if manifest.kind == "release":
            return (tree, *trees[1:])
        if not trees:
            raise CheckFailedError(
                "found no release to add the driver to: install a release first", ("a release",)
            )
        replaced = None if present.kept is None else present.kept.installed.tree
        return (*(digest for digest in trees if digest != replaced), tree)

    def _build(self, base: str, drivers: Sequence[str]) -> str:
        store = self._machine.store
        return self._releases.prepare(store.tree(base), [store.tree(digest) for digest in drivers])

    def _plan_switch(self, base: str, drivers: Sequence[str], present: BeforeSwitch) -> Switch:
        release, draft = self._build(base, drivers), present.draft
        if is_too_old(version := self._releases.describe(release).version):
            raise UpdateRejectedError(
                f"found release {version}, but the fleet installs only {OLDEST_PEER} or later: "
                "install its package on the gateway instead"
            )
        python = self._releases.python_of(release)
        checked = self._machine.checker.check(python, draft.files, credentials=draft.credentials)
        raise_on_errors(
            checked, f"with release {checked.release}, the configuration", present=present.checked
        )
        return Switch(before=self._side(self._releases.state().current), after=self._side(release))

    def _side(self, release: str | None) -> Side:
        if release is None:
            return Side()
        described = self._releases.describe(release)
        return Side(target=release, trees=(described.base, *described.drivers))


def _describe_release(release: str | None) -> str:
    return "a release that is not managed by the fleet" if release is None else f"release {release[:12]}"
