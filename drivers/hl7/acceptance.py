"""Decides which HL7 messages are accepted: those that can be parsed and acknowledged, and whose content is
plausible.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import Final, NamedTuple

from drivers.hl7.wire.acks import REJECTED, ErrorDetail
from drivers.hl7.wire.header import MessageHeader, read_header, salvage_header
from drivers.hl7.wire.message import Message, parse

MERGES: Final = frozenset({"A18", "A30", "A34", "A35", "A36", "A39", "A40", "A41", "A43"})
"""Trigger events that merge one patient or account into another."""
_ACCOUNT_MERGES: Final = frozenset({"A35", "A41"})  # these merge the accounts of one patient
QUERIES: Final = frozenset(
    {"CCF", "CCQ", "EQQ", "ERQ", "MFQ", "NMQ", "OSQ", "QBP", "QRY", "QSB", "QVR", "RQA", "RQC", "RQI", "RQP",
     "RQQ", "SPQ", "SQM", "VQQ", "VXQ"}
)  # fmt: skip
"""Message types (table 0076) whose sender waits for a response with data instead of an acknowledgement.

Cancellations (QCN, QSX) and equipment requests (ESR, INR, LSR, SSR, TCR) are answered with a plain ACK.
"""


class MessageRejectedError(Exception):
    """A message is rejected. The error holds what is reported to the sender in the acknowledgement."""

    def __init__(
        self, fault: ErrorDetail, *, outcome: str = "E", header: MessageHeader | None = None
    ) -> None:
        super().__init__(fault.text)
        self.fault: Final = fault
        self.outcome: Final = outcome
        self.header: Final = header or MessageHeader()


def accepted_header(message: bytes, *, accepts_queries: bool = False) -> MessageHeader:
    """Return the header of an acceptable message. Raises `MessageRejectedError`."""
    try:
        header = read_header(message)
    except ValueError as error:
        salvaged = salvage_header(message)
        error_detail = (
            ErrorDetail(str(error), "MSH", "100")
            if salvaged is None
            else ErrorDetail(str(error), "MSH-2", "102")
        )
        raise MessageRejectedError(error_detail, outcome=REJECTED, header=salvaged) from None
    if not header.type:
        error_detail = ErrorDetail("found nothing, expected a message type such as ADT", "MSH-9", "101")
        raise MessageRejectedError(error_detail, outcome=REJECTED, header=header)
    if header.type in QUERIES and not accepts_queries and not _is_deferred(parse(message, is_lenient=True)):
        text = (
            "found a query, but the gateway cannot return a response: send it to the system that has the data"
        )
        # The sender waits for a response even if MSH-15 and MSH-16 ask for no acknowledgement.
        waiting = header._replace(application_answer="AL") if header.is_enhanced else header
        raise MessageRejectedError(ErrorDetail(text, "MSH-9", "200"), outcome=REJECTED, header=waiting)
    if header.type == "ADT" and header.trigger in MERGES:
        _check_merge(parse(message, is_lenient=True), header)
    return header


def _is_deferred(query: Message) -> bool:
    """Return whether the query asks for its response as a separate, later message (RCP-1 or QRD-3 is D)."""
    return query.first("RCP")[1:2] == ("D",) or query.first("QRD")[3:4] == ("D",)


def _check_merge(message: Message, header: MessageHeader) -> None:
    """Reject a merge of a patient or account into itself, because the sender must have meant a different
    number.
    """
    subject, surviving_field, retired_field = (
        ("account", 18, 3) if header.trigger in _ACCOUNT_MERGES else ("patient", 3, 1)
    )
    numbers: list[_Identifier] = []
    for segment in message.segments:
        if segment[0] == "PID":
            numbers = list(_identifiers(segment, surviving_field, message, header))
        elif segment[0] == "MRG":
            old = list(_identifiers(segment, retired_field, message, header))
            # PID-3 may list the retired number too, after the surviving one.
            if old and all(map(_IdentifierSet(numbers).has, old)) and _IdentifierSet(old).has(numbers[0]):
                text = f"found the same {subject} as in PID-{surviving_field}, expected the retired number"
                raise MessageRejectedError(ErrorDetail(text, f"MRG-{retired_field}", "102"), header=header)


class _Identifier(NamedTuple):
    """A number and its assigning authority, given by name, by a universal ID such as an OID, or both."""

    number: str
    authority: str
    authority_id: str


class _IdentifierSet:
    """The identifiers of one patient.

    Authorities are compared by universal ID if both have one, otherwise by name.
    """

    def __init__(self, identifiers: Iterable[_Identifier]) -> None:
        items = list(identifiers)
        self._by_id: Final = {
            (identifier.number, identifier.authority_id) for identifier in items if identifier.authority_id
        }
        self._by_name: Final = {(identifier.number, identifier.authority) for identifier in items}
        self._by_name_alone: Final = {
            (identifier.number, identifier.authority) for identifier in items if not identifier.authority_id
        }

    def has(self, identifier: _Identifier) -> bool:
        names = self._by_name_alone if identifier.authority_id else self._by_name
        return (identifier.number, identifier.authority_id) in self._by_id or (
            identifier.number,
            identifier.authority,
        ) in names


def _identifiers(
    segment: Sequence[str], field: int, message: Message, header: MessageHeader
) -> Iterator[_Identifier]:
    """Yield the identifiers in a field.

    One without an assigning authority belongs to the sending facility.
    """
    separators = message.delimiters
    for text in segment[field].split(separators.repetition) if len(segment) > field else ():
        parts = [*text.split(separators.component), "", "", ""]
        name, id_, *_ = [*parts[3].split(separators.subcomponent), ""]
        if not name and not id_:
            name, id_, *_ = [*header.facility.split(separators.component), ""]
        if parts[0]:
            yield _Identifier(parts[0], name, id_)
