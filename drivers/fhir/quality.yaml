# FHIR features and the tests that verify them. done: verified by the listed tests; exempt: omitted on purpose.
protocol: FHIR R4
stack: {status: done, how: "gateway/pipeline/translate/json_document.py handles JSON; documents.py provides the field paths for routes and maps"}

resources:
  element paths such as code.coding[0].system, read and written: {status: done, proof: [tests/pipeline/translate/test_document.py, tests/drivers/fhir/test_fhir_documents.py]}
  a written Observation is valid by the definitions of R4: {status: done, proof: [tests/drivers/fhir/test_fhir_documents.py]}
  codes of value sets that the peer does not have (LOINC, UCUM): {status: exempt, why: "reported as not checked: the gateway does not include the LOINC codes. Units are checked by their syntax"}
  dateTime with seconds and a zone, otherwise a date: {status: done, proof: [tests/drivers/fhir/test_fhir_documents.py]}
  decimals with all their digits: {status: done, proof: [tests/pipeline/translate/test_document.py]}
  "XML there and back: all 400 official examples the same, digits and narrative too": {status: done, proof: [tests/drivers/fhir/xml/test_fhir_xml.py]}

fhirpath: # used for invariants
  "each invariant of R4 on each of 400 examples as HL7's own FHIRPath answers it": {status: done, proof: [tests/drivers/fhir/fhirpath/test_fhirpath_peer.py]}
  "normative functions, those of FHIR, and most of release 3; dates of partial precision, UCUM units": {status: done, proof: &fhirpath [tests/drivers/fhir/fhirpath/test_fhirpath.py]}
  what precision, units or missing codes leave open is not checked, never wrong: {status: done, proof: *fhirpath}
  expressions and patterns of strangers in bounded time: {status: done, proof: *fhirpath}
  sort, comparable, subsumes, elementDefinition, slice: {status: exempt, why: "no R4 invariant uses them. A user's invariant that uses them is reported as not checked"}

packages: # profiles, value sets and code systems
  ".tgz, .zip, folders and single definitions; archives without end, with paths that lead out or broken JSON are refused": {status: done, proof: [tests/drivers/fhir/packages/test_fhir_packages.py]}
  snapshots where they are missing say the same as the official ones of US Core and R4: {status: done, proof: [tests/drivers/fhir/packages/test_fhir_snapshots.py]}

validation: # gateway validate, JSON and XML
  all 400 official examples have no errors: {status: done, proof: [tests/drivers/fhir/validation/test_fhir_validation.py]}
  "elements, cardinality, types, choices, codes, invariants, extensions, references, contained resources, Bundles, narrative: a planted fault for each is found at its place and by its rule, in copies of official examples, in JSON and XML": {status: done, proof: [tests/drivers/fhir/validation/test_fhir_planted.py, tests/drivers/fhir/validation/test_fhir_faults.py]}
  slices by value, pattern, exists, type and profile, nested and of slices; users' packages and profiles: {status: done, proof: [tests/drivers/fhir/validation/test_fhir_profiles.py]}
  profiles, rules and bounds that cannot be decided here: {status: done, how: "reported as not checked", proof: [tests/drivers/fhir/validation/test_fhir_unchecked.py]}
  bad input: {status: done, how: "size, nesting depth and the number of findings are limited, and the report names the limit; time and memory use grow only with the input", proof: [tests/drivers/fhir/validation/test_fhir_limits.py]}
  codes of SNOMED CT, LOINC and other systems that are not here, unknown extensions: {status: done, how: "reported as not checked", proof: [tests/drivers/fhir/validation/test_fhir_profiles.py]}
  "codes of SNOMED CT from a user's package; countries, currencies, languages, media types and units as far as they are known; names of codes": {status: done, proof: [tests/drivers/fhir/validation/test_fhir_codes.py]}
  "the verdicts of the official validator's engine on all examples, on each with a planted fault and on profiles of US Core; differences have a clause": {status: done, proof: [tests/drivers/fhir/test_fhir_verdicts.py]}
  "the same beside @medplum/core and the package fhir": {status: done, proof: [tests/drivers/fhir/test_fhir_node_verdicts.py]}
  countries of three letters or digits, most of the tables of UCUM: {status: exempt, why: "reported as not checked: the gateway does not include these codes"}

maps: # translation_maps/documents
  "each row of HL7's published tables for ADT, ORU and ORM to Patient, Encounter, ServiceRequest, DiagnosticReport, Observation and Specimen is covered, or listed with the reason; those of data types and codes, too": {status: done, proof: [tests/drivers/fhir/test_fhir_v2_tables.py]}
  "59 messages of vendors become Bundles that are valid, refer to nothing outside, and add nothing when sent again": {status: done, proof: &maps [tests/drivers/fhir/validation/test_fhir_maps.py]}
  "a patient is number and authority; merges; times without a zone; units without a code": {status: done, proof: *maps}
  FHIR to HL7 v2 and to JSON for MQTT: {status: done, proof: [translation_maps/documents/fhir/bundle-to-oru.yaml, translation_maps/documents/fhir/bundle-to-orm.yaml, translation_maps/documents/fhir/bundle-to-adt.yaml, translation_maps/documents/fhir/bundle-to-json.yaml]}
  DICOM studies, and values of devices: {status: done, proof: [translation_maps/documents/dicom/study-to-fhir.yaml, translation_maps/documents/devices/value-to-fhir.yaml]}
  "lists of values as components, or as a series where the interval is known; no value where nobody knows it to be good": {status: done, proof: *maps}
  a laboratory's messages over MLLP to a server: {status: done, proof: [tests/system/test_fhir_results.py]}
  "one ImagingStudy for each study, with its series and instances, which grows as objects come": {status: done, proof: [tests/drivers/fhir/test_fhir_studies.py]}
  JSON of megabytes of tiny values never holds the event loop for 50 ms: {status: todo, why: "it is decoded in chunks, but encoding and garbage collection are each a single blocking call"}
  allergies, diagnoses, procedures, medication and insurance: {status: exempt, why: "the maps cover admissions, orders and results. The ignored segments are listed in translation_maps/documents/hl7/shapes/hl7-ignored.yaml"}
  "every value of real HL7 messages is carried over, listed in the map as ignored, or refused": {status: done, proof: [tests/pipeline/maps/test_hl7_coverage.py]}
  "members of results, retracted reports, subjects that are not patients, pending discharges, former numbers and doctors": {status: done, proof: [tests/pipeline/maps/test_context_is_preserved.py]}
  "an unescaped & in order, specimen, visit and staff numbers (EI.1, CX.1, XCN.1)": {status: todo, why: "the number is truncated at the &. The maps reject this only in patient numbers. Device assignments and the DICOM worklist are not tested with such numbers"}
  "a discharge time later on the day of an update": {status: todo, why: "only the dates are compared, so PV1-45 marks the visit as finished"}
  "the text of a name that has a family name, or of an address that has a street": {status: todo, why: "only the structured parts are written to HL7 v2, even if the text contains more"}
  "a former patient number is marked as such in PID-3": {status: todo, why: "it is listed after the current numbers, without CX.8"}
  "a member that a report and its parent refer to by different addresses is written once": {status: todo, why: "references are compared as text"}
  "vital signs with one `q` or `u` for all tags": {status: todo, why: "vital-signs-to-oru-r01 reads them only per tag, as publish rules write them"}
  "a message whose alternative fields disagree, such as ORC-2 and OBR-2, is reported": {status: todo, why: "the first field is used, and the other is listed as ignored for every message"}

routing:
  by any element of a resource: {status: done, proof: [tests/features/documents/test_fields.py]}

client: # destinations and `gateway probe fhir`
  "resources and bundles are there once, however often an answer is lost, also at servers that ignore conditions": {status: done, proof: &client [tests/drivers/fhir/rest/test_fhir_destination.py]}
  updates by id and identifier, in the version that was seen: {status: done, proof: *client}
  "partial updates from HL7 v2: empty fields, nulls, late messages, concurrent writers": {status: done, proof: [tests/drivers/fhir/updates/test_fhir_updates.py]}
  "nulls in single components, in PID-2, PID-4, PID-36 and PV1-50, and in fields of one NK1": {status: todo, why: "a field is replaced or deleted as a whole, and record numbers are never removed"}
  "searches that lag behind writes; servers that skip changes of meta or keep security labels": {status: done, proof: [tests/drivers/fhir/updates/test_fhir_real_servers.py]}
  "a correction whose original is not indexed yet, after a restart or a lost response": {status: todo, why: "recent writes are tracked only in memory, so the original can keep the status final"}
  "patients with several numbers, and numbers that change": {status: done, proof: [tests/drivers/fhir/updates/test_fhir_patient_numbers.py]}
  "linking and unlinking patients (A24, A37), undoing a merge": {status: todo, why: "these events only update the patients. A merge has to be undone on the server"}
  "results replace only their own earlier version: reused numbers, corrections, merges, older identifiers": {status: done, proof: [tests/drivers/fhir/results/test_fhir_result_identity.py]}
  "a correction with a new time whose original never arrived": {status: todo, why: "it replaces an earlier result with the same patient, number and code, unless the placer number differs"}
  "panels of several isolates, readings of monitors, preliminary and retried results": {status: done, proof: [tests/drivers/fhir/results/test_fhir_result_versions.py]}
  "separate findings in TX or FT that only OBX-4 distinguishes": {status: todo, why: "HL7 v2 numbers the lines of a text in the same way. Unless their name or a grouped result identifies them as isolates, a correction of number 1 withdraws the other findings"}
  a later version that adds or omits OBR-26: {status: todo, why: "it is stored in addition to the original"}
  "several preliminary versions at different times, or one that is retried after a final result with another time": {status: todo, why: "they cannot be distinguished from a series, so they remain as preliminary results alongside the final result"}
  "a result that is retried after a cancellation without OBR-7": {status: todo, why: "it is stored under a separate report, and is not cancelled"}
  a correction that omits the filler's number of its original: {status: todo, why: "it may be stored in addition to the original"}
  order between the numbers of a merged patient after a restart: {status: todo, why: "with several connections, the messages for these numbers can arrive out of order"}
  references by identifier, as transactions: {status: done, proof: *client}
  servers that are busy, silent, gone, or send elsewhere: {status: done, proof: *client}
  nothing is lost or there twice at node-fhir-server-core, on a line that loses answers, with kill -9 of the gateway: {status: done, proof: &peers [tests/system/test_fhir_rest.py]}
  "the same with HAPI's server": {status: done, proof: *peers}
  "resources judged before they are sent, by profiles of the user too: refused, or reported": {status: done, proof: [tests/drivers/fhir/rest/test_fhir_judging.py]}
  "OAuth 2.0 client credentials with a secret, SMART Backend Services with ES384 and RS384, TLS with certificates of both ends": {status: done, proof: [tests/drivers/fhir/rest/test_fhir_tokens.py]}
  "probe, which is in the audit; simulated server, refusals with all that was said": {status: done, proof: [tests/drivers/fhir/rest/test_fhir_tools.py]}

server: # sources
  only with TLS and a token of the issuer whose scopes name the types: {status: done, proof: &server [tests/drivers/fhir/server/test_fhir_server.py]}
  keys of the issuer, found where it says and asked again for new ones: {status: done, proof: [tests/drivers/fhir/server/test_fhir_access.py]}
  reading, searching on pages, creating and updating with conditions, in JSON and XML: {status: done, proof: *server}
  what was answered is there and passed on once, with kill -9 of the gateway: {status: done, proof: [tests/system/test_fhir_server.py]}
  "fhir-kit-client and fhirpy as clients, also on a line that loses answers: each resource is there once": {status: done, proof: [tests/drivers/fhir/server/test_fhir_clients.py]}
  "requests that are repeated, a full disk, lost answers: no second resource": {status: done, proof: [tests/drivers/fhir/server/test_fhir_writes.py]}
  repeating a write that crash recovery completed: {status: todo, why: "if crash recovery completed a FHIR write, repeating the request does not resend it; use `retry` or `replay`"}
  the CapabilityStatement says what is there and no more: {status: done, proof: [tests/drivers/fhir/server/test_fhir_capabilities.py]}
  an OperationOutcome for every fault: {status: done, proof: *server}
  "searches of R4: token, string, date, quantity and reference, with modifiers and one step": {status: done, proof: [tests/drivers/fhir/server/test_fhir_store.py]}
  _include, _elements, several steps: {status: exempt, why: "the common searches are supported. These are rejected with a response that explains why"}
  transactions, patch, delete, history: {status: exempt, why: "the server exposes the data that the gateway holds, and is not a repository. These requests are rejected with a response that explains why"}
  resources that routes bring, with their references resolved: {status: done, proof: [tests/drivers/fhir/server/test_fhir_keeping.py]}
  the audit as AuditEvents: {status: done, proof: [tests/drivers/fhir/server/test_fhir_audit.py]}
