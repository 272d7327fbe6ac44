"""The repeating groups of the common message structures (HL7 v2, chapters 3 to 10).

Parentheses enclose a group that can repeat. A group starts with its first segment, which it requires. If a
segment is marked with `!`, that one is required instead, and the group can start with any segment up to it.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from functools import cache
from typing import Final

_PATIENT: Final = (
    "PID PD1 MRG PV1 PV2 ACC UB1 UB2 PDA DRG (NK1) (AL1) (IAM) (DB1) (DG1) (GT1) (IN1 IN2 (IN3))"
)
_PATIENT_DETAILS: Final = f"{_PATIENT} (PR1) (OBX)"
_RESULTS: Final = "(TQ1 (TQ2)) (OBX TCD (SID)) (FT1) (CTI)"
_REQUEST: Final = f"OBR TCD BLG (DG1) {_RESULTS}"
_DRUGS: Final = "RXO RXE RXD RQD RQ1 (RXG) (RXR) (RXC) (ODS) (ODT)"
_OBSERVED: Final = f"(OBR ORC {_RESULTS})"
# By message code, or by code and trigger event. These are the groups within a patient.
_GROUPS: Final = {
    "ORU": f"(ORC OBR! {_RESULTS} (SPM (OBX)))",
    "ORM OMG OML OMI OMP RDE RDS": f"(ORC {_REQUEST} {_DRUGS} (IPC) (SPM (OBX) (SAC (OBX))))",
    "OML^O33": f"(SPM (OBX) (SAC) (ORC {_REQUEST}))",
    "OML^O35": f"(SPM (OBX) (SAC (ORC {_REQUEST})))",
    "OUL^R21": f"(SAC ORC OBR! {_RESULTS})",
    "OUL^R22": f"(SPM (OBX) (SAC INV) {_OBSERVED})",
    "OUL^R23": f"(SPM (OBX) (SAC INV {_OBSERVED}))",
    "OUL^R24": f"(OBR ORC {_RESULTS} (SPM (SAC INV)))",
    "MDM": "(ORC OBR (TQ1 (TQ2)))",
    "REF RRI": "(OBR (OBX))",
    "VXU": "(ORC RXA RXR (TQ1 (TQ2)) (OBX))",
    "DFT": "(ORC OBR! (OBX)) (FT1 (PR1) (ORC OBR! (OBX)))",
}
_UNPLACED: Final = {"DFT^P11": ("(DG1)", "(GT1)", "(IN1 IN2 (IN3))", "DRG")}  # these occur at two levels
_HEADER: Final = "MSH EVN MSA UAC QRD QRF QAK QPD SCH MFI (SFT) (ERR)"
_OTHER: Final = "(RGS (AIS) (AIG) (AIL) (AIP)) (MFE STF LOC CDM OM1 (PRA) (ORG) (AFF) (LAN) (EDU) (CER))"
# By message code: a segment, then those that may stand between it and its notes, as in `OBR ORC NTE`.
_BEFORE_NOTES: Final = {
    "ORU": "PID NK1",  # up to version 2.4
    "OUL OPU": "OBR ORC",
    "SRM": "ARQ APR",
    "MFN PMU": "STF PRA ORG AFF LAN EDU CER",
}
_REFERRALS: Final = "REF RRI RQA RPA RQI RPI PIN RQP RQC RCI RCL RPL RPR"
WITH_FINAL_NOTES: Final = frozenset(_REFERRALS.split())
"""The message codes whose structure ends with notes on the whole message (chapter 11)."""


@dataclass(frozen=True, eq=False)
class Structure:
    """The definition of a group, or of the whole message."""

    leaders: tuple[str, ...]  # the segments with which it can start, in order; the last one is required
    members: frozenset[str]  # its own segments, each of which occurs at most once
    children: tuple[Structure, ...]
    names: frozenset[str]  # includes the segments of its children


def structure_of(code: str, event: str) -> Structure:
    """Return the structure for MSH-9.1 and MSH-9.2. An unknown type has only the groups that all share."""
    key = f"{code}^{event}"
    groups = _GROUPS.get(key) or next((text for codes, text in _GROUPS.items() if code in codes.split()), "")
    patient = _PATIENT_DETAILS
    for text in _UNPLACED.get(key, ()):
        patient = patient.replace(text, "")
    return _compile(f"{_HEADER} ({patient} {groups}) {_OTHER}")


def segments_before_notes(code: str) -> tuple[str, list[str]]:
    """Return a segment name, and the segments that may precede its notes in this type of message."""
    text = next((text for codes, text in _BEFORE_NOTES.items() if code in codes.split()), "")
    owner, _, between = text.partition(" ")
    return owner, between.split()


@cache
def _compile(text: str) -> Structure:
    return _parse(iter(text.replace("(", " ( ").replace(")", " ) ").split()))


def _parse(tokens: Iterator[str]) -> Structure:
    members: list[str] = []
    children, leader_count = [], 1
    for token in tokens:
        if token == ")":  # noqa: S105 - not a password
            break
        if token == "(":  # noqa: S105 - not a password
            children.append(_parse(tokens))
        else:
            members.append(token.rstrip("!"))
            leader_count = len(members) if token.endswith("!") else leader_count
    names = frozenset(members).union(*(child.names for child in children))
    return Structure(tuple(members[:leader_count]), frozenset(members), tuple(children), names)
