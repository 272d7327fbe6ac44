"""Firmware updates, which apply to every board whose `firmware: folder` matches the update's name."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import Final

from gateway.change.evaluation import HEALTH_TIMEOUT_S_MAX
from gateway.change.snapshot import GatewaySnapshot
from gateway.core.firmware import FirmwareState
from gateway.fleet.errors import UpdateRejectedError
from gateway.fleet.installer.checker import raise_on_errors
from gateway.fleet.installer.kind import BeforeSwitch, UpdateFailedError, UpdateHandler
from gateway.fleet.installer.machine import Machine, symlink_target
from gateway.fleet.installer.record import Side, Switch, Version
from gateway.fleet.installer.rules import UpdatePostponedError
from gateway.fleet.installer.running_gateway import GatewayRequestError
from gateway.fleet.manifest import Manifest

BUSY_S_MAX: Final = 48 * 3600  # a board's own probation may last a day, and its restart waits for a condition
POLL_INTERVAL_S: Final = 1.0


class FirmwareUpdate(UpdateHandler):
    """Updates boards one at a time. The driver sends the image, and each board runs its own probation."""

    def __init__(self, machine: Machine) -> None:
        self._machine: Final = machine

    def prepare(self, manifest: Manifest, present: BeforeSwitch) -> Switch:
        """Unpack and check the firmware images, and return the switch to them."""
        tree = self._machine.unpack(manifest)
        return self._plan_switch(manifest.name, self._machine.folder_of(tree), (tree.digest,), present)

    def prepare_rollback(self, version: Version, present: BeforeSwitch) -> Switch:
        """Prepare the switch back to the firmware that preceded `version`."""
        before = version.switch.before
        if not before.target:
            raise UpdateRejectedError("the previous firmware did not come from the fleet: publish its image")
        return self._plan_switch(version.installed.name, Path(before.target), before.trees, present)

    def apply(self, name: str, switch: Switch, on_progress: Callable[[str], None]) -> None:
        """Send the images of `switch.after` to the boards, and return once every board has kept its image."""
        link = self._link(name)
        self._machine.set_symlink(link, switch.after.target, by_way_of=link.with_name(".new"))
        for device, version in switch.after.boards.items():
            state = self._wait_until_idle(device, on_progress)
            if state.version == version:
                continue
            if not switch.after.target:
                raise UpdateFailedError(
                    f"{device} stays at version {state.version}: the fleet has no image for version {version}"
                )
            self._machine.gateway.send_firmware(device, version)
            self._wait_until_idle(device, on_progress, version)

    def not_running_reason(self, switch: Switch, snapshot: GatewaySnapshot | None) -> str:
        """Return why a board is not running its new firmware, or an empty string."""
        for device, version in switch.after.boards.items() if snapshot is not None else ():
            try:
                state = self._machine.gateway.firmware(device)
            except GatewayRequestError as error:
                return str(error)
            if state.is_busy or state.version != version:
                detail = state.progress if state.is_busy else f"found version {state.version or 'none'}"
                return f"{device}: {detail}, expected version {version}"
        return ""

    def _plan_switch(self, name: str, images: Path, trees: tuple[str, ...], present: BeforeSwitch) -> Switch:
        machine, link = self._machine, self._link(name)
        raise_on_errors(present.checked, "the configuration")
        checked = machine.checker.check(machine.python(), firmware=(link, images))
        raise_on_errors(checked, "the firmware")
        if not checked.boards:
            raise UpdateRejectedError(
                f"found no board for this firmware, expected a device with `firmware: {{folder: {link}}}`"
            )
        running = {board.device: self._version_of(board.device) for board in checked.boards}
        previous_trees = () if present.kept is None else present.kept.switch.after.trees
        return Switch(
            before=Side(target=symlink_target(link), trees=previous_trees, boards=running),
            after=Side(
                target=str(images),
                trees=trees,
                boards={board.device: board.version for board in checked.boards},
            ),
        )

    def _version_of(self, device: str) -> str:
        try:
            state = self._machine.gateway.firmware(device)
        except GatewayRequestError as error:
            raise UpdatePostponedError(str(error)) from error
        if state.is_busy or not state.version:
            raise UpdatePostponedError(
                f"{device}: {state.progress}" if state.is_busy else f"{device} does not report its version"
            )
        return state.version

    def _wait_until_idle(
        self, device: str, on_progress: Callable[[str], None], expected_version: str = ""
    ) -> FirmwareState:
        """Wait until the board is idle and reports a version, which must equal `expected_version` if that is
        given.
        """
        machine = self._machine
        started_s = active_s = machine.monotonic_s()
        while True:
            try:
                state = machine.gateway.firmware(device)
                detail = state.progress if state.is_busy else f"found version {state.version or 'none'}"
            except GatewayRequestError as error:
                state, detail = FirmwareState(), str(error)
            now_s = machine.monotonic_s()
            if state.is_busy:
                active_s = now_s
                on_progress(f"{device}: {detail}")
            elif expected_version and state.fault:
                raise UpdateFailedError(f"{device}: {state.fault}")
            elif state.version and expected_version in {"", state.version}:
                return state
            if now_s - active_s > HEALTH_TIMEOUT_S_MAX or now_s - started_s > BUSY_S_MAX:
                raise UpdateFailedError(
                    f"{device} did not finish within {now_s - started_s:,.0f} s: {detail}"
                )
            machine.sleep(POLL_INTERVAL_S)

    def _link(self, name: str) -> Path:
        return self._machine.locations.firmware.absolute() / name
