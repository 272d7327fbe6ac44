"""The installer, which first resumes any interrupted update and then handles one request at a time."""

from __future__ import annotations

import contextlib
import logging
import shutil
from collections.abc import Iterator
from typing import Final

import msgspec

from gateway.core.errors import GatewayError, StorageError
from gateway.disk.atomic_file import AtomicFile
from gateway.fleet import window_waiver
from gateway.fleet.errors import FleetError, SourceUnavailableError, UpdateRejectedError
from gateway.fleet.install_request import InstallerStatus, InstallRequest
from gateway.fleet.installer.configuration_update import SNAPSHOTS, ConfigurationUpdate
from gateway.fleet.installer.firmware_update import FirmwareUpdate
from gateway.fleet.installer.kind import UpdateHandler
from gateway.fleet.installer.machine import Machine, make_public_folder
from gateway.fleet.installer.maps_update import MapsUpdate
from gateway.fleet.installer.preparing import Preparation
from gateway.fleet.installer.progress import UNKNOWN_SLOT, Progress
from gateway.fleet.installer.record import Job, Record, RecordFile, Side, Switch, Version, slot_of
from gateway.fleet.installer.release_update import ReleaseUpdate
from gateway.fleet.installer.request_file import RequestFile
from gateway.fleet.installer.rules import UpdatePostponedError, is_resolved
from gateway.fleet.installer.steps import Steps, describe_error
from gateway.fleet.manifest import Kind
from gateway.fleet.report import Phase, Update

_log = logging.getLogger("gateway.fleet")

INTERRUPTIONS_MAX: Final = 10  # per update; beyond this, the update itself may be causing them
ROLLBACK_ORDER_FILE: Final = (
    "go-back"  # file in which root gives a running installer the roll-out number to roll back
)
ROLLBACK_TIMEOUT_S: Final = 600.0  # time allowed for that rollback
BY_SERVER: Final = "the fleet server"
BY_ROOT: Final = "an administrator"
_INTERRUPTED: Final = f"the installer was interrupted more than {INTERRUPTIONS_MAX} times"


class InstallerBusyError(UpdateRejectedError):
    """Another installer is already running."""


class Installer:
    """Installs and rolls back updates. Public methods block and can raise `FleetError`."""

    def __init__(self, machine: Machine) -> None:
        self._machine: Final = machine
        releases = ReleaseUpdate(machine)
        self._kinds: Final[dict[Kind, UpdateHandler]] = {
            "release": releases,
            "driver": releases,
            "maps": MapsUpdate(machine),
            "configuration": ConfigurationUpdate(machine),
            "firmware": FirmwareUpdate(machine),
        }
        self._preparation: Final = Preparation(machine, self._kinds)
        self._requests: Final = RequestFile(machine)
        self._order: Final = AtomicFile(machine.filesystem, machine.locations.installer / ROLLBACK_ORDER_FILE)
        self._progress: Progress
        self._steps: Steps

    def run(self) -> InstallerStatus:
        """Process requests until none are left.

        Rejected and failed updates are reported in the returned status.
        """
        with self._locked():
            self._resume()
            self._record_package_install()
            while self._accept_request():
                self._process_request()
            return self._progress.record.status()

    def roll_back(self, kind: Kind, name: str = "") -> Update:
        """Roll back the version on probation, or else the kept one, regardless of its policy.

        For use by root.
        """
        try:
            with self._locked():
                self._resume(unless_it_is=(kind, name))
                return self._undo_for_root(kind, name)
        except InstallerBusyError:
            job = self._read_record().job
            if job is None or not _matches(job.version, kind, name) or job.is_undoing:
                raise
            return self._request_rollback(job)

    # Requests

    def _accept_request(self) -> bool:
        """Move the agent's next request into the record, and return whether there was one."""
        try:
            request = self._requests.read()
        except FleetError as error:
            self._progress.change(trouble=str(error))
            self._requests.remove(None)
            return False
        if request is not None:
            self._progress.change(request=request, interruptions=0, trouble="")
            self._requests.remove(request)
        return request is not None

    def _resume(self, unless_it_is: tuple[Kind, str] | None = None) -> None:
        """Resume interrupted work. `unless_it_is` names an update that root wants rolled back instead."""
        progress = self._progress
        request, job = progress.record.request, progress.record.job
        if request is None and job is None:
            return
        if request is not None:
            self._requests.remove(request)
        with contextlib.suppress(StorageError, OSError):  # a rollback must not depend on storing this count
            progress.change(interruptions=progress.record.interruptions + 1, trouble="")
        if job is not None and job.step in {"switch", "watch"} and not job.is_undoing:
            if unless_it_is is not None and _matches(job.version, *unless_it_is):
                self._steps.start_rollback(job, f"requested by {BY_ROOT}", is_ordered=True)
            elif progress.record.interruptions > INTERRUPTIONS_MAX:
                self._steps.start_rollback(job, _INTERRUPTED)
        self._process_request()

    def _process_request(self) -> None:
        request = self._progress.record.request
        if request is not None:
            {"install": self._install, "go_back": self._undo, "refresh": self._refresh}[request.action](
                request
            )
            self._progress.change(request=None)
        try:
            self._steps.finish()
        except (GatewayError, OSError) as error:
            with contextlib.suppress(StorageError, OSError):  # the caller reports the original error
                self._progress.change(trouble=f"the installer cannot continue: {describe_error(error)}")
            raise
        self._remove_unused_files()

    def _install(self, request: InstallRequest) -> None:
        progress, slot = self._progress, UNKNOWN_SLOT
        if is_resolved(progress.record, request):
            return

        def end(phase: Phase, reason: str) -> None:
            error_text = reason if slot == UNKNOWN_SLOT and phase == "refused" else ""
            progress.report_phase(
                slot, request.rollout, request.attempt, phase, reason, request=None, trouble=error_text
            )

        try:
            if progress.record.interruptions > INTERRUPTIONS_MAX:
                raise UpdateRejectedError(_INTERRUPTED)
            progress.report_phase(slot, request.rollout, request.attempt, "installing")
            verified = self._preparation.verify()
            offers = (*verified.offers, *verified.fallbacks)
            offer = next((offer for offer in offers if offer.rollout.number == request.rollout), None)
            if offer is None:
                raise UpdateRejectedError(
                    f"the signed plan of the group {verified.plan.group} has no roll-out {request.rollout}"
                )
            slot = slot_of(offer.rollout.kind, offer.rollout.name)
            job = self._preparation.job_for(offer, verified, request, progress.record)
        except (UpdatePostponedError, SourceUnavailableError) as error:
            end("retrying", str(error))
        except (GatewayError, OSError) as error:
            end("refused", describe_error(error))
        else:
            progress.report_phase(slot, request.rollout, request.attempt, "installing", request=None, job=job)
            window_waiver.withdraw(self._machine.locations, request.rollout)

    def _refresh(self, _request: InstallRequest) -> None:
        try:
            self._preparation.verify()
        # after a group change, the agent has not downloaded the new group's plan yet
        except SourceUnavailableError as error:
            _log.info("the inbox is incomplete", extra={"reason": str(error)})
        except (GatewayError, OSError) as error:
            self._progress.change(trouble=describe_error(error))

    # Rollback

    def _undo(self, request: InstallRequest) -> None:
        record = self._progress.record
        version = next(
            (
                candidate
                for candidate in record.kept.values()
                if candidate.installed.rollout == request.rollout
            ),
            None,
        )
        if version is None:
            return  # the roll-out was never installed, or is already rolled back
        if version.policy.may_return:
            self._start_rollback(version, request.by or BY_SERVER)
        else:
            self._report_kept_version(
                version, "kept", "cannot roll back: the signed policy does not allow it"
            )

    def _undo_for_root(self, kind: Kind, name: str) -> Update:
        record = self._progress.record
        matches = [candidate for candidate in record.kept.values() if _matches(candidate, kind, name)]
        if len(matches) != 1:
            titles = ", ".join(candidate.title for candidate in record.kept.values()) or "nothing"
            raise FleetError(
                f"found {f'{kind} {name}'.strip()}, expected one of the updates that the fleet has "
                f"installed: {titles}"
            )
        self._start_rollback(matches[0], BY_ROOT)
        self._process_request()
        return self._progress.record.updates[matches[0].slot]

    def _start_rollback(self, version: Version, by: str) -> None:
        try:
            job = self._preparation.job_for_rollback(version, attempt=self._attempt_of(version), by=by)
        except (GatewayError, OSError) as error:
            self._report_kept_version(version, "kept", f"cannot roll back: {describe_error(error)}")
        else:
            self._report_kept_version(version, "installing", f"rolling back: {job.reason}", job)

    def _report_kept_version(
        self, version: Version, phase: Phase, reason: str, job: Job | None = None
    ) -> None:
        self._progress.report_phase(
            version.slot,
            version.installed.rollout,
            self._attempt_of(version),
            phase,
            reason,
            request=None,
            job=job,
        )

    def _attempt_of(self, version: Version) -> int:
        update = self._progress.record.updates.get(version.slot)
        return update.attempt if update is not None and update.rollout == version.installed.rollout else 1

    def _request_rollback(self, job: Job) -> Update:
        """Ask the running installer to roll back `job`, and wait until it has finished."""
        machine = self._machine
        self._order.write(b"%d" % job.version.installed.rollout)
        try:
            deadline_s = machine.monotonic_s() + ROLLBACK_TIMEOUT_S
            while (record := self._read_record()).job is not None and record.job.version == job.version:
                if machine.monotonic_s() > deadline_s:
                    raise FleetError(
                        f"{job.version.title} was not rolled back within {ROLLBACK_TIMEOUT_S:g} s: see the "
                        "installer's log"
                    )
                machine.sleep(1)
        finally:
            self._order.path.unlink(missing_ok=True)
        return record.updates[job.version.slot]

    def _rollback_requested_by(self, job: Job) -> str:
        rollout, request = job.version.installed.rollout, self._requests.peek()
        if self._order.read() == b"%d" % rollout:
            return BY_ROOT
        is_requested = request is not None and (request.action, request.rollout) == ("go_back", rollout)
        return (
            (request.by or BY_SERVER)
            if request is not None and is_requested and job.version.policy.may_return
            else ""
        )

    # Housekeeping

    def _record_package_install(self) -> None:
        """Record that a Debian package installed by root has replaced the release from a roll-out."""
        kept_versions, releases = self._progress.record.kept, self._machine.releases
        last_good = releases.state().last_good
        if "release" not in kept_versions or last_good is None:
            return
        recorded, actual = kept_versions["release"], releases.describe(last_good)
        if actual.base != recorded.installed.tree:
            installed = msgspec.structs.replace(
                recorded.installed,
                version=actual.version,
                tree=actual.base,
                rollout=0,
                since_ms=max(0, self._machine.now_ms()),
            )
            switch = Switch(before=Side(), after=Side(target=last_good, trees=(actual.base, *actual.drivers)))
            packaged = msgspec.structs.replace(
                recorded.without_rollback(), installed=installed, switch=switch
            )
            self._progress.change(kept={**kept_versions, "release": packaged})

    @contextlib.contextmanager
    def _locked(self) -> Iterator[None]:
        machine, folder = self._machine, self._machine.locations.installer
        try:
            make_public_folder(machine.filesystem, folder.parent)
            machine.filesystem.make_directory(folder)
            folder.chmod(0o700)
            try:
                lock = machine.filesystem.lock(folder / "lock")
            except StorageError:
                job = self._read_record().job
                suffix = "" if job is None else f": {job.version.title}"
                raise InstallerBusyError(
                    f"another update is in progress{suffix}; only one can run at a time"
                ) from None
            with contextlib.closing(lock):
                self._order.path.unlink(missing_ok=True)
                self._progress = Progress(machine)
                self._steps = Steps(machine, self._progress, self._kinds, self._rollback_requested_by)
                yield
        except (StorageError, OSError) as error:
            hint = "; try again with sudo" if isinstance(error, PermissionError) else ""
            raise FleetError(f"the installer cannot continue: {describe_error(error)}{hint}") from error

    def _read_record(self) -> Record:
        return RecordFile(self._machine.filesystem, self._machine.locations).read()

    def _remove_unused_files(self) -> None:
        """Remove the files that are neither in use nor needed for a rollback. Leftover files are harmless."""
        machine, sides = self._machine, self._progress.record.sides()
        trees = {tree for side in sides for tree in side.trees}
        try:
            for path in (machine.locations.installer / SNAPSHOTS).glob("*"):
                if all(side.target != path.name for side in sides):
                    path.unlink()
            for path in machine.locations.unpacked_dir.glob("*"):
                if path.name not in trees:
                    shutil.rmtree(path)
            if machine.locations.store.is_dir():
                machine.releases.collect()
                machine.store.collect(trees | machine.releases.trees_in_use())
        except (GatewayError, OSError) as error:
            _log.warning("cannot remove unused files", extra={"reason": describe_error(error)})


def _matches(version: Version, kind: Kind, name: str) -> bool:
    return version.installed.kind == kind and name in {"", version.installed.name}
