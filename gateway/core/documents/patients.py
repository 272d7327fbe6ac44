"""Types and interfaces for the assignment of devices to patients, as used by document maps."""

from __future__ import annotations

import enum
from collections.abc import Mapping, Sequence
from typing import Any, Final, NamedTuple, Protocol, runtime_checkable

import msgspec

from gateway.core.documents.clinical_identity import Identifier, Match


class Patient(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A patient's identity from the hospital's messages. Must never appear in a log, metric or status."""

    number: str  # PID-3.1
    authority: str = ""  # PID-3.4: assigning authority; the same number at two hospitals means two patients
    authority_id: str = ""  # PID-3.4.2: the authority's object identifier or address, if any
    authority_type: str = ""  # PID-3.4.3: the type of `authority_id`, such as ISO
    family: str = ""
    given: str = ""
    birth: str = ""  # YYYYMMDD
    sex: str = ""
    visit: str = ""  # PV1-19.1
    # the authority under which the first release stored a patient whose authority has no name
    older_authority: str = ""

    def __repr__(self) -> str:
        """Omit all personal data."""
        return "Patient(…)"

    @property
    def identifier(self) -> Identifier:
        """The patient's number, for comparisons."""
        return Identifier(self.number, self.authority, self.authority_id)

    def is_same(self, other: Patient) -> bool:
        """Return whether both records identify the same patient."""
        return self.identifier.compare(other.identifier) is Match.SAME or any(
            one.older_authority and Identifier(one.number, one.older_authority) == another.identifier
            for one, another in ((self, other), (other, self))
        )


FIELDS: Final = {
    "patient_number": "number",
    "patient_authority": "authority",
    "patient_authority_id": "authority_id",
    "patient_authority_type": "authority_type",
    "patient_family": "family",
    "patient_given": "given",
    "patient_birth": "birth",
    "patient_sex": "sex",
    "patient_visit": "visit",
}
"""Maps the patient field names that document maps use to attributes of `Patient`."""


class Event(enum.Enum):
    """What happened to a patient."""

    ARRIVES = "arrives"
    MOVES = "moves"
    RETURNS = "returns"  # a transfer or discharge is cancelled
    LEAVES = "leaves"
    CHANGES = "changes"  # the patient's details are updated
    IS_MERGED = "is merged"  # an old patient number is retired


class Admission(NamedTuple):
    """An admission, transfer or discharge event extracted from a message."""

    event: Event
    name: str  # message type for display, such as ADT^A01
    patient: Patient
    place: str  # patient location, such as ICU^3^A^CLINIC; empty if not given
    at_ns: int | None  # None if the message has no time with a time zone
    old: Patient | None = None  # in a merge, the identity that is retired
    part: Any = None  # the message part that contains this event, for `DocumentKind.select`


@runtime_checkable
class AdmissionKind(Protocol):
    """A `DocumentKind` with messages about admissions, transfers and discharges."""

    @property
    def admissions_where(self) -> Mapping[str, str]:
        """The filter that selects these messages, in the form of a route's `where`."""
        ...

    def admissions(self, data: bytes) -> Sequence[Admission]:
        """Return an event for each patient in the message.

        Raises ValueError with a message that omits the content.
        """
        ...


class AssignedPatients(Protocol):
    """The history of device-to-patient assignments."""

    def patient_of(self, device: str, time_ns: int) -> Patient | None:
        """Return the patient assigned to the device at that time, or None if there is no record of one.

        Thread-safe.
        """
        ...
