"""Sealed images: RAUC writes the other slot, and the gateway's health decides whether that slot is good.

`prepare` is RAUC's `pre-install` handler. `confirm` runs at each boot, in place of `rauc status mark-good`.
"""

from __future__ import annotations

import subprocess
import time
from typing import Final, Literal

import msgspec

from gateway.change.baseline import Baseline
from gateway.change.snapshot import GatewaySnapshot, Probing
from gateway.change.trial import Outcome, Trial
from gateway.core.formats import FORMATS
from gateway.disk.filesystem import RealFileSystem
from gateway.disk.gateway_user import GatewayUser
from gateway.disk.whole import replace_file
from gateway.fleet.errors import FleetError, UpdateRefused
from gateway.fleet.installer.running_gateway import NoAnswer, RunningGateway
from gateway.fleet.locations import Locations

RAUC_S: Final = 60.0
LOOK_S: Final = 1.0


class _Trial(msgspec.Struct, frozen=True):
    """Two images read it in turn, so fields are only added."""

    bootname: str  # of the slot that ran when the other one was written
    baseline: Baseline


class _Status(msgspec.Struct):
    booted: str


class SealedImage:
    """Methods block, and raise `FleetError` and `OSError`."""

    def __init__(self, locations: Locations) -> None:
        self._trial: Final = locations.updates / "rauc.json"
        self._formats: Final = locations.updates / "formats.env"  # the gateway's unit reads it
        self._gateway: Final = RunningGateway(locations, GatewayUser.of(locations.state))

    def prepare(self, bootname: str) -> None:
        """Note what works now, and which formats this image reads. `bootname`: of the slot that runs."""
        if (trial := self._read_trial()) is not None and trial.bootname != bootname:
            raise UpdateRefused("this image is still on trial, and the other slot is its way back: try later")
        look, _ = self._look(Probing.ALL)
        if look is not None and look.cluster_trouble:
            raise UpdateRefused(f"{look.cluster_trouble}: update a member only while all are there")
        formats = ",".join(f"{name}={versions.newest}" for name, versions in FORMATS.items())
        self._trial.parent.mkdir(mode=0o755, exist_ok=True)
        for path, data in (
            (self._trial, msgspec.json.encode(_Trial(bootname, Baseline.of(look)))),
            (self._formats, f"EDGE_GATEWAY_FORMATS={formats}\n".encode()),
        ):
            replace_file(RealFileSystem(), path, data, mode=0o600)

    def confirm(self, *, healthy_s: float, patience_s: float) -> str:
        """Mark the slot that runs. A new image is watched first. Returns why it is bad, if it is."""
        trial = self._read_trial()
        is_new = trial is not None and trial.bootname != _booted()
        if trial is not None and is_new and (fault := self._watch(trial.baseline, healthy_s, patience_s)):
            _mark("bad")  # the notes stay: if it boots once more, it is still on trial
            return fault
        _mark("good")
        for path in (self._formats, self._trial):
            path.unlink(missing_ok=True)
        return ""

    def _watch(self, baseline: Baseline, healthy_s: float, patience_s: float) -> str:
        trial = Trial(baseline, healthy_s=healthy_s, patience_s=patience_s, now_s=time.monotonic())
        while True:
            look, absence = self._look(Probing.MISSING)
            if (verdict := trial.see(time.monotonic(), look, absence)).outcome is not Outcome.WAITING:
                return verdict.fault
            time.sleep(LOOK_S)

    def _look(self, probing: Probing) -> tuple[GatewaySnapshot | None, str]:
        try:
            return self._gateway.look(probing), ""
        except NoAnswer as error:
            return None, str(error)

    def _read_trial(self) -> _Trial | None:
        try:
            return msgspec.json.decode(self._trial.read_bytes(), type=_Trial)
        except FileNotFoundError:
            return None
        except msgspec.MsgspecError as error:
            raise FleetError(f"{self._trial} is damaged ({error}): remove it") from error


def _booted() -> str:
    try:
        return msgspec.json.decode(_rauc("status", "--output-format=json"), type=_Status).booted
    except msgspec.MsgspecError as error:
        raise FleetError(f"`rauc status` does not say which slot runs: {error}") from error


def _mark(state: Literal["good", "bad"]) -> None:
    _rauc("status", f"mark-{state}", "booted")


def _rauc(*words: str) -> str:
    command = ["rauc", *words]
    try:
        done = subprocess.run(command, capture_output=True, text=True, check=False, timeout=RAUC_S)  # noqa: S603 - fixed words
    except (OSError, subprocess.TimeoutExpired) as error:
        raise FleetError(f"`{' '.join(command)}` does not run: {error}") from error
    if done.returncode:
        raise FleetError(f"`{' '.join(command)}` says: {done.stderr.strip()}")
    return done.stdout
