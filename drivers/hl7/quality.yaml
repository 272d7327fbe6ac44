# HL7 v2 features and the tests that verify them. done: verified by the listed tests; todo: not implemented, or not
# confirmed by a citable source.
#
# Sources: HL7 v2.3, chapter 2, "Message delimiters", "Use of escape sequences in text fields" and 2.9.6 "Formatted
# text"; 2.7.6 "Hexadecimal" of a later version as quoted by its work group; the data type DTM and table 0211 as
# published by HL7 (v2+, hl7.eu). Other parts of the standard were not read.
protocol: HL7 v2.x
stack: {status: done, how: "in-house parser in wire/; documents.py provides the field paths for routes and maps"}

messages:
  delimiters of MSH-1 and MSH-2, chosen by the sender: {status: done, proof: &message [tests/drivers/hl7/test_hl7_message.py]}
  segments, fields, repetitions, components, subcomponents: {status: done, proof: *message}
  escape sequences for delimiters, hexadecimal data, line ends; highlighting left out: {status: done, proof: *message}
  other escape sequences (character sets within a text, indents, local ones) stay as they are: {status: done, proof: *message}
  texts, attachments and Z segments that other products broke: {status: done, proof: [tests/drivers/hl7/test_hl7_field_cases.py]}
  "values of OBX-5 as OBX-2 says: NM, SN, CWE, CE, TS, DTM, DT, ED and texts": {status: done, proof: [translation_maps/documents/hl7/oru-r01-to-observation.yaml]}
  deleted values ("") differ from empty ones: {status: done, proof: *message}
  "character sets of MSH-18, ASCII without one: ISO 8859, UTF-8, Japanese, Chinese and Korean ones": {status: done, proof: *message}
  "`UNICODE` and common names outside table 0211; a doubled backslash in MSH-2": {status: done, proof: &modes [tests/drivers/hl7/test_hl7_ack_modes.py]}
  "`UNICODE UTF-16`, `UNICODE UTF-32` and `CNS 11643-1992`": {status: todo, why: "not decoded: a map dead-letters the message with a reason that names MSH-18"}
  truncation character of v2.7 and its escape sequence: {status: done, proof: *message}
  times keep their precision: {status: done, proof: *message}
  messages made from fields: {status: done, proof: [tests/drivers/hl7/test_hl7_message.py, translation_maps/documents/hl7/observation-to-oru-r01.yaml]}
  written messages with several segments of one name: {status: done, proof: &groups [tests/drivers/hl7/test_hl7_groups.py]}
  for maps, a segment counts with its patient and its order alone: {status: done, proof: *groups}
  missing segments and fields, as warnings: {status: done, how: "uses the hl7apy package, which cannot parse all messages", proof: [tests/drivers/hl7/test_hl7_structure.py]}
  segments and fields with their names, for people: {status: done, proof: [tests/drivers/hl7/wire/test_hl7_field_names.py, tests/features/documents/test_readable.py]}
  order of segments: {status: todo, why: "not checked"}

validation: # gateway validate hl7
  delimiters, character set, names of segments, line ends and control characters within fields: {status: done, proof: &validation [tests/drivers/hl7/test_hl7_validation.py]}
  required fields of MSH, and its codes of tables 0103, 0104, 0155 and 0211: {status: done, proof: *validation}
  numbers, dates and times in OBX-5 and in 120 fields whose type is the same in all versions: {status: done, proof: *validation}
  number of messages in a batch: {status: done, proof: *validation}
  ninety messages of vendors, six of them with a fault that is found: {status: done, proof: *validation}
  other data types, codes of other tables, lengths other than that of MSH-10: {status: todo, why: "not checked"}

routing:
  by type, control id, sender and any place of a message, however it was saved (MLLP frame, byte order mark, line ends, other character sets): {status: done, proof: [tests/features/documents/test_fields.py, tests/system/test_documents.py]}
  several messages in one file, also as a batch: {status: done, how: "split into single messages if the source sets `split`", proof: [tests/features/documents/test_split_files.py]}

transport:
  frames of MLLP, however they are cut, with noise between them and without the last byte: {status: done, proof: &mllp [tests/drivers/hl7/wire/test_mllp.py]}
  what is too long, no MLLP or stops in the middle is closed, with a line in the log: {status: done, proof: [tests/drivers/hl7/wire/test_mllp.py, tests/system/test_mllp.py]}
  large batches do not stop scans, and read-ahead has a byte budget: {status: done, proof: [tests/drivers/hl7/test_hl7_large_input.py]}
  a message with attachments is translated up to 64 MiB, or refused at the source: {status: done, proof: [tests/features/documents/test_large_documents.py]}
  translating or sending a message above 20 MB never holds the event loop for 50 ms: {status: todo, why: "copying an attachment and encoding it as JSON are each a single blocking call, about 2 ms per MB"}
  answers in original and enhanced mode, ERR of all versions: {status: done, proof: &answers [tests/drivers/hl7/test_hl7_acknowledgements.py]}
  acknowledgement modes, commit-only receivers, late refusals, an empty MSA-2: {status: done, proof: *modes}
  queries are refused unless they ask for a deferred response: {status: done, proof: *modes}
  the response to a query is returned to its sender: {status: todo, why: "the gateway only stores and forwards"}
  application acknowledgements that arrive at a source are matched with sent messages: {status: done, proof: &late [tests/features/documents/test_document_acknowledgements.py]}
  reused control ids, receivers that close without an answer, a stop during the wait after CA: {status: done, proof: [tests/drivers/hl7/test_hl7_reconnects.py, tests/features/documents/test_document_acknowledgements.py]}
  an acknowledgement settles only a written message, and a constant control id does not stall after CA: {status: done, proof: [tests/drivers/hl7/test_hl7_reused_ids.py]}
  a repeated AA at a source is recognised if its control id has been reused: {status: todo, why: "it is matched to the next message that was sent with that id"}
  a constant control id with errors only and no CA: {status: todo, why: "each message waits up to `timeout` for the previous message"}
  a reload of `keep` or `max` does not lose a late refusal: {status: done, proof: *late}
  application acknowledgements at a source are matched after a restart: {status: todo, why: "sent control ids are kept in memory only"}
  a message with CA is not sent again after a stop or reload: {status: done, proof: [tests/system/test_mllp_commit_only.py, tests/features/documents/test_stop_with_open_confirmations.py]}
  a message that is open to a late refusal is not sent again after a crash: {status: todo, why: "the queue does not persist the CA"}
  merges of a patient or an account with itself are refused: {status: done, proof: *answers}
  messages to receivers that are slow, silent, cut off or answer for another message: {status: done, proof: [tests/drivers/hl7/test_hl7_destination.py]}
  "what a receiver refuses is put aside, or holds the queue": {status: done, proof: [tests/features/documents/test_document_rejections.py]}
  nothing acknowledged is lost or repeated by kill -9, with the client and the server of the package hl7: {status: done, proof: [tests/system/test_mllp.py]}
  "senders and receivers hl7, hl7apy, @medplum/hl7 (original and enhanced mode), node-hl7-client and node-hl7-server": {status: done, proof: &peers [tests/system/test_mllp_peers.py]}
  "HAPI HL7v2 as sender and receiver, also with `ack_mode`, late refusals, an empty MSA-2 and queries": {status: done, proof: [tests/system/test_mllp_hapi.py]}
  all of them on lines that cut, delay and swallow, with kill -9 of the gateway: {status: done, proof: [tests/system/test_mllp_peers.py, tests/system/test_mllp_hapi.py]}
  messages of ninety vendors leave byte for byte as they came; Wireshark reads them and all answers: {status: done, proof: &whole [tests/system/test_mllp_messages.py]}
  a message is sent again with `gateway journal replay`: {status: done, proof: *whole}
  a batch that a stop interrupts arrives whole when it is sent again: {status: done, proof: [tests/system/test_mllp.py]}
  probe, simulated monitor and receiver: {status: done, proof: [tests/drivers/hl7/tools/test_hl7_tools.py]}
  TLS with certificates of both ends: {status: done, proof: [tests/drivers/hl7/test_hl7_tls.py]}
  no patient's data in logs, status, metrics and lists, whatever messages and answers say: {status: done, proof: [tests/system/test_privacy.py]}
  several connections to one destination, each with a message under way: {status: done, proof: [tests/features/documents/test_sender_concurrency.py, tests/drivers/hl7/test_hl7_destination.py]}
