"""More resources for US Core 3.1.0 profiles, and errors to inject into them."""

from __future__ import annotations

from typing import Any

PROFILE = "http://hl7.org/fhir/us/core/StructureDefinition/us-core-"
TERMS = "http://terminology.hl7.org/CodeSystem/"
SNOMED = "http://snomed.info/sct"
LOINC = "http://loinc.org"
PATIENT = {"reference": "Patient/1"}
DIV = '<div xmlns="http://www.w3.org/1999/xhtml">As planned</div>'


def _resource(type_name: str, profile: str, **elements: Any) -> dict[str, Any]:
    return {"resourceType": type_name, "meta": {"profile": [PROFILE + profile]}, **elements}


def _codeable_concept(system: str, code: str) -> dict[str, Any]:
    return {"coding": [{"system": system, "code": code}]}


def _agent(role: str, organization: str) -> dict[str, Any]:
    return {
        "type": _codeable_concept(f"{TERMS}provenance-participant-type", role),
        "who": {"reference": "Practitioner/1"},
        "onBehalfOf": {"reference": organization},
    }


MORE: dict[str, dict[str, Any]] = {
    "allergy": _resource(
        "AllergyIntolerance", "allergyintolerance",
        clinicalStatus=_codeable_concept(f"{TERMS}allergyintolerance-clinical", "active"),
        verificationStatus=_codeable_concept(f"{TERMS}allergyintolerance-verification", "confirmed"),
        code=_codeable_concept(SNOMED, "762952008"), patient=PATIENT,
    ),
    "care plan": _resource(
        "CarePlan", "careplan", text={"status": "additional", "div": DIV}, status="active", intent="plan",
        category=[_codeable_concept("http://hl7.org/fhir/us/core/CodeSystem/careplan-category",
        "assess-plan")],
        subject=PATIENT,
    ),
    "care team": _resource(
        "CareTeam", "careteam", status="active", subject=PATIENT,
        participant=[{"role": [_codeable_concept(SNOMED, "17561000")],
        "member": {"reference": "Practitioner/1"}}],
    ),
    "condition": _resource(
        "Condition", "condition", clinicalStatus=_codeable_concept(f"{TERMS}condition-clinical", "active"),
        verificationStatus=_codeable_concept(f"{TERMS}condition-ver-status", "confirmed"),
        category=[_codeable_concept(f"{TERMS}condition-category", "problem-list-item")],
        code=_codeable_concept(SNOMED, "195967001"), subject=PATIENT,
    ),
    "report": _resource(
        "DiagnosticReport", "diagnosticreport-lab", status="final",
        category=[_codeable_concept(f"{TERMS}v2-0074", "LAB")], code=_codeable_concept(LOINC, "58410-2"),
        subject=PATIENT,
        effectiveDateTime="2020-01-01", issued="2020-01-01T00:00:00Z",
    ),
    "encounter": _resource(
        "Encounter", "encounter", status="finished", type=[_codeable_concept(SNOMED, "270427003")],
        subject=PATIENT,
        **{"class": {"system": f"{TERMS}v3-ActCode", "code": "AMB"}},
        identifier=[{"system": "http://hospital.example.org", "value": "1"}],
        location=[{"location": {"reference": "Location/1"}}],
    ),
    "goal": _resource(
        "Goal", "goal", lifecycleStatus="active", description={"text": "No pain"}, subject=PATIENT,
        target=[{"dueDate": "2020-06-01"}],
    ),
    "immunization": _resource(
        "Immunization", "immunization", status="not-done",
        statusReason=_codeable_concept(f"{TERMS}v3-ActReason", "PATOBJ"),
        vaccineCode=_codeable_concept("http://hl7.org/fhir/sid/cvx", "158"), patient=PATIENT,
        occurrenceDateTime="2020-01-01", primarySource=False,
    ),
    "location": _resource("Location", "location", name="Clinic", address={"state": "MA"}),
    "practitioner": _resource(
        "Practitioner", "practitioner", name=[{"family": "Bone"}],
        identifier=[{"system": "http://hl7.org/fhir/sid/us-npi", "value": "1144221847"}],
    ),
    "prescription": _resource(
        "MedicationRequest", "medicationrequest", status="active", intent="order",
        medicationCodeableConcept=_codeable_concept("http://www.nlm.nih.gov/research/umls/rxnorm", "582620"),
        subject=PATIENT, authoredOn="2020-01-01", requester={"reference": "Practitioner/1"},
        dosageInstruction=[{"text": "one a day"}],
    ),
    "procedure": _resource(
        "Procedure", "procedure", status="completed", code=_codeable_concept(SNOMED, "80146002"),
        subject=PATIENT,
        performedDateTime="2020-01-01",
    ),
    "provenance": _resource(
        "Provenance", "provenance", target=[PATIENT], recorded="2020-01-01T00:00:00Z",
        agent=[_agent("author", "Organization/1")],
    ),
    "implant": _resource(
        "Device", "implantable-device", type=_codeable_concept(SNOMED, "14106009"), patient=PATIENT,
        udiCarrier=[{"deviceIdentifier": "09504000059118", "carrierHRF": "(01)09504000059118(10)A1"}],
        lotNumber="A1",
    ),
}  # fmt: skip

MORE_FAULTS: tuple[tuple[str, str, Any], ...] = (  # as `us_core.FAULTS`
    ("allergy", "clinicalStatus.coding.0.code", "alive"),
    ("care plan", "text.status", "empty"),
    ("care plan", "category.0.coding.0.code", "assess"),
    ("care team", "participant.0.member.reference", "Device/1"),
    (
        "condition",
        "verificationStatus",
        {"coding": [{"system": f"{TERMS}condition-ver-status", "code": "no"}]},
    ),
    ("report", "category.0.coding.0.code", "RAD"),
    ("encounter", "identifier.0.value", ""),
    ("encounter", "class.code", "AMBULATORY"),
    ("goal", "lifecycleStatus", "open"),
    ("immunization", "primarySource", "no"),
    ("practitioner", "name.0.family", {}),
    ("prescription", "requester.reference", "Location/1"),
    ("prescription", "medicationReference", {"reference": "Medication/1"}),
    ("procedure", "performedDateTime", "2020-1-1"),
    ("provenance", "agent.0.onBehalfOf", PATIENT),
    ("implant", "udiCarrier.0.deviceIdentifier", 9504000059118),
)
