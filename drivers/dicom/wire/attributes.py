"""The tag and VR of each attribute that is used to route and display objects (PS3.6, chapter 6)."""

from __future__ import annotations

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
SOPClassesInStudy 00080062 UI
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
