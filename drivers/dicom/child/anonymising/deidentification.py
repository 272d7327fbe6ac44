"""De-identifies an object's attributes according to the basic profile of PS3.15, annex E, without options.

It also removes dates, names, long texts and UIDs that the profile's table does not list, and short texts that
contain the patient's name or ID.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, Final

from pydicom.datadict import dictionary_has_tag, dictionary_keyword, dictionary_VR
from pydicom.dataelem import DataElement, RawDataElement
from pydicom.dataset import Dataset
from pydicom.sequence import Sequence
from pydicom.tag import BaseTag

from drivers.dicom.child.anonymising.pseudonyms import Pseudonyms
from drivers.dicom.confidentiality import DUMMY, EMPTIED, EMPTY, KEEP, REMOVE, UID, rules

METHOD: Final = "PS3.15 Basic Application Level Confidentiality Profile"

DUMMIES: Final[dict[str, Any]] = {
    "AE": "REMOVED", "AS": "001Y", "CS": "REMOVED", "DA": "19000101", "DS": "0", "DT": "19000101000000",
    "IS": "0", "LO": "REMOVED", "LT": "REMOVED", "PN": "REMOVED", "SH": "REMOVED", "ST": "REMOVED",
    "TM": "000000", "UC": "REMOVED", "UR": "urn:removed", "UT": "REMOVED",
    "OB": b"\0\0", "UN": b"\0\0", "US": 0,
}  # fmt: skip
TEXTS: Final = frozenset({"AE", "AS", "DA", "DT", "LO", "LT", "PN", "SH", "ST", "TM", "UC", "UR", "UT"})
SHORT_TEXTS: Final = frozenset({"LO", "SH", "UC", "UR"})
KINDS: Final = ("SOPClass", "TransferSyntax", "CodingScheme", "Context", "MappingResource")
"""Parts of keywords that mark a UID as identifying a type rather than an instance."""

PATIENT_NAMES: Final = (0x00100010, 0x00100020, 0x00101000, 0x00101001, 0x00101005, 0x00101060)
WORD_MIN: Final = 4  # shorter words occur in too many unrelated texts
TRAILING_PADDING: Final = 0xFFFCFFFC
FIRST_GROUP: Final = 8  # lower groups belong to messages, files and directories
OVERLAYS: Final = range(0x6000, 0x6020, 2)

BURNED_IN: Final = {
    "1.2.840.10008.5.1.4.1.1.3": "multi-frame ultrasound",
    "1.2.840.10008.5.1.4.1.1.6": "ultrasound",
    "1.2.840.10008.5.1.4.1.1.7": "secondary capture",
    "1.2.840.10008.5.1.4.1.1.77.1.1.1": "endoscopy video",
}
"""The SOP class UID prefixes whose pixel data usually shows the patient's name."""


def rejection_reason(data_set: Dataset) -> str | None:
    """Return why an object cannot be de-identified through its attributes, or None.

    The text has no patient data.
    """
    stated = str(data_set.get("BurnedInAnnotation", "")).strip().upper()
    if stated == "YES":
        return "its pixel data contains text (BurnedInAnnotation is YES)"
    if stated != "NO":
        expected = "and BurnedInAnnotation is not NO"
        sop_class = str(data_set.get("SOPClassUID", ""))
        for root, name in BURNED_IN.items():
            if sop_class == root or sop_class.startswith(f"{root}."):
                return f"images of this type usually show the patient's name ({name}), {expected}"
        if "SCREEN" in str(data_set.get("ImageType", "")).upper():
            return f"it is a screen capture, {expected}"
    if "EncapsulatedDocument" in data_set:
        return "it contains an encapsulated document, which may name the patient"
    if "ContentSequence" in data_set:
        return "it is a structured report, which may name the patient"
    for group in OVERLAYS:
        if BaseTag(group << 16 | 0x0102) in data_set and BaseTag(group << 16 | 0x3000) not in data_set:
            return "an overlay is embedded in its pixel data"
    return None


def deidentify(data_set: Dataset, pseudonyms: Pseudonyms) -> None:
    """De-identify a data set in place. Blocks."""
    patient = pseudonyms.for_patient(
        str(data_set.get("IssuerOfPatientID") or "").strip(), str(data_set.get("PatientID") or "").strip()
    )
    _Cleaner(pseudonyms, frozenset(_patient_terms(data_set))).clean(data_set, is_dummy=False)
    # archives merge objects without an ID into one patient
    data_set.PatientID = data_set.PatientName = patient
    data_set.PatientIdentityRemoved = "YES"
    data_set.LongitudinalTemporalInformationModified = "REMOVED"
    data_set.DeidentificationMethod = METHOD
    code = Dataset()
    code.CodeValue, code.CodingSchemeDesignator = "113100", "DCM"  # PS3.16, CID 7050
    code.CodeMeaning = "Basic Application Confidentiality Profile"
    data_set.DeidentificationMethodCodeSequence = Sequence([code])


class _Cleaner:
    """Applies the de-identification rules to one object."""

    def __init__(self, pseudonyms: Pseudonyms, patient_terms: frozenset[bytes]) -> None:
        self._pseudonyms: Final = pseudonyms
        self._patient_terms: Final = patient_terms

    def clean(self, data_set: Dataset, *, is_dummy: bool) -> None:
        """Clean a data set in place.

        `is_dummy` is set inside a dummy sequence, where all text is replaced.
        """
        for tag in list(data_set.keys()):
            element = data_set.get_item(tag)
            vr = _vr(element) if _may_keep(tag) else ""
            action = _action(tag, vr) if vr else REMOVE
            if action == KEEP and vr in TEXTS and (is_dummy or self._mentions_patient(element, vr)):
                action = DUMMY if is_dummy else EMPTY
            if action == REMOVE:
                del data_set[tag]
            elif vr == "SQ":
                self._clean_sequence(data_set, tag, action, is_dummy=is_dummy)
            elif action == UID or (action == DUMMY and vr == "UI"):
                value = data_set[tag].value
                uids = [value] if isinstance(value, str) or value is None else list(value)
                new = [self._pseudonyms.uid(str(uid or "").strip(" \0")) for uid in uids]
                data_set[tag] = DataElement(tag, "UI", new if len(new) > 1 else new[0])
            elif action == EMPTY or (action == DUMMY and not element.value):
                data_set[tag] = DataElement(tag, vr, None)
            elif action == DUMMY:
                data_set[tag] = DataElement(tag, vr, DUMMIES.get(vr))

    def _clean_sequence(self, data_set: Dataset, tag: BaseTag, action: str, *, is_dummy: bool) -> None:
        items = data_set[tag].value
        if action == EMPTY or not isinstance(items, Sequence):
            data_set[tag] = DataElement(tag, "SQ", Sequence())
            return
        for item in items:
            self.clean(item, is_dummy=is_dummy or action == DUMMY)

    def _mentions_patient(self, element: DataElement | RawDataElement, vr: str) -> bool:
        if vr not in SHORT_TEXTS or not element.value:
            return False
        value = element.value
        text = (value if isinstance(value, bytes) else str(value).encode()).lower()
        return any(term in text for term in self._patient_terms)


def _action(tag: BaseTag, vr: str) -> str:
    rule = rules().get(tag)
    if rule is not None:
        return rule
    if vr == "UI":
        return KEEP if any(kind in dictionary_keyword(tag) for kind in KINDS) else UID
    return EMPTY if vr in EMPTIED else KEEP


def _may_keep(tag: BaseTag) -> bool:
    """Return whether an attribute may be kept at all.

    Private tags and retired groups such as curves and overlays may not.
    """
    return dictionary_has_tag(tag) and tag.group >= FIRST_GROUP and tag != TRAILING_PADDING


def _vr(element: DataElement | RawDataElement) -> str:
    vr = element.VR
    return dictionary_VR(element.tag) if vr in (None, "UN") else str(vr)


def _patient_terms(data_set: Dataset) -> Iterator[bytes]:
    """Yield the parts of the patient's names and IDs, in lower case and as encoded in the object."""
    for tag in PATIENT_NAMES:
        value = data_set.get_item(tag).value if tag in data_set else None
        text = value if isinstance(value, bytes) else str(value or "").encode()
        for term in text.lower().translate(bytes.maketrans(b"^=\\,\0", b"     ")).split():
            if len(term) >= WORD_MIN:
                yield term
