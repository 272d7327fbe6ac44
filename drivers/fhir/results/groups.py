"""The entries of a transaction that are replaced as a unit, such as the lines of one observation."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field
from enum import Enum
from typing import Final

from drivers.fhir.definitions.resource import Resource
from drivers.fhir.results.identity import (
    KEY,
    KEY_AND_TIME,
    READING,
    TEXT,
    WITHDRAWN,
    comparable_value,
    identifier_value,
    is_legacy,
    observed_value,
    order_numbers,
    section_of,
    targets,
    time_of,
)
from drivers.fhir.updates.event_times import EventTime
from drivers.fhir.updates.instructions import BundleEntry, shared_instructions, update_instructions

OBSERVATION: Final = "Observation"
REPORT: Final = "DiagnosticReport"
ORDER: Final = "ServiceRequest"
SPECIMEN: Final = "Specimen"


class Revision(Enum):
    """How the sender relates a result to an earlier one: the map's instruction `revision`."""

    NONE = ""
    STATUS = "status"  # withdraws or finalises a result, and does not change its time
    REPORT = "report"  # only its report is marked as corrected, so it may also be an additional result
    CORRECTION = "correction"  # may also change the time


class Effect(Enum):
    """What a message does to the content of a stored result or report. See `versions.py`."""

    STATUS = "status"
    ADDS = "adds"
    REPLACES = "replaces"


CORRECTIONS: Final = frozenset({Revision.CORRECTION, Revision.REPORT})
CANCELLED: Final = "cancelled"
VOID: Final = frozenset({CANCELLED, WITHDRAWN})
UNFINISHED: Final = frozenset({"registered", "partial", "preliminary"})
ENDED: Final = frozenset({"revoked", "completed", "entered-in-error"})  # the final statuses of an order


@dataclass(eq=False)
class Group:
    """The entries with the same patient, key and time, and the stored resources that they replace."""

    type_: str
    subject: str  # fullUrl of the Patient entry; empty without one
    entries: list[BundleEntry] = field(default_factory=list)
    stored: list[Resource] = field(default_factory=list)
    obsolete: list[Resource] = field(default_factory=list)  # omitted results
    # for a report: the stored results that are cancelled with it
    cancelled: list[Resource] = field(default_factory=list)
    # for a report: paths of the readings that it omits, which stay valid because another report lists them
    unlisted: set[str] = field(default_factory=set)
    # for a correction or cancellation: the values with another time that equal the one which it replaces
    equal: list[Resource] = field(default_factory=list)
    siblings: list[Resource] = field(default_factory=list)  # further services that take an order's status
    later_status: str = ""  # the status that a newer message gave it, its whole order or its report
    is_late: bool = False  # the server has a newer version, which is kept
    # for an older version that was sent again: its OBR-22, which takes the place of MSH-7
    backdated: EventTime | None = None
    repeats: Resource | None = None  # the stored reading that it only repeats under another number
    effect: Effect = Effect.STATUS
    is_whole: bool = False  # for a report: it replaces all stored results, or all texts
    is_partial: bool = False  # for a report: it omits stored results, other than addenda, that stay
    # the stored addenda that stay beside this text, and may have the identifiers that the map gives it
    addenda: list[Resource] = field(default_factory=list)
    note: str = ""  # for the first line of a text: what its correction has dropped. See `addenda.py`
    report: Group | None = None  # the report that refers to it
    members: list[Group] = field(default_factory=list)  # for a report: its observations, specimens and order

    @property
    def resource(self) -> Resource:
        """The first entry's resource."""
        resource: Resource = self.entries[0]["resource"]
        return resource

    @property
    def time(self) -> str:
        """The observation time, or an empty string."""
        return time_of(self.resource)

    @property
    def key(self) -> str:
        """The identifier value that does not depend on the observation time."""
        return identifier_value(self.resource, KEY)

    @property
    def revision(self) -> Revision:
        """The strongest revision among the entries."""
        named = self.instruction("revision")
        kinds = Revision.CORRECTION, Revision.REPORT, Revision.STATUS
        return next((kind for kind in kinds if kind.value in named), Revision.NONE)

    @property
    def revises(self) -> bool:
        """Whether it corrects, finalises, cancels or withdraws something that was sent before."""
        is_text = bool(identifier_value(self.resource, TEXT))
        is_revised = self.revision in {Revision.CORRECTION, Revision.STATUS} or (
            self.revision is Revision.REPORT
            and (is_text or self.time in {"", self.report.time if self.report else ""})
        )
        return (
            is_revised
            or self.resource.get("status") in VOID
            or any(item.revises for item in self.observations)
        )

    @property
    def is_unverified(self) -> bool:
        """Whether it has values that are not final, but that no later version will replace (OBX-11 R)."""
        if self.type_ == REPORT:
            return any(item.is_unverified for item in self.observations)
        is_preliminary = self.resource.get("status") == "preliminary"
        return is_preliminary and bool(observed_value(self.resource)) and not self.instruction("provisional")

    @property
    def is_provisional(self) -> bool:
        """Whether a later version is expected to replace it."""
        status = self.resource.get("status")
        is_implied = status == "unknown" and any(item.is_provisional for item in self.observations)
        return (status in UNFINISHED or is_implied) and not self.is_unverified

    @property
    def repeats_results(self) -> bool:
        """Whether it is one of several versions of a report, each of which may repeat the final results."""
        results = self.observations
        is_panel = len({item.key for item in results}) > 1 and any(
            item.instruction("released") for item in results
        )
        return is_panel or any(item.is_provisional or item.revision is not Revision.NONE for item in results)

    @property
    def cancels_own_time(self) -> bool:
        """Whether only OBX-11 X says that its OBX-14 has no value, as for the next point of a series."""
        is_unmarked = self.revision is Revision.NONE and not (self.report and self.report.cancels_results)
        is_cancelled = self.type_ == OBSERVATION and self.resource.get("status") == CANCELLED
        return is_cancelled and is_unmarked and not self.instruction("inherits-time")

    @property
    def is_reading(self) -> bool:
        """Whether it is a device's value, or a report of such values."""
        return any(identifier_value(item.resource, READING) for item in (self, *self.observations))

    @property
    def observations(self) -> list[Group]:
        """The observations of a report."""
        return [member for member in self.members if member.type_ == OBSERVATION]

    @property
    def earlier_reports(self) -> list[Resource]:
        """The stored versions of the report that refers to this group."""
        return self.report.stored if self.report else []

    @property
    def cancels_results(self) -> bool:
        """Whether this is a cancelled report, which cancels the results that it does not state."""
        return self.type_ == REPORT and self.resource.get("status") == CANCELLED

    @property
    def replaces_conclusion(self) -> bool:
        """Whether this is a version of a report whose conclusion replaces the stored one, even if empty."""
        is_final = self.resource.get("status") == "final" or self.revision is Revision.CORRECTION
        if self.is_partial:
            return False  # the stored comment may be about the results that stay
        is_declared = self.is_whole and bool(self.instruction("set"))
        return self.effect is Effect.REPLACES and (is_final or is_declared)

    def is_same_section(self, stored: Resource) -> bool:
        """Return False for another section of a text, which can have the same identifiers."""
        if self.type_ != OBSERVATION:
            return True
        section = section_of(stored)
        return section == section_of(self.resource) or (not section and is_legacy(stored))

    def has_value(self, stored: Resource) -> bool:
        """Return whether a stored line has one of the group's values, however a map formatted it."""
        value = comparable_value(stored)
        return any(value == comparable_value(entry["resource"], like=value) for entry in self.entries)

    def is_at_time_of(self, stored: Resource) -> bool:
        """Return whether a stored resource has the group's key and time."""
        return identifier_value(stored, KEY_AND_TIME) == identifier_value(self.resource, KEY_AND_TIME)

    def instruction(self, name: str) -> list[str]:
        """Return the distinct values that the entries have for an instruction of the map."""
        values: list[str] = []
        for entry in self.entries:
            values += shared_instructions(entry).get(name, ())
        return list(dict.fromkeys(values)) if len(values) > 1 else values


def group_entries(entries: Sequence[BundleEntry]) -> list[Group]:
    """Group the entries that have the identifiers of results, and link each group to its report."""
    groups: dict[tuple[str, str, str], Group] = {}
    by_url: dict[object, Group] = {}
    for entry in entries:
        resource = entry.get("resource")
        if not isinstance(resource, dict) or not update_instructions(entry):
            continue
        type_, key_and_time = resource.get("resourceType"), identifier_value(resource, KEY_AND_TIME)
        if key_and_time and type_ in (OBSERVATION, REPORT, ORDER, SPECIMEN):
            subject = next(iter(targets(resource, "subject")), "")
            if type_ == ORDER and subject:  # one placer order can have several filler orders
                key_and_time += str(sorted(order_numbers(resource, "FILL")))
            elif type_ == OBSERVATION:
                key_and_time += section_of(resource)
            group = groups.setdefault((type_, subject, key_and_time), Group(type_, subject))
            group.entries.append(entry)
            by_url[entry.get("fullUrl")] = group
    for report in (group for group in groups.values() if group.type_ == REPORT):
        for entry in report.entries:
            for element in ("result", "specimen", "basedOn"):
                for url in targets(entry["resource"], element):
                    if (member := by_url.get(url)) is not None and member.report is None:
                        member.report = report
                        report.members.append(member)
    return list(groups.values())
