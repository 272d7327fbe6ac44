# FHIR features and the tests that verify them.
# docs/development/quality-sheets.md describes the fields.
protocol: FHIR R4
stack: {status: done, how: "gateway/pipeline/translate/documents/json_document.py handles JSON; documents.py provides the field paths for routes and maps"}

peers:
  HAPI FHIR and node-fhir-server-core, as servers: {status: done, proof: [tests/system/documents/test_fhir_rest.py]}
  fhirpy and fhir-kit-client, as clients: {status: done, proof: [tests/drivers/fhir/server/test_fhir_clients.py]}
  the validators of Medplum and the npm package fhir: {status: done, proof: [tests/drivers/fhir/test_fhir_node_verdicts.py]}
  real hospital systems: {status: exempt, why: "none was available"}

resources:
  element paths such as code.coding[0].system, read and written: {status: done, proof: [tests/pipeline/translate/documents/test_document.py, tests/drivers/fhir/test_fhir_documents.py]}
  a written Observation is valid against the R4 definitions: {status: done, proof: [tests/drivers/fhir/test_fhir_documents.py]}
  codes from value sets that the peer does not have (LOINC, UCUM): {status: exempt, why: "reported as not checked: the gateway does not include the LOINC codes. Units are checked by their syntax"}
  dateTime with seconds and a time zone, otherwise a date: {status: done, proof: [tests/drivers/fhir/test_fhir_documents.py]}
  decimals keep all their digits: {status: done, proof: [tests/pipeline/translate/documents/test_document.py]}
  "XML round trip: all 400 official examples are unchanged, including digits and narrative": {status: done, proof: [tests/drivers/fhir/xml/test_fhir_xml.py]}

fhirpath: # used for invariants
  each R4 invariant gives the same result as HL7's FHIRPath on each of 400 examples: {status: done, proof: [tests/drivers/fhir/fhirpath/test_fhirpath_peer.py]}
  normative functions, FHIR-specific functions, and most of release 3; partial-precision dates, UCUM units: {status: done, proof: &fhirpath [tests/drivers/fhir/fhirpath/test_fhirpath.py]}
  results that precision, units or missing codes leave undecidable are reported as not checked, never guessed: {status: done, proof: *fhirpath}
  untrusted expressions and patterns are evaluated in bounded time: {status: done, proof: *fhirpath}
  HL7's FHIRPath suite for R4, with a reason for each case that differs: {status: done, proof: [tests/drivers/fhir/fhirpath/test_fhirpath_suite.py]}
  limits on time and memory; today(), now() and conformsTo() in invariants: {status: done, proof: [tests/drivers/fhir/fhirpath/test_fhirpath_limits.py]}
  today() with an unsynchronised clock: {status: done, how: "the rule is reported as not checked", proof: [tests/drivers/fhir/fhirpath/test_fhirpath_limits.py]}
  subsumes, elementDefinition, slice: {status: exempt, why: "no R4 invariant uses them. A user's invariant that uses them is reported as not checked"}

packages: # profiles, value sets and code systems
  .tgz, .zip, directories and single definitions; endless archives, path traversal and invalid JSON are rejected: {status: done, proof: [tests/drivers/fhir/packages/test_fhir_packages.py]}
  generated snapshots match the official ones of US Core and R4: {status: done, proof: [tests/drivers/fhir/packages/test_fhir_snapshots.py]}

validation: # gateway validate, JSON and XML
  all 400 official examples validate without errors: {status: done, proof: [tests/drivers/fhir/validation/test_fhir_validation.py]}
  "elements, cardinality, types, choices, codes, invariants, extensions, references, contained resources, Bundles, narrative: for each, an error injected into official examples is reported with its location and rule, in JSON and XML": {status: done, proof: [tests/drivers/fhir/validation/test_fhir_planted.py, tests/drivers/fhir/validation/test_fhir_faults.py]}
  slices by value, pattern, exists, type and profile, nested slices and reslicing; user packages and profiles: {status: done, proof: [tests/drivers/fhir/validation/test_fhir_profiles.py]}
  profiles, rules and bounds that cannot be evaluated locally: {status: done, how: "reported as not checked", proof: [tests/drivers/fhir/validation/test_fhir_unchecked.py]}
  invalid input: {status: done, how: "size, nesting depth and the number of findings are limited, and the report names the limit; time and memory use grow only with the input", proof: [tests/drivers/fhir/validation/test_fhir_limits.py]}
  codes from SNOMED CT, LOINC and other systems that are not installed, unknown extensions: {status: done, how: "reported as not checked", proof: [tests/drivers/fhir/validation/test_fhir_profiles.py]}
  SNOMED CT codes from a user's package; known countries, currencies, languages, media types and units; display names of codes: {status: done, proof: [tests/drivers/fhir/validation/test_fhir_codes.py]}
  results match the official validator's engine on all examples, on each with an injected error, and on US Core profiles; each difference cites a clause: {status: done, proof: [tests/drivers/fhir/test_fhir_verdicts.py]}
  the same comparison with @medplum/core and the fhir package: {status: done, proof: [tests/drivers/fhir/test_fhir_node_verdicts.py]}
  "a QuestionnaireResponse is checked against its Questionnaire from a package, the Bundle or its container, or reported as not checked": {status: done, proof: [tests/drivers/fhir/validation/test_fhir_questionnaires.py]}
  calculated answers and options, sub-questionnaires, constraints and launch contexts of a Questionnaire: {status: exempt, why: "they are reported as not checked"}
  profiles of nested resources and primitive types, extensions that add rules, global profiles, differentials against their base: {status: done, proof: [tests/drivers/fhir/validation/test_fhir_profile_rules.py]}
  vital signs profiles inferred from LOINC codes, obligation profiles, Bundle.signature: {status: todo, kind: not-planned, why: "see the limits in docs/hospitals/fhir-validation.md"}
  nesting in narratives, choice questions without options, Reference.type for any target: {status: todo, kind: defect, why: "see the limits in docs/hospitals/fhir-validation.md"}
  three-letter and numeric country codes, most UCUM tables: {status: exempt, why: "reported as not checked: the gateway does not include these codes"}
  functions on elements without a value: {status: todo, kind: defect, why: "`length()`, `matches()` and `memberOf()` count as a violation of the invariant"}

maps: # translation_maps/documents
  each row of HL7's published tables for ADT, ORU and ORM to Patient, Encounter, ServiceRequest, DiagnosticReport, Observation and Specimen is covered, or listed with a reason; likewise for data types and codes: {status: done, proof: [tests/drivers/fhir/test_fhir_v2_tables.py]}
  59 vendor messages become valid Bundles that have no external references and create no duplicates when resent: {status: done, proof: &maps [tests/drivers/fhir/validation/test_fhir_maps.py]}
  patients are identified by number and authority; merges; times without a zone; units without a code: {status: done, proof: *maps}
  FHIR to HL7 v2 and to JSON for MQTT: {status: done, proof: [translation_maps/documents/fhir/bundle-to-oru.yaml, translation_maps/documents/fhir/bundle-to-orm.yaml, translation_maps/documents/fhir/bundle-to-adt.yaml, translation_maps/documents/fhir/bundle-to-json.yaml]}
  DICOM studies and device values: {status: done, proof: [translation_maps/documents/dicom/study-to-fhir.yaml, translation_maps/documents/devices/value-to-fhir.yaml]}
  lists of values as components, or as a series if the interval is known; values not known to be good are omitted: {status: done, proof: *maps}
  laboratory messages over MLLP to a server: {status: done, proof: [tests/system/documents/test_fhir_results.py]}
  one ImagingStudy per study, with its series and instances, extended as objects arrive: {status: done, proof: [tests/drivers/fhir/test_fhir_studies.py]}
  megabytes of JSON with tiny values never block the event loop for 50 ms: {status: todo, kind: defect, why: "it is decoded in chunks, but encoding and garbage collection are each a single blocking call"}
  allergies, diagnoses, procedures, insurance, appointments, documents, immunisations and OUL results: {status: done, proof: [tests/drivers/fhir/updates/test_fhir_charts.py, tests/system/hospital/test_list_versions.py, tests/system/hospital/test_simulated_day.py]}
  medication and Z segments: {status: todo, kind: not-planned, why: "see docs/start/unsupported.md", proof: [tests/system/test_common_limits.py::test_the_maps_command_names_what_a_map_leaves_out]}
  a corrected entry without a number, and an appointment or document in two charts: {status: done, how: "the older one gets a note", proof: [tests/drivers/fhir/updates/test_fhir_chart_doubts.py]}
  a correction that looks like a new entry:
    status: exempt
    risk: wrong
    when: "An entry without a number stays beside its correction without a note if the two have no [identifying detail](../hospitals/fhir-charts.md#entries-in-doubt) in common, or if it is an immunisation without `RXA-21` `U`. So does an appointment or document that is sent for another patient with another time and text."
    remedy: "Have the sender number its entries, or end the earlier one."
  "lists after a change of the patient number, deletions after a merge, signed addenda, and a PDF in parts": {status: done, proof: [tests/drivers/fhir/updates/test_fhir_charts.py, tests/system/hospital/test_list_versions.py]}
  "no status that no message gave: bookings, cancelled visits, the diagnosis of an order, insurers": {status: done, proof: [tests/system/hospital/test_statuses.py, tests/drivers/fhir/updates/test_fhir_stays.py, tests/drivers/fhir/updates/test_fhir_chart_details.py]}
  "a visit's status, period and beds follow from its events, in any order of arrival": {status: done, proof: [tests/system/hospital/test_visits.py, tests/system/hospital/test_visits_at_hapi.py]}
  one search gives a ward's patients: {status: done, proof: [tests/drivers/fhir/updates/test_fhir_locations.py]}
  "earlier, planned and reserved beds refer to a Location": {status: todo, kind: not-planned, why: "they have only a name"}
  "equal values with a new OBX-14, a point without a value, two senders with one number, a cancelled order, the order of addenda": {status: done, proof: [tests/drivers/fhir/results/test_fhir_two_readings.py]}
  a final value that is released again with a new OBX-14:
    status: exempt
    risk: wrong
    when: "An equal final number with a new `OBX-14` is stored beside the first, because it may be a point of a series. A correction with the time of one copy reaches the other only if each `OBX-14` equals its `OBR-22`. Otherwise the other gets a note, if both were stored by then."
    remedy: "If `OBX-14` is the time of verification, clear it with an [edit](../hospitals/editing.md)."
  a final report with another service than its draft: {status: done, how: "it replaces the draft if the order was changed. Otherwise the order may have both services, so the draft stays with a note", proof: [tests/drivers/fhir/results/test_fhir_two_readings.py]}
  "an A03 without PV1-45, an A08 before its A02, and transfers whose time is wrong or corrected": {status: done, proof: [tests/system/hospital/test_visits.py, tests/drivers/fhir/updates/test_fhir_stays.py]}
  visits and chart entries whose messages overtake the merge: {status: done, proof: [tests/drivers/fhir/updates/test_fhir_copies.py, tests/system/hospital/test_visits.py]}
  diagnoses and procedures whose messages overtake A42, A45 or A50: {status: done, proof: [tests/drivers/fhir/updates/test_fhir_copies.py]}
  a susceptibility leads to its organism: {status: done, proof: [tests/drivers/fhir/results/test_fhir_organisms.py]}
  "ordinary searches: categories, vital signs, repeated readings, the principal diagnosis, PDF files, beds": {status: done, proof: [tests/drivers/fhir/results/test_fhir_measurements.py, tests/system/hospital/test_week_at_hapi.py]}
  a blood pressure as one panel with components: {status: todo, kind: not-planned, why: "each part is an Observation with its own LOINC code and released identifier"}
  statuses that 0.5.0 wrote are corrected: {status: todo, kind: defect, why: "only after an upgrade from 0.5.0 or earlier; see docs/operate/upgrading.md"}
  insurers of visits that overlap: {status: done, how: "an open stay keeps them, and those of an open outpatient visit end with a note", proof: [tests/drivers/fhir/updates/test_fhir_chart_details.py, tests/drivers/fhir/updates/test_fhir_chart_doubts.py]}
  allergies of a retired number: {status: done, how: "a duplicate gets a note, and so does one that a deletion may mean", proof: [tests/drivers/fhir/updates/test_fhir_chart_doubts.py]}
  a weight that ADT repeats after a merge, a move or a new number: {status: done, proof: [tests/drivers/fhir/updates/test_fhir_copies.py]}
  a monitor's reading that is repeated after a merge: {status: done, proof: [tests/drivers/fhir/results/test_fhir_measurements.py]}
  an older list that arrives after an empty first list: {status: done, proof: [tests/drivers/fhir/updates/test_fhir_charts.py, tests/system/hospital/test_list_versions.py]}
  several drafts without a date, and a file in pieces that is no PDF: {status: done, how: "they stay, with a note", proof: [tests/drivers/fhir/updates/test_fhir_chart_doubts.py]}
  an entry whose local code gets another text: {status: done, how: "the older one gets a note, because the code may be a placeholder such as OTHER", proof: [tests/drivers/fhir/updates/test_fhir_chart_doubts.py]}
  a feed that is sent again after 0.6.0 or earlier has applied its A42, A45 or A50: {status: todo, kind: defect, why: "the ADT messages from before that event are dead-lettered, because the visit has no list of events that shows them to be repeated"}
  late messages about some resources of an appointment: {status: done, proof: [tests/drivers/fhir/updates/test_fhir_charts.py]}
  searching appointments on the gateway's server by actor, practitioner or location: {status: todo, kind: not-planned, why: "they are found by patient, date, status and type"}
  "reused codes and numbers, statements about one category, and events about resources of an appointment": {status: done, proof: [tests/drivers/fhir/updates/test_fhir_charts.py]}
  every value in real HL7 messages is mapped, listed in the map as ignored, or rejected: {status: done, how: "each distinct text of a field is tested, and a sample of its repeats", proof: [tests/pipeline/maps/test_hl7_coverage.py]}
  result members, retracted reports, subjects that are not patients, pending discharges, former numbers and doctors: {status: done, proof: [tests/pipeline/maps/test_context_is_preserved.py]}
  "an unescaped & in staff, device, group and shipment numbers": {status: done, how: "the maps to FHIR keep the whole number", proof: [tests/drivers/fhir/test_fhir_no_guesses.py]}
  such numbers in device assignments: {status: done, proof: [tests/features/documents/patients/test_assignments.py::test_a_number_is_not_cut_at_an_ampersand]}
  "a discharge later on the same day; an unescaped & in order, specimen and visit numbers; ORC and OBR with different numbers": {status: done, proof: [tests/drivers/fhir/test_fhir_no_guesses.py]}
  the text of a name that has family and given names, or of an address that has a street and a city:
    status: exempt
    risk: lost
    when: "The maps to HL7 v2 write only the structured parts of a name that has family and given names, or of an address that has a street and a city. Anything that is only in its `text` is left out."
    remedy: "Have the sender fill in the structured parts."
    why: "R4 forbids content in `text` that is not in a part, if both are present"
  a former patient number has its end date in PID-3: {status: done, proof: [tests/pipeline/maps/test_context_is_preserved.py]}
  a former patient number without an end date is marked as such:
    status: exempt
    risk: wrong
    when: "If a former patient number has no end date, the maps to HL7 v2 list it in `PID-3` after the current ones without a mark, because HL7 v2 has only the date for this."
    remedy: "Have the receiver use the first number."
  a member that a report and its parent reference by different addresses is written once: {status: done, proof: [tests/pipeline/maps/test_context_is_preserved.py]}
  vital signs with one `q` or `u` for all tags: {status: done, proof: [tests/pipeline/maps/test_document_maps.py]}
  "ORC, OBR and TQ1 disagree about the requester, priority, quantity or start": {status: done, how: "all values are kept, and the source gets a warning", proof: [tests/drivers/fhir/updates/test_fhir_chart_details.py]}
  the maps that read FHIR carry every element: {status: todo, kind: not-planned, why: "see docs/start/unsupported.md"}

routing:
  by any element of a resource: {status: done, proof: [tests/features/documents/test_fields.py]}

client: # destinations and `gateway probe fhir`
  a document that was given up during a cut is not resent by the kernel: {status: done, how: "after a timeout, a stop or a kill", proof: [tests/drivers/test_documents_across_cuts.py]}
  resources and bundles are stored once, however many responses are lost, even on servers that ignore conditions: {status: done, proof: &client [tests/drivers/fhir/rest/test_fhir_destination.py]}
  updates by id and identifier, conditional on the version that was read: {status: done, proof: *client}
  "partial updates from HL7 v2: empty fields, nulls, late messages, concurrent writers": {status: done, proof: [tests/drivers/fhir/updates/test_fhir_updates.py]}
  nulls in single components and in fields of one NK1: {status: done, how: "dead-lettered if the stored resource does not show what they delete", proof: [tests/drivers/fhir/updates/test_fhir_chart_details.py]}
  nulls in PID-2, PID-4 and PV1-50: {status: done, how: "the number gets a note, because it does not show which field or sender it is from", proof: [tests/drivers/fhir/updates/test_fhir_chart_doubts.py]}
  searches that lag behind writes; servers that skip changes to meta or keep security labels: {status: done, proof: [tests/drivers/fhir/updates/test_fhir_real_servers.py]}
  a result whose earlier version is not indexed yet, after a restart or a lost response: {status: done, how: "after a restart, messages wait until searches find the last write", proof: [tests/drivers/fhir/updates/test_fhir_real_servers.py]}
  "a slow index after any takeover, also with a lost response or a stop": {status: done, how: "the first results after a start or a pause are checked again when the index has them, and a version that they have missed gets a note", proof: [tests/drivers/fhir/updates/test_fhir_real_servers.py]}
  conditional creates that lag: {status: done, how: "a message whose results a lost response has duplicated is dead-lettered", proof: [tests/drivers/fhir/updates/test_fhir_real_servers.py]}
  a slow index while two gateways deliver:
    status: exempt
    risk: wrong
    when: "If two gateways deliver versions of one result at the same time, a draft that the server has not indexed yet can stay, without a note, beside a version with another time."
    remedy: "Use a server that indexes identifiers at once."
    why: "gateways do not share their queues, and no search shows what the index lacks"
  "second numbers, contradicting details, and messages without a patient": {status: done, proof: [tests/drivers/fhir/updates/test_fhir_second_numbers.py, tests/system/hospital/test_people.py]}
  second numbers that an earlier release stored: {status: exempt, why: "0.5.0 and earlier did not mark them; see docs/operate/upgrading.md"}
  patients that 0.5.0 stored with only PID-2 or PID-4: {status: todo, kind: defect, why: "only after an upgrade from 0.5.0 or earlier; see docs/operate/upgrading.md", proof: [tests/drivers/fhir/updates/test_fhir_second_numbers.py::test_a_stranger_does_not_change_a_patient_that_an_earlier_release_knew_only_by_pid_2]}
  the checks of a patient and a report behind a directory or broker:
    status: exempt
    risk: wrong
    when: "A transaction that a program takes from a directory or broker and posts to a server is not compared with what the server has. A second number can find another person, and a message without a patient creates a nameless one. A report replaces one of the same patient, service and `OBR-7` whose number differs only by an authority in `ORC`."
    remedy: "Send it with a FHIR destination, of this gateway or of another one."
    why: "the gateway cannot read that server. A condition with the authority would miss the versions without ORC, and those that earlier releases wrote"
  "a delayed first write of a result, report, specimen or order": {status: done, proof: [tests/drivers/fhir/results/test_fhir_delayed_writes.py]}
  a delayed write without a version:
    status: exempt
    risk: wrong
    when: "A write that a proxy or the server holds beyond `timeout` can replace a later version in two cases: it creates a resource with its own `id` on a server that ignores `If-None-Match`, as HAPI FHIR does; or it is a `PUT` in a transaction without `update`, as from `value-to-fhir`."
    remedy: "Set `timeout` above that of the proxy and the server."
  the searches for a message with results go in one batch: {status: done, how: "`fhir monitor` in script/bench measures it", proof: [tests/drivers/fhir/rest/test_fhir_search_batches.py]}
  "patients with several numbers, and numbers that change": {status: done, proof: [tests/drivers/fhir/updates/test_fhir_patient_numbers.py]}
  "visits without a number or authority; moved, merged and renumbered visits and accounts": {status: done, proof: [tests/drivers/fhir/updates/test_fhir_visit_identity.py]}
  "orders by placer or filler number, with or without an authority; changed services": {status: done, proof: [tests/drivers/fhir/results/test_fhir_order_identity.py]}
  diagnoses, procedures, documents and immunisations follow a moved visit, and a chart follows a merge: {status: done, proof: [tests/drivers/fhir/updates/test_fhir_charts.py]}
  archives and other resource types follow a moved visit:
    status: exempt
    risk: wrong
    when: "When a visit moves to another patient, the images in an archive stay with the former patient. So do allergies, and resource types that no bundled map writes, such as medication."
    remedy: "Move them in the system that created them."
  a study whose issuer has only a name finds a patient that was stored with the authority's OID: {status: done, how: "an image without an issuer is not matched, and its source gets a warning", proof: [tests/drivers/fhir/updates/test_fhir_charts.py]}
  orders without a visit, and an A43 that names no visit: {status: done, how: "the move is dead-lettered; only a cancelled order without a time stays with the former patient", proof: [tests/drivers/fhir/updates/test_fhir_visit_identity.py]}
  "services of an order that differ only in OBR-18": {status: done, how: "in separate messages, the second is dead-lettered. An open service without OBR-18 is updated, because the order numbers identify it", proof: [tests/drivers/fhir/test_fhir_no_guesses.py]}
  "a second NW with the same numbers and service, but another start time": {status: done, how: "dead-lettered, unless it adds the filler number, names the same imaging procedure or follows a cancellation", proof: [tests/drivers/fhir/test_fhir_no_guesses.py]}
  "one order number with different authorities in ORC and OBR": {status: done, how: "rejected: HL7 v2 requires the same value in both", proof: [tests/drivers/fhir/test_fhir_no_guesses.py]}
  an authority that ORC states and OBR omits: {status: done, proof: [tests/drivers/fhir/test_fhir_no_guesses.py]}
  such an authority separates results that 0.3.0 stored: {status: exempt, why: "0.3.0 and earlier did not store it; see docs/operate/upgrading.md"}
  "versions, series, cancellations and merges in any order of arrival, also with verification times in OBX-14": {status: done, proof: [tests/system/hospital/test_result_contract.py, tests/system/hospital/test_results_at_hapi.py]}
  duplicate orders and invented visits from earlier releases are removed: {status: todo, kind: defect, why: "only after an upgrade from 0.2.0 or earlier; see docs/operate/upgrading.md"}
  linking and unlinking patients (A24, A37): {status: done, proof: [tests/drivers/fhir/updates/test_fhir_charts.py]}
  undoing a merge: {status: exempt, why: "it is dead-lettered, because no message says to whom the data since the merge belong; see docs/start/unsupported.md"}
  "results replace only their own earlier version: reused numbers, corrections, merges, older identifiers": {status: done, proof: [tests/drivers/fhir/results/test_fhir_result_identity.py]}
  panels with several isolates, monitor readings, preliminary and retried results: {status: done, proof: [tests/drivers/fhir/results/test_fhir_result_versions.py]}
  separate findings in TX or FT that only OBX-4 distinguishes: {status: done, how: "a correction that omits some is dead-lettered, unless the site declares that its texts are whole", proof: [tests/drivers/fhir/test_fhir_no_guesses.py]}
  "a version replaces its values, flags, notes and conclusion; addenda; whole reports and texts": {status: done, proof: [tests/system/hospital/test_report_versions.py, tests/system/documents/test_whole_reports.py]}
  "results that end their order, malformed times, and whole reports that are retried": {status: done, proof: [tests/drivers/fhir/results/test_fhir_ordinary_messages.py]}
  an update that replaces a set: {status: done, proof: [tests/drivers/fhir/updates/test_fhir_sets.py]}
  the conclusion of a report that is retried after its addenda or statuses: {status: done, proof: [tests/drivers/fhir/results/test_fhir_ordinary_messages.py]}
  a cancelled report with OBX segments: {status: done, proof: [tests/drivers/fhir/results/test_fhir_cancelled_reports.py]}
  an older version with a new MSH-7: {status: done, proof: [tests/drivers/fhir/results/test_fhir_resent_versions.py, tests/system/hospital/test_report_versions.py]}
  an older version with a new MSH-7 that OBR-22 does not reveal: {status: done, how: "dead-lettered if a correction has replaced it", proof: [tests/drivers/fhir/results/test_fhir_resent_versions.py]}
  such a version of a result that an earlier release has corrected:
    status: exempt
    risk: wrong
    when: "If 0.6.0 or earlier has replaced one correction by another, the first undoes the second if it is sent again with a new `MSH-7` and no older `OBR-22`."
    remedy: "Have the sender set `OBR-22` in each version, or keep `MSH-7` when it resends a message."
  "partial corrections: the report's comment, and several values with one code": {status: done, proof: [tests/drivers/fhir/results/test_fhir_partial_corrections.py]}
  "visits, orders and results under a retired patient number": {status: done, proof: [tests/drivers/fhir/updates/test_fhir_survivors.py, tests/system/hospital/test_histories.py]}
  a pending result after the final one: {status: done, proof: [tests/drivers/fhir/results/test_fhir_pending_results.py]}
  a death under a retired patient number: {status: done, proof: [tests/drivers/fhir/updates/test_fhir_survivors.py]}
  a cancellation with only the placer's number and no time: {status: done, how: "dead-lettered, because it can also mean a further sample of that order", proof: [tests/drivers/fhir/test_fhir_no_guesses.py]}
  "a merge moves the whole record, and details under a retired number reach the survivor": {status: done, proof: [tests/drivers/fhir/updates/test_fhir_survivors.py]}
  a result that its report lists twice: {status: done, proof: [tests/pipeline/maps/test_maps_from_fhir.py]}
  a date of death beside the flag for alive: {status: done, how: "dead-lettered", proof: [tests/drivers/fhir/updates/test_fhir_charts.py]}
  outdated texts of a sender that is not declared: {status: done, how: "a blank line replaces a preliminary one. Comments and addenda that may still apply are kept", proof: [tests/drivers/fhir/results/test_fhir_two_readings.py, tests/system/hospital/test_report_versions.py]}
  "discontinued orders, addenda under the report's code, renumbered isolates, reflex tests and growing panels": {status: done, proof: [tests/drivers/fhir/results/test_fhir_withdrawals.py]}
  an addendum that is marked as a correction: {status: done, how: "it replaces the text, and keeps that in a note", proof: [tests/drivers/fhir/results/test_fhir_result_notes.py]}
  a correction and an addendum that both overtake their report: {status: done, how: "an addendum without a heading is kept in a note", proof: [tests/drivers/fhir/results/test_fhir_withdrawals.py, tests/drivers/fhir/results/test_fhir_result_notes.py]}
  a changed text that is not marked as a correction:
    status: exempt
    risk: wrong
    when: "A changed final text is kept beside the stored one, even if that is the newer one and an old feed is sent again. So is a corrected report with an addendum that is no longer than the stored text, or repeats none of its lines."
    remedy: "Declare whole reports or texts for a sender that repeats them."
  a cancellation whose sender or service is unclear: {status: done, how: "that of another application is dead-lettered, and the parts of a profile get a note", proof: [tests/drivers/fhir/results/test_fhir_result_notes.py]}
  the placer cancels a report that an earlier release stored: {status: done, how: "its sender is unknown, so an order message is dead-lettered unless MSH-3 is the authority of the filler number", proof: [tests/drivers/fhir/results/test_fhir_result_notes.py]}
  a panel that does not name its organism: {status: done, how: "its susceptibilities get a note if the organism may have changed", proof: [tests/drivers/fhir/results/test_fhir_result_notes.py]}
  preliminary values of a device under one OBR-7:
    status: exempt
    risk: lost
    when: "A final version of a report replaces all its `P` values with `OBX-18` if they had `OBR-25` `P` or `A`, an `OBX-14` other than `OBR-7`, and neither an MDC code nor that of a vital sign."
    remedy: "If they are a series, set `OBX-11` to `R` with an edit."
  separate findings in TX or FT whose correction has no OBX-4: {status: done, how: "they are the lines of one result, and those that it omits are kept in a note", proof: [tests/drivers/fhir/results/test_fhir_result_notes.py]}
  "several or late preliminary versions; corrections without the filler number, or with another OBR-26": {status: done, proof: [tests/drivers/fhir/test_fhir_no_guesses.py]}
  two samples with one order number, of which the first is unfinished:
    status: exempt
    risk: lost
    when: "If a sender reuses an order number for one patient and service while the first report is unfinished, the second report counts as its next version. It replaces the preliminary results. Final ones stay."
    remedy: "Have the sender give each sample its own number in `OBR-3`, as HL7 v2 requires."
  a result that is retried after a cancellation without OBR-7: {status: done, proof: [tests/drivers/fhir/results/test_fhir_cancelled_reports.py]}
  message order across the numbers of a merged patient after a restart:
    status: todo
    kind: defect
    risk: wrong
    when: "With several `connections`, messages for the old and the new number of a merged patient can arrive out of order after a restart."
    remedy: "Keep the destination's default of one connection."
  references by identifier, as transactions: {status: done, proof: *client}
  servers that are busy, unresponsive or unreachable, or that redirect: {status: done, proof: *client}
  no loss or duplicates on node-fhir-server-core, with lost responses and kill -9 of the gateway: {status: done, proof: &peers [tests/system/documents/test_fhir_rest.py]}
  the same with the HAPI server: {status: done, proof: *peers}
  resources are validated before sending, including against user profiles, and rejected or reported: {status: done, proof: [tests/drivers/fhir/rest/test_fhir_judging.py]}
  a destination reaches the server and its token endpoint through a proxy: {status: done, proof: [tests/drivers/fhir/rest/test_fhir_tokens.py]}
  a proxy for `gateway probe fhir`, and for the keys of a source's issuer: {status: todo, kind: not-planned, why: "both connect directly; a source can use `keys_file`"}
  OAuth 2.0 client credentials with a secret, SMART Backend Services with ES384 and RS384, mutual TLS: {status: done, proof: [tests/drivers/fhir/rest/test_fhir_tokens.py]}
  probe, recorded in the audit log; simulated server; rejections with the server's full explanation: {status: done, proof: [tests/drivers/fhir/rest/test_fhir_tools.py]}
  the simulated server stops quietly: {status: done, proof: [tests/system/hospital/test_simulators.py]}
  a correction that overtakes its original: {status: done, how: "if it has taken the place of another value, its original is dead-lettered with that value's time", proof: [tests/drivers/fhir/results/test_fhir_two_readings.py]}
  a correction whose original never arrives:
    status: exempt
    risk: wrong
    when: "If a code has one stored value, a correction with another time replaces it, even if it was meant for a point of the series that never arrives."
    remedy: "Have the sender use unique order numbers, as HL7 v2 requires, or give each point its own `OBX-4`."
  specimens and corrected series that overtake a merge: {status: done, how: "the specimens are joined, and values that the correction may mean get a note", proof: [tests/drivers/fhir/results/test_fhir_result_notes.py]}
  a second service that only adds OBR-18:
    status: exempt
    risk: wrong
    when: "A new order with `OBR-18` updates an open one that has the same numbers and service but no `OBR-18`, even if it was meant as a second procedure."
    remedy: "Have the sender give each procedure its own filler number."
  every correction of a result that 0.2.0 sent finds its original: {status: todo, kind: defect, why: "only after an upgrade from 0.2.0; see docs/operate/upgrading.md"}

server: # sources
  access requires TLS and a token from the issuer whose scopes name the resource types: {status: done, proof: &server [tests/drivers/fhir/server/test_fhir_server.py]}
  issuer keys are discovered, and fetched again for new keys: {status: done, proof: [tests/drivers/fhir/server/test_fhir_access.py]}
  read, paged search, conditional create and update, in JSON and XML: {status: done, proof: *server}
  acknowledged writes are stored and forwarded once, with kill -9 of the gateway: {status: done, proof: [tests/system/documents/test_fhir_server.py]}
  "fhir-kit-client and fhirpy as clients: each resource is stored once, even if responses are lost": {status: done, proof: [tests/drivers/fhir/server/test_fhir_clients.py]}
  repeated requests, a full disk and lost responses create no duplicate resource: {status: done, proof: [tests/drivers/fhir/server/test_fhir_writes.py]}
  repeating a write that crash recovery completed: {status: done, proof: [tests/drivers/fhir/server/test_fhir_writes.py]}
  the CapabilityStatement lists exactly what is supported: {status: done, proof: [tests/drivers/fhir/server/test_fhir_capabilities.py]}
  an OperationOutcome for every error: {status: done, proof: *server}
  "R4 searches: token, string, date, quantity and reference, with modifiers and one level of chaining": {status: done, proof: [tests/drivers/fhir/server/test_fhir_store.py]}
  _include, _elements, multi-level chaining: {status: exempt, why: "the common searches are supported. These are rejected with a response that explains why"}
  transactions, patch, delete, history: {status: exempt, why: "the server exposes the data that the gateway holds, and is not a repository. These requests are rejected with a response that explains why"}
  resources delivered by routes, with their references resolved: {status: done, proof: [tests/drivers/fhir/server/test_fhir_keeping.py]}
  the audit log as AuditEvents: {status: done, proof: [tests/drivers/fhir/server/test_fhir_audit.py]}
  edits of resources in JSON and XML change only the named elements: {status: done, proof: [tests/drivers/fhir/test_fhir_editing.py]}
  an edit creates or copies a whole resource, or names an element that R4 does not define: {status: todo, kind: not-planned, why: "only a map can do that"}
