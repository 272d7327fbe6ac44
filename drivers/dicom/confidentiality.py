"""The action of the basic profile (PS3.15, annex E) for each attribute. This needs no pydicom."""

from __future__ import annotations

from functools import cache
from pathlib import Path
from typing import Final

TABLE: Final = Path(__file__).with_name("child") / "confidentiality.tsv"
REMOVE, EMPTY, DUMMY, UID, WITHIN, KEEP = "X", "Z", "D", "U", "X/Z/U*", "K"
STRICTEST: Final = {"X/Z": EMPTY, "X/D": DUMMY, "Z/D": DUMMY, "X/Z/D": DUMMY}
"""For each combined action, the choice that is valid for every SOP class, whether or not it requires the
attribute.
"""

EMPTIED: Final = frozenset({"AS", "DA", "DT", "LT", "PN", "ST", "TM", "UT"})  # if not in the table
_PSEUDONYM_INPUTS: Final = frozenset({0x0010_0020, 0x0010_0021})  # PatientID and its issuer


@cache
def rules() -> dict[int, str]:
    """Return the profile's action for each tag."""
    actions = {}
    for line in TABLE.read_text().splitlines():
        if not line.startswith("#"):
            tag, action, _keyword = line.split("\t")
            actions[int(tag.replace(",", ""), 16)] = STRICTEST.get(action, action)
    return actions


def is_discarded(path: str, *, each: str = "") -> bool:
    """Return whether de-identification discards whatever an edit writes to a path. Raises ValueError.

    This is false for UIDs and the patient's ID, from which their replacements are derived.
    """
    from drivers.dicom.editing.dictionary import definition_of
    from drivers.dicom.editing.paths import compile_path

    target = compile_path(path, "write", each=each)
    steps = (*(compile_path(each, "each").steps if target.is_relative else ()), *target.steps)
    if len(steps) == 1 and steps[0].tag in _PSEUDONYM_INPUTS:
        return False
    for step in steps:
        vr = definition_of(step.tag).vr
        action = rules().get(step.tag, EMPTY if vr in EMPTIED else KEEP)
        if not vr or action in {REMOVE, EMPTY} or (action == DUMMY and vr not in {"UI", "SQ"}):
            return True
    return False
