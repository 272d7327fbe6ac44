map:
  title: Parts of HL7 v2 messages that the shapes of `fhir-resources` do not carry over
  sources:
    - title: HL7 Version 2 to FHIR, segments and data types
      revision: current, commit 87c6afc
      address: "https://github.com/HL7/v2-to-fhir"
      used_for: the meaning of fields and components

use: hl7-ignored

ignored:
  # Patients and visits
  - at: EVN
    why: Who recorded an event, when and why is not stored. The times of a visit come from PV1.
  - at: PID-18 MRG-3 PV1-18 PV1-20..35 PV1-39 PV1-41 PV1-46..49 PV1-51
    why: Accounts and billing are not translated.
  - at: PID-10 PID-22 PID-27 PID-19
    why: Race, ethnic group, veteran status and social security number need a national FHIR profile.
  - at: PID-21 PID-6.2..15 PID-6[2..]
    why: The mother is not written as a RelatedPerson. Only her maiden name is kept.
  - at: PID-31..34
    why: These describe the sender's record, not the patient.
  - at: PID-37 PID-38
    why: FHIR R4 has no element for the strain and production class of an animal.
  - at: PID-12
    why: The county is used only if the patient has one address and that address has no county.
  - at: PID-24 PID-30
    why: FHIR has either the flag or the birth order or time of death. The flag is used if the other is missing.
  - at: PID-8.2..22 NK1-15.2..22 PID-15.3..22 PID-16.2..22 PV2-25.2..22
    why: The code is translated to a FHIR code, which replaces the sender's text and alternate codes.
  - at: PD1-1 PD1-2 PD1-5 PD1-7..13 PD1-15..22
    why: Living arrangements, directives, publicity, registries and military service have no element in Patient.
  - at: NK1-10..12 NK1-14 NK1-16..39 NK1-2[2..] NK1-4[2..]
    why: A contact in FHIR has only a relationship, one name, one address, telecoms, a gender and an organisation.
  - at: MRG-2 MRG-4..6
    why: Patients are merged by MRG-1. Visits are not merged or moved.
  - at: MRG-1 MRG-7
    why: The prior patient is written only for events that merge patients or change their number.
  - at: PV1-12 PV1-40 PV1-43 PV1-53 PV1-54 PV1-37.1.2..3 PV1-37.2
    why: Bed management and episodes of care are not translated.
  - at: PV1-45
    when: {MSH-9.2: A13}
    why: This event cancels the discharge, so the visit has no end.
  - at: PV2-2 PV2-4..7 PV2-10 PV2-12 PV2-14..21 PV2-23 PV2-24 PV2-26..37 PV2-39..50
    why: Encounter has no element for these details of a visit.

  # Orders, results and specimens
  - at: ORC-2 ORC-3 ORC-8 OBR-16 ORC-21 OBR-5 OBR-6 OBR-27 ORC-7 ORC-33
    why: HL7 has this in several of ORC, OBR and TQ1. Only the first one that has a value is used.
  - at: ORC-1 ORC-6 ORC-9..11 ORC-13 ORC-15 ORC-17..20 ORC-25..27 ORC-30..32 ORC-34..37
    why: These describe how the order was entered. ORC-1 is the status without ORC-5, and ORC-9 the time of a new order.
  - at: ORC-14 ORC-22..24 OBR-17 OBR-28 OBX-24
    why: People and organisations are named in a reference, which has no address or telephone number.
  - at: OBR-18..21
    why: Each site defines its own placer and filler fields. Read them with a custom map.
  - at: OBR-23 OBR-30 OBR-33 OBR-36..38 OBR-40..43 OBR-48..52 OBR-54
    why: These are for staffing, scheduling, transport and billing within the department.
  - at: OBR-9 OBR-10 OBR-14 OBR-15
    why: These describe the specimen only in messages that have OBR-15 and no SPM.
  - at: OBX-5
    parts: 3 6..8 12..22
    when: {OBX-2: [CE, CWE, CNE, CF]}
    why: FHIR needs a URI for a code system. The name of one that has none is left out; add it to `documents.systems` to keep it.
  - at: OBX-5
    parts: 1..4
    when: {OBX-2: ED}
    why: An attachment has its data and, if HL7's subtype has one, its media type.
  - at: OBX-5
    parts: 2..4
    when: {OBX-2: RP}
    why: A link has its address and, if HL7's subtype has one, its media type.
  - at: OBX-15.1 SPM-3.2 OBX-33.2
    why: A reference has one name or number. This one is used if the other is missing.
  - at: OBX-2
    why: The value type selects the type of the FHIR value. It is not written itself.
  - at: OBX-12 OBX-13 OBX-22 OBX-26..28 OBX-30..32 OBX-18[2..]
    why: Observation has no element for these, and refers to one device.
  - at: NTE-2 NTE-4 NTE-5.1 NTE-5.2.2..5 NTE-5.4..23 NTE-7 NTE-8
    why: A note in FHIR has only a text, a time and the name of its author.
  - at: SPM-11 SPM-13 SPM-25 SPM-26 SPM-28 SPM-29
    why: Specimen has no element for roles, pools and stock.

  # Components, by data type
  - at: PID-2..4 MRG-1 PV1-5 PV1-19 PV1-50 OBR-53 SPM-30 SPM-31
    parts: 2 3 4.2 4.3 5 6 9..12
    why: An identifier has no check digit or facility. Its type is kept if HL7 defines it, its authority's ID if that is an OID, UUID or URI.
  - at: OBR-2 OBR-3 ORC-4 ORC-38 OBX-18 OBX-21 SPM-32 OBR-29.1..2 OBX-33.1..2 SPM-2.1..2 SPM-3.1..2
    parts: 2..4
    why: The authority of a number is kept only as far as it identifies the FHIR system.
  - at: PV1-7..9 PV1-17 PV1-52 PV2-13 PD1-4 ORC-12 OBR-10 OBX-16 OBX-25
    parts: 2.2..5 6.2..3 8..20 22..25
    why: A practitioner is a reference with a name and a number, not a resource.
  - at: OBR-32 OBR-34 OBR-35
    parts: 1.1 1.8..11 2..11
    why: Interpreters and technicians are references with a name, not resources.
  - at: PD1-3 PD1-14 NK1-13 OBX-23
    parts: 2..9
    why: An organisation is a reference with a name and a number, not a resource.
  - at: PV1-3 PV1-6 PV1-11 PV1-42 PV2-1
    parts: 1..4.2..3 5 6 7..8.2..3 10 11
    why: A location is a reference with a name, not a resource.
  - at: PID-5 PID-9 MRG-7 NK1-2
    parts: 7..9 11
    why: The type and order of a name are kept only if FHIR has a code for them.
  - at: PID-11 NK1-4
    parts: 7 8 9.1 9.3..9 10 11 15..18 20..23
    why: An address has no census tract or other designation. Its type is kept only if FHIR has a code for it.
  - at: PID-13 PID-14 PID-40 NK1-5 NK1-6 NK1-40 NK1-41
    parts: 1..4 9..11 15..17
    why: A ContactPoint has one number or address; the structured number is preferred. Its use and kind are kept if FHIR has a code for them.
  - at: PID-13 PID-14 PID-40 NK1-5 NK1-6 NK1-40 NK1-41
    parts: 5 6 8
    why: A country code, area code or extension is kept only with a number.
  - at: >-
      PID-17 PID-26 PID-28 PID-35 PID-36 PID-39 PD1-6 NK1-3 NK1-7 PV1-2 PV1-4 PV1-10 PV1-13..16 PV1-36 PV1-38 PV2-3 PV2-38
      ORC-16 ORC-28 ORC-29 OBR-4 OBR-9.2 OBR-15.1..6 OBR-31 OBR-39 OBR-46 OBR-47 OBX-3 OBX-6 OBX-8 OBX-15 OBX-17 OBX-20
      SPM-4 SPM-6..8 SPM-12.2 SPM-24 SPM-27 TQ1-2.2 TQ1-9
    parts: 3 6..8 12..22
    why: FHIR needs a URI for a code system. The name of one that has none is left out; add it to `documents.systems` to keep it.
