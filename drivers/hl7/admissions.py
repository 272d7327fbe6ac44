"""Extracts patient locations from ADT messages (HL7 v2, chapter 3, "Patient administration")."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from datetime import datetime
from typing import Any, Final, TypeAlias

from drivers.hl7.wire.message import NULL, Message, unescape
from gateway.core.documents.document import DocumentKind
from gateway.core.documents.patients import Admission, Event, Patient
from gateway.pipeline.translate.documents.document_zone import NO_ZONE, default_zone, with_zone

EVENTS: Final[Mapping[str, Event]] = {
    "A01": Event.ARRIVES,
    "A04": Event.ARRIVES,  # registered as an outpatient
    "A06": Event.ARRIVES,  # an outpatient becomes an inpatient
    "A07": Event.ARRIVES,  # an inpatient becomes an outpatient
    "A22": Event.ARRIVES,  # back from a leave of absence
    "A02": Event.MOVES,
    "A17": Event.MOVES,  # two patients swap beds
    "A12": Event.RETURNS,  # a transfer is cancelled
    "A13": Event.RETURNS,  # a discharge is cancelled
    "A03": Event.LEAVES,
    "A11": Event.LEAVES,  # an admission is cancelled
    "A21": Event.LEAVES,  # a leave of absence begins
    "A08": Event.CHANGES,
    "A31": Event.CHANGES,
    "A46": Event.IS_MERGED,  # the patient's number changes
    "A47": Event.IS_MERGED,  # the patient's list of numbers changes
    **dict.fromkeys(("A18", "A30", "A34", "A36", "A39", "A40"), Event.IS_MERGED),
}
_FIELDS: Final = {
    "trigger": "MSH-9.2",
    "sender": "MSH-4.1",
    "sender_id": "MSH-4.2",
    "sender_type": "MSH-4.3",
    "sent": "MSH-7",
    "recorded": "EVN-2",
    "occurred": "EVN-6",
    "authority": "PID-3.4",
    "authority_id": "PID-3.4.2",
    "authority_type": "PID-3.4.3",
    "family": "PID-5.1",
    "given": "PID-5.2",
    "birth": "PID-7",
    "sex": "PID-8",
    "unit": "PV1-3.1",
    "room": "PV1-3.2",
    "bed": "PV1-3.3",
    "facility": "PV1-3.4",
}
_RETIRED_FIELDS: Final = {
    "authority": "MRG-1[{}].4",
    "authority_id": "MRG-1[{}].4.2",
    "authority_type": "MRG-1[{}].4.3",
}
RETIRED_NUMBERS_MAX: Final = 16  # retired numbers per patient in one message
_PATIENT_FIELDS: Final = ("number", "family", "given", "birth", "sex", "visit")
_Segments: TypeAlias = dict[str, tuple[str, ...]]


class AdmissionReader:
    """Reader that turns ADT messages into admission events."""

    def __init__(self, kind: DocumentKind, part: Callable[[_Segments, Message], Any]) -> None:
        self._kind: Final = kind
        self._part: Final = part
        self._selects: Final = {name: kind.select(path) for name, path in _FIELDS.items()}

    def read(self, data: bytes) -> Sequence[Admission]:
        """Return the admission events of all patients in a message.

        Raises ValueError with a message free of patient data.
        """
        first = self._kind.look(data)
        event = EVENTS.get(self._texts(first)["trigger"])
        if event is None:
            return ()
        parts = [self._part(segments, first.message) for segments in _patients(first.message)]
        return [admission for part in parts for admission in self._events_of(part, event)]

    def _texts(self, part: Any) -> dict[str, str]:
        texts = {name: _text(select(part)) for name, select in self._selects.items()}
        return texts | {"number": _number(part, "PID", 3), "visit": _number(part, "PV1", 19)}

    def _events_of(self, part: Any, event: Event) -> Iterator[Admission]:
        """Yield the events of one patient. A merge yields one event for each retired number."""
        texts = self._texts(part)
        if not texts["number"]:
            raise ValueError("found no PID-3, expected the patient's number")
        patient = Patient(**_authority(texts, "authority"), **{name: texts[name] for name in _PATIENT_FIELDS})
        location = "^".join(texts[name] for name in ("unit", "room", "bed", "facility")).rstrip("^")
        admission = Admission(
            event, f"ADT^{texts['trigger']}", patient, location, self._time(texts), part=part
        )
        if event is not Event.IS_MERGED:
            yield admission
            return
        merged = list(self._retired_patients(part, texts))
        if not merged:
            raise ValueError("found no MRG-1, expected the retired number")
        for old in merged:
            yield admission._replace(old=old)

    def _retired_patients(self, part: Any, texts: Mapping[str, str]) -> Iterator[Patient]:
        for repetition in range(1, RETIRED_NUMBERS_MAX + 1):
            old = {
                name: _text(self._kind.select(path.format(repetition))(part))
                for name, path in _RETIRED_FIELDS.items()
            }
            if not (number := _number(part, "MRG", 1, repetition=repetition)):
                return
            yield Patient(number=number, **_authority({**texts, **old}, "authority"))

    def _time(self, texts: Mapping[str, str]) -> int | None:
        """Return the time of the event in nanoseconds. The zone of MSH-7 applies to times without one."""
        for name in ("occurred", "recorded", "sent"):
            if texts[name]:
                try:
                    with default_zone(texts["sent"], NO_ZONE):
                        moment = datetime.fromisoformat(with_zone(self._kind.time_from(texts[name])))
                except ValueError:
                    continue
                if moment.tzinfo is not None:
                    return round(moment.timestamp() * 1000) * 1_000_000
        return None


def _authority(texts: Mapping[str, str], key: str) -> dict[str, str]:
    """Return a number's assigning authority by name, or else by ID. It defaults to the sending facility."""
    name, identifier = texts[key], texts[f"{key}_id"]
    if not name and not identifier:
        key, name, identifier = "sender", texts["sender"], texts["sender_id"]
    older = texts["sender"] if not name else ""
    return {
        "authority": name or identifier,
        "authority_id": identifier,
        "authority_type": texts[f"{key}_type"],
        "older_authority": older,
    }


def _number(part: Any, name: str, field: int, *, repetition: int = 1) -> str:
    """Return a field's whole first component. If cut at the &, 12&3 and 12&4 would be the same patient."""
    segment, delimiters = part.segment(name), part.message.delimiters
    repetitions = segment[field].split(delimiters.repetition) if field < len(segment) else []
    if len(repetitions) < repetition:
        return ""
    text = (
        repetitions[repetition - 1].partition(delimiters.component)[0].rstrip(f" {delimiters.subcomponent}")
    )
    return "" if text == NULL else unescape(text, delimiters, part.message.codec)


def _text(value: Any) -> str:
    return value if isinstance(value, str) else ""


def _patients(message: Message) -> Sequence[_Segments]:
    """Return the segments of each patient. Segments before the first PID apply to all patients."""
    header, patients = _Segments(), list[_Segments]()
    for segment in message.segments:
        if segment[0] == "PID":
            patients.append({**header, "PID": segment})
        elif patients:
            patients[-1].setdefault(segment[0], segment)
        else:
            header.setdefault(segment[0], segment)
    return patients or [header]
