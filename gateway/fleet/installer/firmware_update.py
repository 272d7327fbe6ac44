"""Firmware as an update, for each board whose `firmware: folder` is that of the update's name."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import Final

from gateway.change.snapshot import GatewaySnapshot
from gateway.change.trial import PATIENCE_S_MAX
from gateway.core.firmware import FirmwareState
from gateway.fleet.errors import UpdateRefused
from gateway.fleet.installer.checker import refuse_faults
from gateway.fleet.installer.kind import BeforeSwitch, KindOfUpdate, UpdateFailed
from gateway.fleet.installer.machine import Machine, target_of
from gateway.fleet.installer.record import Side, Switch, Version
from gateway.fleet.installer.rules import UpdatePostponed
from gateway.fleet.installer.running_gateway import NoAnswer
from gateway.fleet.manifest import Manifest

BUSY_S_MAX: Final = 48 * 3600  # a board's own trial may last a day, and its restart waits for its condition
LOOK_S: Final = 1.0


class FirmwareUpdate(KindOfUpdate):
    """One board after the other. The driver sends the image, and the board has a trial of its own."""

    def __init__(self, machine: Machine) -> None:
        self._machine: Final = machine

    def prepare(self, manifest: Manifest, present: BeforeSwitch) -> Switch:
        """As `KindOfUpdate.prepare`."""
        tree = self._machine.unpack(manifest)
        return self._switch_to(manifest.name, self._machine.folder_of(tree), (tree.digest,), present)

    def prepare_undoing(self, kept: Version, present: BeforeSwitch) -> Switch:
        """As `KindOfUpdate.prepare_undoing`."""
        before = kept.switch.before
        if not before.target:
            raise UpdateRefused("the firmware of before did not come from the fleet: publish its image")
        return self._switch_to(kept.installed.name, Path(before.target), before.trees, present)

    def apply(self, name: str, switch: Switch, tell: Callable[[str], None]) -> None:
        """As `KindOfUpdate.apply`. Returns when each board has kept its image."""
        link = self._link(name)
        self._machine.point_link(link, switch.after.target, by_way_of=link.with_name(".new"))
        for device, version in switch.after.boards.items():
            found = self._await_rest(device, tell)
            if found.version == version:
                continue
            if not switch.after.target:
                raise UpdateFailed(
                    f"{device} stays at version {found.version}: the fleet has no image of version {version}"
                )
            self._machine.gateway.send_firmware(device, version)
            self._await_rest(device, tell, version)

    def absence(self, switch: Switch, look: GatewaySnapshot | None) -> str:
        """As `KindOfUpdate.absence`."""
        for device, version in switch.after.boards.items() if look is not None else ():
            try:
                found = self._machine.gateway.firmware(device)
            except NoAnswer as error:
                return str(error)
            if found.is_busy or found.version != version:
                said = found.progress if found.is_busy else f"found version {found.version or 'none'}"
                return f"{device}: {said}, expected that it runs version {version}"
        return ""

    def _switch_to(self, name: str, images: Path, trees: tuple[str, ...], present: BeforeSwitch) -> Switch:
        machine, link = self._machine, self._link(name)
        refuse_faults(present.checked, "the configuration")
        checked = machine.checker.check(machine.python(), firmware=(link, images))
        refuse_faults(checked, "the firmware")
        if not checked.boards:
            raise UpdateRefused(
                f"found no board for it, expected a device with `firmware: {{folder: {link}}}`"
            )
        running = {board.device: self._version_of(board.device) for board in checked.boards}
        kept = () if present.kept is None else present.kept.switch.after.trees
        return Switch(
            before=Side(target=target_of(link), trees=kept, boards=running),
            after=Side(
                target=str(images), trees=trees, boards={one.device: one.version for one in checked.boards}
            ),
        )

    def _version_of(self, device: str) -> str:
        try:
            found = self._machine.gateway.firmware(device)
        except NoAnswer as error:
            raise UpdatePostponed(str(error)) from error
        if found.is_busy or not found.version:
            raise UpdatePostponed(
                f"{device}: {found.progress}" if found.is_busy else f"{device} does not tell its version"
            )
        return found.version

    def _await_rest(self, device: str, tell: Callable[[str], None], wanted: str = "") -> FirmwareState:
        """Until no update is under way and the board tells its version, which must be `wanted` if one is."""
        machine = self._machine
        began_s = active_s = machine.running_s()
        while True:
            try:
                found = machine.gateway.firmware(device)
                said = found.progress if found.is_busy else f"found version {found.version or 'none'}"
            except NoAnswer as error:
                found, said = FirmwareState(), str(error)
            now_s = machine.running_s()
            if found.is_busy:
                active_s = now_s
                tell(f"{device}: {said}")
            elif wanted and found.fault:
                raise UpdateFailed(f"{device}: {found.fault}")
            elif found.version and wanted in {"", found.version}:
                return found
            if now_s - active_s > PATIENCE_S_MAX or now_s - began_s > BUSY_S_MAX:
                raise UpdateFailed(f"{device} did not finish within {now_s - began_s:,.0f} s: {said}")
            machine.sleep(LOOK_S)

    def _link(self, name: str) -> Path:
        return self._machine.locations.firmware.absolute() / name
