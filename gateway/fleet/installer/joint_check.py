"""Checks an update alone, and if that fails, together with the rest of the desired state."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from typing import Final

from msgspec.structs import replace

from gateway.core.formatting import first_few
from gateway.fleet.errors import SourceUnavailableError, UpdateRejectedError
from gateway.fleet.host.record import Record, Switch, Version, slot_of
from gateway.fleet.installer.checker import CheckFailedError
from gateway.fleet.installer.kind import BeforeSwitch, UpdateHandler
from gateway.fleet.installer.prerequisites import JOINT_KINDS, find_prerequisites
from gateway.fleet.installer.rules import UpdatePostponedError
from gateway.fleet.manifest import KINDS, Kind, Manifest
from gateway.fleet.report import Installed, Wait


class JointCheck:
    """Prepares the switches of one job. Methods raise like those of `UpdateHandler`."""

    def __init__(
        self,
        kinds: Mapping[Kind, UpdateHandler],
        record: Record,
        present: BeforeSwitch,
        changes: Mapping[int, Manifest | Version],
    ) -> None:
        """`changes` has, by roll-out, the manifests to install or the kept versions to roll back."""
        self._kinds: Final = kinds
        self._record: Final = record
        self._present: Final = present
        self._changes: Final = changes
        self._missing: Final[set[int]] = set()  # the roll-outs that are not downloaded yet

    def switches(self, number: int, together: Collection[int]) -> dict[int, Switch]:
        """Return the switch of a roll-out, and of those in `together` that it needs, in installation order.

        Raises `UpdatePostponedError` if it needs other roll-outs, or if that is not known yet.
        """
        try:
            return {number: self._prepare(number, self._drafted(()))}
        except CheckFailedError as error:
            others = [other for other in self._ordered(self._changes) if other != number]
            needs = find_prerequisites(others, lambda numbers: self._passes(number, numbers))
            if not needs and self._missing:
                missing = self._ordered(self._missing)
                reason = f"it may need {self._titles(missing)}, which must be downloaded first: {error}"
                raise UpdatePostponedError(reason, Wait.PREREQUISITE, missing) from error
            if not needs and error.missing and isinstance(self._changes[number], Manifest):
                reason = (
                    f"it needs a roll-out that provides, or no longer uses, {first_few(error.missing, 3)}"
                )
                raise UpdatePostponedError(f"{reason}: {error}", Wait.PREREQUISITE) from error
            if not needs:
                raise
        members = self._ordered((*needs, number))
        reason = f"it needs {self._titles(needs)}"
        if set(needs) - set(together) or any(
            self._subject(member).kind not in JOINT_KINDS for member in members
        ):
            raise UpdatePostponedError(reason, Wait.PREREQUISITE, needs)
        try:
            return {
                member: self._prepare(member, self._drafted([other for other in members if other != member]))
                for member in members
            }
        except UpdateRejectedError as error:  # the fault is in another roll-out
            raise UpdatePostponedError(f"{reason}: {error}", Wait.PREREQUISITE, needs) from error

    def _passes(self, number: int, others: Sequence[int]) -> bool:
        try:
            present = self._drafted(others)
        except (SourceUnavailableError, UpdateRejectedError):  # reported when that roll-out is installed
            return False
        try:
            self._prepare(number, present)
        except CheckFailedError:
            return False
        return True

    def _drafted(self, numbers: Sequence[int]) -> BeforeSwitch:
        present = self._present
        for number in numbers:
            change, (handler, present) = self._changes[number], self._for_slot(number, present)
            try:
                if isinstance(change, Manifest):
                    present = replace(present, draft=handler.draft(change, present))
                else:
                    present = replace(present, draft=handler.draft_rollback(change, present))
            except SourceUnavailableError:
                self._missing.add(number)
                raise
        return present

    def _prepare(self, number: int, present: BeforeSwitch) -> Switch:
        change, (handler, present) = self._changes[number], self._for_slot(number, present)
        if isinstance(change, Manifest):
            return handler.prepare(change, present)
        return handler.prepare_rollback(change, present)

    def _for_slot(self, number: int, present: BeforeSwitch) -> tuple[UpdateHandler, BeforeSwitch]:
        subject = self._subject(number)
        kept = self._record.kept.get(slot_of(subject.kind, subject.name))
        return self._kinds[subject.kind], replace(present, kept=kept)

    def _subject(self, number: int) -> Manifest | Installed:
        change = self._changes[number]
        return change if isinstance(change, Manifest) else change.installed

    def _ordered(self, numbers: Collection[int]) -> tuple[int, ...]:
        subjects = {number: self._subject(number) for number in numbers}
        return tuple(
            sorted(numbers, key=lambda number: (KINDS.index(subjects[number].kind), subjects[number].name))
        )

    def _titles(self, numbers: Sequence[int]) -> str:
        return " and ".join(f"{item.kind} {item.name} {item.version}" for item in map(self._subject, numbers))
