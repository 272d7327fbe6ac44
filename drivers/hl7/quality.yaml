# HL7 v2 features and the tests that verify them.
# docs/development/quality-sheets.md describes the fields.
#
# Sources: HL7 v2.3, chapter 2, "Message delimiters", "Use of escape sequences in text fields" and 2.9.6 "Formatted
# text"; 2.7.6 "Hexadecimal" of a later version as quoted by its work group; the data type DTM and table 0211 as
# published by HL7 (v2+, hl7.eu). Other parts of the standard were not read.
protocol: HL7 v2.x
stack: {status: done, how: "in-house parser in wire/; documents.py provides the field paths for routes and maps"}

peers:
  HAPI HL7v2: {status: done, proof: [tests/system/documents/test_mllp_hapi.py]}
  python-hl7, hl7apy, Medplum and node-hl7: {status: done, proof: [tests/system/documents/test_mllp_peers.py]}
  real hospital systems: {status: exempt, why: "none was available"}

messages:
  delimiters chosen by the sender in MSH-1 and MSH-2: {status: done, proof: &message [tests/drivers/hl7/test_hl7_message.py]}
  segments, fields, repetitions, components, subcomponents: {status: done, proof: *message}
  escape sequences for delimiters, hexadecimal data and line breaks; highlighting is removed: {status: done, proof: *message}
  other escape sequences (character set switches, indents, local ones) are left unchanged: {status: done, proof: *message}
  texts, attachments and Z segments that other products corrupted: {status: done, proof: [tests/drivers/hl7/test_hl7_field_cases.py]}
  "OBX-5 values typed according to OBX-2: NM, SN, CWE, CE, TS, DTM, DT, ED and texts": {status: done, proof: [translation_maps/documents/hl7/oru-r01-to-observation.yaml]}
  deleted values ("") differ from empty ones: {status: done, proof: *message}
  "character sets from MSH-18, ASCII or UTF-8 by default: ISO 8859, UTF-8, Japanese, Chinese and Korean": {status: done, proof: *message}
  "`UNICODE` and common names outside table 0211; a doubled backslash in MSH-2": {status: done, proof: &modes [tests/drivers/hl7/test_hl7_ack_modes.py]}
  "`UNICODE UTF-16`, `UNICODE UTF-32` and `CNS 11643-1992`": {status: todo, kind: not-planned, why: "not decoded: a map dead-letters the message with a reason that names MSH-18"}
  the v2.7 truncation character and its escape sequence: {status: done, proof: *message}
  times keep their precision: {status: done, proof: *message}
  building messages from fields: {status: done, proof: [tests/drivers/hl7/test_hl7_message.py, translation_maps/documents/hl7/observation-to-oru-r01.yaml]}
  writing messages with several segments of the same name: {status: done, proof: &groups [tests/drivers/hl7/test_hl7_groups.py]}
  maps associate a segment only with its own patient and order: {status: done, proof: *groups}
  missing segments and fields, as warnings: {status: done, how: "uses the hl7apy package, which cannot parse all messages", proof: [tests/drivers/hl7/test_hl7_structure.py]}
  human-readable listing of segments and fields with their names: {status: done, proof: [tests/drivers/hl7/wire/test_hl7_field_names.py, tests/features/documents/test_readable.py]}
  the status counts segments that a map reads only in other types of message: {status: done, proof: [tests/system/documents/test_omitted_segments.py::test_a_segment_that_only_other_messages_carry_is_counted]}
  a diagnosis that several orders repeat with different details: {status: done, proof: [tests/drivers/fhir/updates/test_fhir_chart_details.py]}
  a diagnosis that one ADT, MDM or VXU message repeats: {status: done, proof: [tests/drivers/fhir/updates/test_fhir_chart_details.py]}
  segment order: {status: todo, kind: not-planned, why: "not checked"}

validation: # gateway validate hl7
  delimiters, character set, segment names, line breaks and control characters within fields: {status: done, proof: &validation [tests/drivers/hl7/test_hl7_validation.py]}
  required MSH fields, and MSH codes from tables 0103, 0104, 0155 and 0211: {status: done, proof: *validation}
  numbers, dates and times in OBX-5 and in 120 fields whose type is the same in all versions: {status: done, proof: *validation}
  number of messages in a batch: {status: done, proof: *validation}
  ninety vendor messages, six of which have an error that is detected: {status: done, proof: *validation}
  other data types, codes from other tables, lengths other than that of MSH-10: {status: todo, kind: not-planned, why: "not checked"}

routing:
  by type, control id, sender and any field, however the message was saved (MLLP frame, byte order mark, line endings, other character sets): {status: done, proof: [tests/features/documents/test_fields.py, tests/system/documents/test_documents.py]}
  several messages in one file, including batches: {status: done, how: "split into single messages if the source sets `split`", proof: [tests/features/documents/delivery/test_split_files.py]}

http: # "HL7 over HTTP", the specification of the HAPI project
  "source: status codes, content types, character sets, batches, chunked and compressed bodies, keep-alive": {status: done, proof: &http_source [tests/drivers/hl7/test_hl7_http_source.py]}
  "source: TLS, Basic and bearer authentication, stalled clients, the shared memory budget; curl as a client": {status: done, proof: *http_source}
  "destination: acknowledgements, error statuses, UTF-8, mutual TLS, renewed credentials, probe": {status: done, proof: [tests/drivers/hl7/test_hl7_http_destination.py]}
  HAPI as sender and receiver, with network faults and kill -9: {status: done, proof: [tests/system/documents/test_mllp_hapi.py]}
  routes by the sender's address, after kill -9 and on replay: {status: done, proof: [tests/system/documents/test_envelope_routes.py]}
  the XML encoding, message signatures, several logins or sources on one port: {status: todo, kind: not-planned, why: "not implemented"}
  a destination honours Retry-After: {status: todo, kind: defect, why: "it retries with the usual backoff of up to 60 s"}

transport:
  a document that was given up during a cut is not resent by the kernel: {status: done, how: "after a timeout, a stop or a kill; tested with MLLP", proof: [tests/drivers/test_documents_across_cuts.py]}
  MLLP frames in any segmentation, with noise between them or without the last byte: {status: done, proof: &mllp [tests/drivers/hl7/wire/test_mllp.py]}
  oversized, non-MLLP or truncated input closes the connection and is logged: {status: done, proof: [tests/drivers/hl7/wire/test_mllp.py, tests/system/documents/test_mllp.py]}
  large batches do not stall scans, and read-ahead has a byte budget: {status: done, proof: [tests/drivers/hl7/test_hl7_large_input.py]}
  a message with attachments is translated up to 64 MiB, or rejected at the source: {status: done, proof: [tests/features/documents/test_large_documents.py]}
  translating or sending a message above 20 MB never blocks the event loop for 50 ms: {status: todo, kind: defect, why: "copying an attachment and encoding it as JSON are each a single blocking call, about 2 ms per MB"}
  acknowledgements in original and enhanced mode, ERR segments of all versions: {status: done, proof: &answers [tests/drivers/hl7/test_hl7_acknowledgements.py]}
  acknowledgement modes, commit-only receivers, late rejections, an empty MSA-2: {status: done, proof: *modes}
  queries are rejected unless they request a deferred response: {status: done, proof: *modes}
  the response to a query is returned to its sender: {status: todo, kind: not-planned, why: "the gateway only stores and forwards"}
  application acknowledgements that arrive at a source are matched with sent messages: {status: done, proof: &late [tests/features/documents/test_document_acknowledgements.py]}
  reused control ids, receivers that close without responding, a stop during the wait after CA: {status: done, proof: [tests/drivers/hl7/test_hl7_reconnects.py, tests/features/documents/test_document_acknowledgements.py]}
  an acknowledgement applies only to a message already sent, and a constant control id does not stall after CA: {status: done, proof: [tests/drivers/hl7/test_hl7_reused_ids.py]}
  a repeated AA at a source hides no rejection of the next message with its control id: {status: done, proof: [tests/simulation/gateway/test_rare_losses.py::test_a_repeated_aa_hides_no_rejection_of_the_next_message_with_its_id]}
  a second AA with a new control id or time is told from that of the next message:
    status: exempt
    risk: lost
    when: "If a control ID is reused, and the receiver sends a second `AA` on a separate connection that is no exact copy of the first, it counts for the next message with that ID. If the receiver then neither accepts nor rejects that message, its loss is not noticed."
    remedy: "Have the sender use unique control IDs."
    why: "it looks exactly like the acknowledgement of the next message"
  a constant control id with errors only and no CA: {status: todo, kind: defect, why: "each message waits up to `timeout` for the previous message"}
  reloading `keep` or `max` does not lose a late rejection: {status: done, proof: *late}
  a rejection at a source after a restart is listed as a loss: {status: done, proof: [tests/simulation/gateway/test_rare_losses.py::test_a_rejection_after_a_restart_is_listed]}
  a message that got CA is not resent after a stop or reload: {status: done, proof: [tests/system/documents/test_mllp_commit_only.py, tests/features/documents/delivery/test_stop_with_open_confirmations.py]}
  a message that can still get a late rejection is not resent after a crash:
    status: exempt
    risk: wrong
    when: "After a crash, messages that had a `CA` but could still be rejected are sent again. The receiver can get those of the last `timeout` twice."
    remedy: "Have the receiver ignore repeated control IDs, or set `ack_mode: commit` if its `CA` is final."
    why: "a rejection that the receiver sent during the crash is gone, so only sending the message again rules out a silent loss"
  merges of a patient or an account with itself are rejected: {status: done, proof: *answers}
  receivers that are slow, unresponsive or disconnected, or that acknowledge a different message: {status: done, proof: [tests/drivers/hl7/test_hl7_destination.py]}
  a message that the receiver rejects is dead-lettered, or blocks the queue: {status: done, proof: [tests/features/documents/test_document_rejections.py]}
  no acknowledged message is lost or duplicated on kill -9, with the hl7 package's client and server: {status: done, proof: [tests/system/documents/test_mllp.py]}
  hl7, hl7apy, @medplum/hl7 (original and enhanced mode), node-hl7-client and node-hl7-server as senders and receivers: {status: done, proof: &peers [tests/system/documents/test_mllp_peers.py]}
  HAPI HL7v2 as sender and receiver, including `ack_mode`, late rejections, an empty MSA-2 and queries: {status: done, proof: [tests/system/documents/test_mllp_hapi.py]}
  all of these peers over connections with disconnects, delay and loss, with kill -9 of the gateway: {status: done, proof: [tests/system/documents/test_mllp_peers.py, tests/system/documents/test_mllp_hapi.py]}
  ninety vendor messages are forwarded byte for byte; Wireshark decodes them and all acknowledgements: {status: done, proof: &whole [tests/system/documents/test_mllp_messages.py]}
  resending a message with `gateway journal replay`: {status: done, proof: *whole}
  a batch interrupted by a stop arrives complete when it is resent: {status: done, proof: [tests/system/documents/test_mllp.py]}
  probe, simulated monitor and receiver: {status: done, proof: [tests/drivers/hl7/tools/test_hl7_tools.py]}
  edits change only the named fields of vendor messages, and an edited control id is acknowledged: {status: done, proof: [tests/drivers/hl7/test_hl7_editing.py, tests/drivers/hl7/test_hl7_editing_vendors.py, tests/system/documents/test_hl7_edit_acknowledged.py]}
  an edit relates segments by the message structure, or fails: {status: done, proof: [tests/drivers/hl7/test_hl7_editing_groups.py]}
  maps relate segments in messages with the specimen first, or OBR before ORC: {status: done, proof: [tests/drivers/hl7/test_hl7_groups.py]}
  an edit selects before it writes, adds and joins segments, splits by order and extracts files: {status: done, proof: [tests/pipeline/edit/test_edit_reference.py, tests/drivers/hl7/test_hl7_editing_segments.py, tests/features/documents/editing/test_edit_parts.py]}
  an edit joins a PDF, RTF, PNG or JPEG file that is divided among several OBX segments: {status: done, proof: [tests/drivers/hl7/test_hl7_editing_segments.py]}
  an edit joins a divided XML, HTML, DICOM or Office file: {status: done, how: "also if its pieces differ in OBX-3", proof: [tests/drivers/hl7/test_hl7_editing_segments.py]}
  an edit joins a divided file that has no start mark:
    status: exempt
    risk: wrong
    when: "If plain text or a file of an [unknown format](../hospitals/editing.md) is divided over `OBX` segments that differ in `OBX-3`, an edit extracts each piece as a file, because nothing tells pieces from whole files."
    remedy: "Have the sender put the file into one segment."
  an edit reorders segments, or changes the delimiters: {status: todo, kind: not-planned, why: "only a map can do that"}
  a source that connects and a destination that listens, with the hl7 package as the peer and kill -9: {status: done, proof: [tests/drivers/hl7/test_hl7_reversed.py, tests/system/documents/test_mllp_reversed.py]}
  messages in both directions on one connection: {status: todo, kind: not-planned, why: "a destination logs a message from its receiver, and does not acknowledge it"}
  simulated peers for reversed connections: {status: todo, kind: not-planned, why: "the simulated monitor only connects, and the simulated receiver only listens"}
  mutual TLS: {status: done, proof: [tests/drivers/hl7/test_hl7_tls.py]}
  no patient data in logs, status, metrics or lists, regardless of what messages and responses contain: {status: done, proof: [tests/system/documents/test_privacy.py]}
  several connections to one destination, each with a message in flight: {status: done, proof: [tests/features/documents/delivery/test_sender_concurrency.py, tests/drivers/hl7/test_hl7_destination.py]}
  delivery is certain without an acknowledgement:
    status: exempt
    risk: lost
    when: "With `ack_mode: none`, or if a message requests a response only for errors, a receiver that fails before it has read a message loses it, although it counts as delivered."
    remedy: "Set `ack_mode: original` if the receiver can respond to every message."
  order across several connections:
    status: exempt
    risk: wrong
    when: "With several `connections`, a correction can arrive before its original, so that the receiver keeps the old value."
    remedy: "Keep the destination's default of one connection."

stored documents:
  restored queues are held, and resending holds back restored messages: {status: done, proof: [tests/features/backup/test_restored_documents.py]}
  resending follows merges that retention has deleted: {status: done, proof: &index [tests/features/documents/resending/test_version_index.py]}
  "`retry` sends current dead letters after retention has deleted the documents after them": {status: done, proof: *index}
  delivered documents expire behind a required destination's queue: {status: todo, kind: defect, why: "only optional queues and dead letters are moved; health warns, and the disk can fill up"}
  the deletion of a dead letter survives a restart on a disk that stays full: {status: todo, kind: defect, why: "the command warns of it, and the document is only listed again; see docs/hospitals/documents.md"}
  a dead letter that 0.3.0 rewrote after its replay was queued is cleared: {status: todo, kind: defect, why: "only after an upgrade from 0.3.0; see docs/operate/upgrading.md"}
  an upgrade keeps a dead letter without a control ID if an equal message followed it: {status: todo, kind: defect, why: "only after an upgrade from 0.3.0; see docs/operate/upgrading.md"}
  the search index is not read again at each start: {status: todo, kind: defect, why: "it is while a stored name has bytes that are invalid in its declared character set"}
  every duplicate is detected:
    status: todo
    kind: defect
    risk: wrong
    when: "A repeated document is delivered again if its original is not among the last 10,000 records or, after a restart, in the newest files of the journal. It has the control ID or UID of its original."
    remedy: "Have the receiver ignore repeated control IDs or UIDs."
  a replay ends with the latest version, or says that it may not: {status: done, how: "the command or the log names the documents", proof: [tests/features/documents/resending/test_gate.py]}
  a replay to a receiver that ignores repeated control IDs:
    status: exempt
    risk: wrong
    when: "If a replay sends an earlier version that is new to the receiver, and the receiver ignores the repeated control ID of the later one, it ends with the earlier version. The command names these documents."
    remedy: "Check them at the receiver, and have the sender repeat the latest version."
