"""The tag and VR of each attribute that is used to route and display objects (PS3.6, chapter 6)."""

from __future__ import annotations

import re
from typing import Final, NamedTuple


class Attribute(NamedTuple):
    """The tag and value representation of an attribute."""

    tag: int
    vr: str


_TABLE: Final = """
SOPClassUID 00080016 UI
SOPInstanceUID 00080018 UI
StudyDate 00080020 DA
SeriesDate 00080021 DA
AcquisitionDate 00080022 DA
ContentDate 00080023 DA
AcquisitionDateTime 0008002A DT
StudyTime 00080030 TM
SeriesTime 00080031 TM
AccessionNumber 00080050 SH
Modality 00080060 CS
TimezoneOffsetFromUTC 00080201 SH
ModalitiesInStudy 00080061 CS
Manufacturer 00080070 LO
InstitutionName 00080080 LO
ReferringPhysicianName 00080090 PN
StationName 00081010 SH
StudyDescription 00081030 LO
SeriesDescription 0008103E LO
InstitutionalDepartmentName 00081040 LO
ManufacturerModelName 00081090 LO
ImageType 00080008 CS
PatientName 00100010 PN
PatientID 00100020 LO
IssuerOfPatientID 00100021 LO
PatientBirthDate 00100030 DA
PatientSex 00100040 CS
PatientAge 00101010 AS
PatientWeight 00101030 DS
BodyPartExamined 00180015 CS
KVP 00180060 DS
DeviceSerialNumber 00181000 LO
SoftwareVersions 00181020 LO
ProtocolName 00181030 LO
StudyInstanceUID 0020000D UI
SeriesInstanceUID 0020000E UI
StudyID 00200010 SH
SeriesNumber 00200011 IS
InstanceNumber 00200013 IS
Laterality 00200060 CS
NumberOfFrames 00280008 IS
Rows 00280010 US
Columns 00280011 US
BitsAllocated 00280100 US
PerformedProcedureStepID 00400253 SH
TransferSyntaxUID 00020010 UI
"""
ATTRIBUTES: Final = {
    keyword: Attribute(int(tag, 16), vr)
    for keyword, tag, vr in (line.split() for line in _TABLE.strip().splitlines())
}
_ATTRIBUTE_PATH: Final = re.compile(
    r"(?:\(([0-9A-Fa-f]{4}),([0-9A-Fa-f]{4})\)|([A-Za-z]\w*))(?:\[([1-9]\d{0,3})\])?"
)


def parse_attribute_path(text: str) -> tuple[Attribute, int]:
    """Parse a path such as `Modality`, `(0010,0020)` or `ImageType[2]` into an attribute and a 1-based value
    index.

    Raises ValueError with a user-facing message.
    """
    matched = _ATTRIBUTE_PATH.fullmatch(text)
    number = int(matched[4] or 1) if matched else 1
    if matched and matched[1]:
        tag = int(matched[1] + matched[2], 16)
        return next(
            (attribute for attribute in ATTRIBUTES.values() if attribute.tag == tag), Attribute(tag, "")
        ), number
    if matched and matched[3] in ATTRIBUTES:
        return ATTRIBUTES[matched[3]], number
    raise ValueError(f"found {text!r}, expected an attribute such as Modality, ImageType[2] or (0010,0020)")
