# Features of the DICOM driver and the tests that verify them.
# docs/development/quality-sheets.md describes the fields.
#
# Sources: parts 3, 4, 5, 6, 7, 8 and 10 of the DICOM standard, which is freely available.
protocol: DICOM
stack: {status: done, how: "pynetdicom in a separate process; the gateway itself parses the first PDU and the attributes"}

as a server:
  C-ECHO, and C-STORE of every class in every transfer syntax, unchanged: {status: done, proof: &peers [tests/drivers/dicom/test_dicom_interop.py]}
  callers identified by AE title plus address or certificate, limits, unresponsive callers: {status: done, proof: *peers}
  no acknowledged object is lost on kill -9 of the gateway or its DICOM process: {status: done, proof: *peers}
  a full disk is reported to senders (A700), and queued objects are still delivered: {status: done, proof: *peers}
  C-FIND, C-MOVE and C-GET by patient, study, series and image, with a separate caller list: {status: done, proof: *peers}
  a study whose objects disagree is found and retrieved whole: {status: done, how: "compared with a model and with Orthanc", proof: [tests/drivers/dicom/test_dicom_index_queries.py, tests/drivers/dicom/test_dicom_services.py]}
  a partly deleted study is not retrieved with Success: {status: done, proof: [tests/drivers/dicom/test_dicom_index_queries.py, tests/drivers/dicom/test_dicom_requests.py]}
  two people with one patient ID and no issuer: {status: done, how: "their names or dates of birth tell them apart", proof: [tests/drivers/dicom/test_dicom_index_queries.py]}
  deletions that the query index has not seen: {status: todo, kind: defect, why: "a retrieval does not count objects that were deleted by 0.6.0 or earlier, before `query` was set, or before a damaged index was rebuilt"}
  a failed retrieval has the status of its cause, and is logged and audited: {status: done, proof: [tests/drivers/dicom/test_dicom_requests.py]}
  worklist from HL7 v2 orders, in the character set that the modality requests: {status: done, proof: &worklist [tests/drivers/dicom/worklist/test_dicom_worklist.py]}
  worklist entries follow merges and moves, with senders whose numbers collide: {status: done, proof: [tests/drivers/dicom/worklist/test_worklist_model.py]}
  worklist orders on hold: {status: done, proof: [tests/drivers/dicom/worklist/test_worklist_holds.py]}
  performed procedure steps, which update the worklist: {status: done, proof: *worklist}
  routes by calling and called AE title and by address, also after kill -9: {status: done, proof: [tests/system/documents/test_envelope_routes.py]}
  idle associations do not use a thread: {status: done, proof: *peers}
  storage commitment to modalities, once an archive has committed: {status: done, proof: *peers}
  a resent object needs a new commitment, and `retry` omits superseded versions: {status: done, proof: [tests/drivers/dicom/test_dicom_resending.py]}
  worklist entries without a visit number follow a move: {status: exempt, why: "a move to another patient is dead-lettered if worklist entries have no visit or account number, because they may belong to another visit (docs/hospitals/worklist.md)", proof: [tests/drivers/dicom/worklist/test_worklist_patients.py::test_move_reports_once_that_entries_without_a_visit_stay]}
  authorities in worklist entries of earlier releases: {status: todo, kind: defect, why: "worklist entries from 0.2.0 or earlier lack OIDs, and can match another patient with the same number (docs/operate/upgrading.md)"}
  worklist procedures that differ only in their study: {status: done, proof: [tests/drivers/dicom/worklist/test_worklist_model.py]}
  pending commitment requests across a restart: {status: todo, kind: defect, why: "pending storage commitment requests get no report after a restart, or after a reload that changes the source"}
  commitment to a resent object that the archive rejects as a duplicate: {status: todo, kind: defect, why: "if an archive rejects a resent object because it already has it, the modality gets a failure report"}
  allergies in IAM segments: {status: done, proof: [tests/drivers/dicom/worklist/test_worklist_allergies.py]}

as a caller:
  a document that was given up during a cut is not resent by the kernel: {status: done, how: "tested with a timeout", proof: [tests/drivers/test_documents_across_cuts.py]}
  C-STORE, in the stored transfer syntax or another uncompressed one: {status: done, proof: &negotiation [tests/drivers/dicom/test_dicom_interop.py, tests/drivers/dicom/test_dicom_negotiation.py, tests/drivers/dicom/test_dicom_conversion.py]}
  an object for which the archive has no presentation context is dead-lettered: {status: done, proof: *negotiation}
  a single object that gets A7xx or 0213, or times out, does not block the queue: {status: done, proof: [tests/drivers/dicom/test_dicom_store_statuses.py]}
  versions of an object stay in order, and a rejected series does not block others: {status: done, proof: [tests/drivers/dicom/test_dicom_overtaking.py]}
  whole responses are reported with the document: {status: done, proof: [tests/drivers/dicom/test_dicom_responses.py]}
  a single procedure step that gets 0213, or times out: {status: todo, kind: defect, why: "procedure steps stay in order: one that keeps timing out or getting 0213 blocks its queue until it is skipped"}
  an object whose converted or de-identified copy does not fit on the disk: {status: todo, kind: defect, why: "if a converted or de-identified copy does not fit on the disk, the queue waits until there is enough free space or the object is skipped"}
  decompression of RLE, JPEG, JPEG-LS and JPEG 2000 for archives that need it: {status: done, proof: [tests/drivers/dicom/test_dicom_decompression.py, tests/drivers/dicom/editing/test_dicom_edit_delivery.py]}
  decompression of other syntaxes: {status: todo, kind: not-planned, why: "video, JPEG XL and one-bit images are not decompressed"}
  decompression for C-GET and C-MOVE: {status: done, proof: [tests/drivers/dicom/test_dicom_requests.py]}
  an archive that responds extremely slowly, or never finishes a message or a search: {status: done, proof: [tests/drivers/dicom/tools/test_dicom_endless_archive.py]}
  an archive that reads an object too slowly, or reports a retrieval as pending indefinitely: {status: done, proof: [tests/drivers/dicom/child/test_dicom_transfer_deadline.py]}
  a limit on the number of objects in one retrieval: {status: todo, kind: defect, why: "`timeout` applies to each object, but the gateway does not disconnect an archive that keeps sending objects for one C-GET"}
  sending large objects to an archive that reads slowly or stops reading: {status: done, proof: [tests/drivers/dicom/child/test_dicom_slow_archive.py]}
  storage commitment, reported on the same association or a new one: {status: done, proof: *peers}
  storage commitment hours later, while the next objects are sent: {status: done, proof: *peers}
  commitment reports while the source is at its connection limit: {status: todo, kind: defect, why: "a report on a new association counts against `associations` and `per_caller`; if it is rejected, its objects wait for `commit_within`"}
  full speed with a very large study: {status: todo, kind: defect, why: "a study of thousands of images is routed somewhat more slowly for each image than one of hundreds"}
  full speed with many postponed objects: {status: todo, kind: defect, why: "hundreds of postponed objects slow the delivery of new ones"}
  C-MOVE and C-GET with C-CANCEL, triggered by orders, by requests or manually: {status: done, proof: *peers}
  performed procedure steps from modalities, forwarded to another system: {status: done, proof: *worklist}
  searches of archives and worklists, with `gateway probe dicom --find`: {status: done, proof: *peers}
  decompression of High-Throughput JPEG 2000 and 12-bit JPEG: {status: todo, kind: missing-test, why: "High-Throughput JPEG 2000 and 12-bit JPEG are left to pydicom's decoders and are not tested"}

peers:  # tested in both roles, each with and without TLS; the conformance statement lists them
  "dcmtk 3.6: C-ECHO, C-STORE, C-FIND, worklist, C-MOVE, C-GET, and C-CANCEL as a server": {status: done, proof: &services [tests/drivers/dicom/test_dicom_services.py]}
  "Orthanc 1.10: C-ECHO, C-STORE, C-FIND, worklist, C-MOVE, C-GET as a caller, storage commitment": {status: done, proof: *services}
  "dcmjs-dimse 0.4: performed procedure steps": {status: done, proof: *worklist}
  "pynetdicom 3.0: C-CANCEL as a caller, and storage commitment on the same association, without TLS": {status: done, proof: *peers}
  storage commitment and procedure steps with dcmtk: {status: exempt, why: "dcmtk has no programs for storage commitment and performed procedure steps"}
  C-GET and procedure steps with Orthanc: {status: exempt, why: "Orthanc 1.10 does not send C-GET, and does not support performed procedure steps"}

attributes:
  values match pydicom's for every file that it ships: {status: done, proof: [tests/drivers/dicom/test_dicom_dataset.py]}
  human-readable listing of all attributes with their names, including within sequences: {status: done, proof: [tests/drivers/dicom/test_dicom_description.py]}
  attributes as input messages for maps, including those of large objects: {status: done, proof: [tests/drivers/dicom/test_dicom_maps.py]}
  study-to-fhir carries or lists every top-level attribute: {status: done, proof: [tests/pipeline/maps/test_nothing_dropped_from_fhir.py]}
  text with ISO 2022 escape sequences, and queries for names in any script: {status: done, proof: [tests/drivers/dicom/test_dicom_names.py]}
  edits of every file that pydicom ships, read back by pydicom and dcmtk: {status: done, proof: [tests/drivers/dicom/editing/test_dicom_edit_structure.py]}
  edits in sequences, of private attributes, and in every character set: {status: done, proof: [tests/drivers/dicom/editing/test_dicom_edit_steps.py]}
  edits together with commitment, de-identification, conversion and kill -9: {status: done, proof: [tests/drivers/dicom/editing/test_dicom_edit_delivery.py]}
  storage commitment to a modality for an edited SOP Instance UID: {status: todo, kind: defect, why: "the archive commits to the new UID, so the modality gets a failure report for its own"}
  any standard keyword in routes, and unreadable attributes are not absent: {status: done, proof: [tests/drivers/dicom/test_dicom_unreadable.py, tests/drivers/dicom/test_dicom_requests.py]}
  a wrong length that ends exactly at a later attribute:
    status: exempt
    why: "the bytes are those of a valid object with one long value"
    risk: wrong
    when: "If an attribute has a wrong length that ends exactly at a later attribute, the damage is not detected. The attributes in between count as absent."
    remedy: "There is no remedy in the gateway. Have the sender corrected."
  the count of the deleted images of a study includes whole series: {status: done, how: "images from an earlier release, or from just before a crash, are estimated by their instance numbers", proof: [tests/features/documents/repair/test_studies.py, tests/features/documents/repair/test_repair_commands.py]}
  attributes within sequences: {status: todo, kind: not-planned, why: "routes and maps cannot refer to attributes within sequences"}
  queries and retrievals return an operator's correction: {status: done, proof: [tests/drivers/dicom/test_dicom_requests.py]}
  queries and retrievals use edited objects:
    status: exempt
    risk: wrong
    when: "Queries and retrievals from the gateway, also over DICOMweb, return an object as it was received or corrected, without a route's edits."
    remedy: "Query the archive that receives the edited objects."

security:
  mutual TLS: {status: done, proof: *peers}
  no patient data in logs, status, metrics or lists, regardless of what peers send: {status: done, proof: [tests/system/documents/test_privacy.py, tests/system/documents/test_dicom_privacy.py]}
  de-identification with the basic profile: {status: done, proof: [tests/drivers/dicom/child/anonymising/test_dicom_deidentification.py, tests/drivers/dicom/test_dicom_interop.py]}
  removing text from pixels: {status: todo, kind: not-planned, why: "text is not removed from pixel data: objects with burned-in text are rejected"}
  correcting a study takes linear time: {status: done, proof: [tests/features/documents/repair/test_study_correction.py]}
