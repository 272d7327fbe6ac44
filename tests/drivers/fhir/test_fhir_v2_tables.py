"""Each row of HL7's published maps for ADT, ORU and ORM is covered, or `not-mapped.tsv` says why not."""

from __future__ import annotations

import csv
from functools import cache
from pathlib import Path
from typing import Any

import pytest

from gateway.config.mapfiles.documents import load_document_map
from tests.drivers.fhir.v2_tables import (
    PUBLISHED,
    Row,
    is_covered,
    referenced_tables,
    rows,
    tables_of,
    writes,
)
from tests.drivers.fhir.v2_tables import table as table_of

MAPS = Path(__file__).parents[3] / "translation_maps" / "documents" / "hl7"
SEGMENTS = {
    **dict.fromkeys(("PID[Patient]", "PD1[Patient]", "NK1[Patient]"), "Patient"),
    **dict.fromkeys(("PV1[Encounter]", "PV2[Encounter]"), "Encounter"),
    **dict.fromkeys(("OBX[Observation]", "OBX[Observation-Component]", "NTE[Observation]"), "Observation"),
    **dict.fromkeys(("OBR[DiagnosticReport]", "ORC[DiagnosticReport]"), "DiagnosticReport"),
    **dict.fromkeys(("OBR[ServiceRequest]", "ORC[ServiceRequest]", "NTE[ServiceRequest]"), "ServiceRequest"),
    "SPM[Specimen]": "Specimen",
    "OBR[Specimen]": "SourceSpecimen",
}  # fmt: skip
DATA_TYPES = {
    "CX[Identifier]": "Identifier", "XPN[HumanName]": "HumanName", "XAD[Address]": "Address",
    "XTN[ContactPoint]": "ContactPoint", "CWE[CodeableConcept]": "CodeableConcept", "CWE[Coding]": "Coding",
    "CF[CodeableConcept]": "CodeableConcept", "EI[Identifier-Extension]": "EntityIdentifier",
    "XCN[Practitioner]": "Practitioner", "XON[Organization]": "Organization", "PL[Location]": "Location",
    "DR[Period]": "Period", "CQ[Quantity]": "Quantity", "HD[uri]": "System",
    "NDL[PractitionerRole]": "NamedPerson",
    **dict.fromkeys(("SN[Quantity]", "SN[Range]", "SN[Ratio]", "NR[Range]"), "Value"),
    **dict.fromkeys(("ED[Attachment]", "RP[Attachment]"), "Value"),
}  # fmt: skip

PARTS = {  # data types that a shape reads inline
    **{f"{name}[CodeableConcept]": {"CodeableConcept": "CWE"} for name in ("CE", "CNE", "IS", "ID")},
    "ID[Coding]": {"Coding": "CWE"}, "FN[HumanName]": {"HumanName": "XPN.1"},
    "SAD[Address]": {"Address": "XAD.1"}, "CWE[Quantity]": {"Unit": "OBX-6"},
    "DLN[Identifier]": {"Patient": "PID-20"},
    "NM[Quantity-LengthOfStay]": {"Encounter": "PV2-11"},
    "TQ[ServiceRequest]": {"Wanted": "TQ", "ServiceRequest": "ORC-7"}, "RI[Timing]": {"Wanted": "TQ.2"},
    "SPS[Specimen-Source]": {"SourceSpecimen": "OBR-15"},
    "EIP[Identifier-FillerAssignedIdentifier]": {"Specimen": "SPM-2"},
    "EIP[Identifier-PlacerAssignedIdentifier]": {"Specimen": "SPM-2"},
}  # fmt: skip
CODES = {
    "gender": "AdministrativeSex", "name-uses": "NameType", "name-orders": "NameAssemblyOrder",
    "address-types": "AddressType[Type]", "address-uses": "AddressType[Use]",
    "telecom-uses": "TelecommunicationUseCode", "telecom-systems": "TelecommunicationEquipmentType",
    "identifier-types": "IdentifierType", "marital-status": "MaritalStatus",
    "encounter-class": "PatientClass[EncounterClass]", "class-status": "PatientClass[EncounterStatus]",
    "event-status": "Event[EncounterStatus]", "encounter-priority": "EncounterPriority",
    "observation-status": "ObservationResultStatusCodesInterpretation",
    "interpretations": "InterpretationCodes", "sections": "DiagnosticServiceSectionID",
    "report-status": "ResultStatus[Non-Queries]",
    "order-status": "OrderStatus", "order-control": "OrderControlCode[ServiceRequest.status]",
    "admission-types": "AdmissionType", "contact-roles": "ContactRole", "relationships": "Relationship",
    "ambulatory-states": "AmbulatoryStatus", "hospital-services": "HospitalService",
    "specimen-conditions": "SpecimenCondition", "order-priority": "ExtendedPriorityCodes",
    "yes-no": "YesNoIndicator",
    "specimen-status": "YesNoIndicator[AvailabilityStatus]",
}  # fmt: skip

pytestmark = [
    pytest.mark.integration,
    pytest.mark.outside_data(PUBLISHED),
]


@cache
def ours() -> Any:
    return load_document_map(MAPS / "oru-to-fhir.yaml").shared


def left_out() -> dict[str, set[str]]:
    """Map each table to its unmapped fields, single elements (`PV1-45>status`), codes, or `*`."""
    unmapped: dict[str, set[str]] = {}
    with (MAPS / "not-mapped.tsv").open() as file:
        for row in csv.DictReader(file, delimiter="\t"):
            assert row["why"], row
            unmapped.setdefault(row["table"], set()).update(row["fields"].split())
    return unmapped


def missing(published: list[Row], shapes: dict[str, str]) -> set[str]:
    """Return the uncovered rows in the form of `left_out`: a whole field, or its uncovered elements.

    `shapes` maps each shape's name to the position of the data type in it.
    """
    written = {position: writes(ours().shapes, shape) for shape, position in shapes.items()}
    covered = {
        row
        for row in published
        if any(is_covered(row, elements, position) for position, elements in written.items())
    }
    covered_fields = {row.at for row in covered}
    return {
        f"{row.at}>{row.path[0]}" if row.at in covered_fields else row.at
        for row in published
        if row not in covered
    }


@pytest.mark.parametrize(
    ("folder", "table", "shapes"),
    [
        *(("segments", table, {shape: ""}) for table, shape in SEGMENTS.items()),
        *(("datatypes", table, {shape: ""}) for table, shape in DATA_TYPES.items()),
        *(("datatypes", table, shapes) for table, shapes in PARTS.items()),
    ],
)
def test_a_row_is_covered_or_listed(folder: str, table: str, shapes: dict[str, str]) -> None:
    published = list(rows(folder, table))
    assert published
    assert missing(published, shapes) == left_out().get(table, set())


def test_every_table_of_the_messages_is_covered_or_listed() -> None:
    """This includes the segment tables and all data type and code tables that they refer to."""
    left = {table for table, fields in left_out().items() if fields == {"*"}}
    segments = tables_of("ADT_*") | tables_of("ORU_R01") | tables_of("ORM_O01")
    types, codes = referenced_tables(SEGMENTS)
    values = {
        type_name
        for type_name in types
        if all(row.element[:1] == "$" for row in rows("datatypes", type_name))
    }
    assert len(types) > 50
    assert left >= segments - SEGMENTS.keys()
    assert left >= types - values - DATA_TYPES.keys() - PARTS.keys()
    assert left >= codes - set(CODES.values())
    assert left == (segments | types | codes) & left


@pytest.mark.parametrize(("table", "published"), CODES.items())
def test_codes_match_the_published_table(table: str, published: str) -> None:
    expected = {
        row[0].strip(): row[6] for row in table_of(PUBLISHED / "codesystems" / f"{published}.csv") if row
    }
    mapped = {
        code: target["code"] if isinstance(target, dict) else target
        for code, target in ours().tables[table].items()
    }
    mapped = {
        code: str(target).lower() if isinstance(target, bool) else target for code, target in mapped.items()
    }
    other = {
        code
        for code in expected.keys() | mapped.keys()
        if code and mapped.get(code, "") != expected.get(code, "")
    }
    assert other == left_out().get(published, set())
