# Features of the Siemens S7 driver and the tests that verify them.
# docs/development/quality-sheets.md describes the fields.
protocol: S7 communication over ISO on TCP (RFC 1006)
stack: {status: done, how: "python-snap7 opens the connection and parses headers; reads and writes are encoded by the driver", proof: &snap7 [tests/drivers/s7/test_s7_snap7.py]}

peers:
  Snap7's server in C++: {status: done, proof: *snap7}
  the simulator: {status: done, proof: [tests/drivers/s7/test_s7_simulator.py]}
  tshark dissects the requests: {status: done, proof: &requests [tests/drivers/s7/test_s7_requests.py]}
  a real controller: {status: exempt, why: "none was available"}

reading:
  the bit pattern of a float in invalid: {status: done, proof: [tests/conversions/test_float_markers.py]}
  inputs, outputs, flags, data blocks, timers and counters: {status: done, proof: *snap7}
  addresses as in TIA Portal, Kepware and Node-RED: {status: done, proof: &blocks [tests/drivers/s7/test_s7_variables.py]}
  few requests, and no number is split across two: {status: done, proof: *blocks}
  a missing address affects only its own tag: {status: done, proof: *snap7}
  a data block that reappears is read with as few requests as before: {status: done, proof: &habits [tests/drivers/s7/test_s7_habits.py]}
  a CPU in STOP: {status: done, proof: *snap7}
  a CPU in STOP raises its own alarm: {status: done, proof: [tests/runtime/test_controller_alarms.py]}
  a CPU that rejects the request for its mode, or disconnects instead: {status: done, how: "with a simulated controller", proof: *habits}
  responses in several ISO packets: {status: done, how: "with a simulated controller", proof: *habits}
  a request to a busy controller is retried in the next scan: {status: done, proof: *habits}
  strings of up to 254 characters with any PDU size, and text in a wrong encoding: {status: done, proof: *habits}
  PUT/GET not allowed: {status: done, how: "tested with a proxy that inserts the error code into the response", proof: *snap7}
  a controller that is unreachable, is unresponsive or sends invalid responses: {status: done, proof: *snap7}
  symbolic names and optimized data blocks: {status: todo, kind: not-planned, why: "they need a different protocol; the controller's OPC UA server provides them"}
  all listed types and bit; invalid BCD and dates are bad: {status: done, proof: &values [tests/drivers/s7/test_s7_values.py]}
  arrays and wide strings that need several requests: {status: done, how: "with a simulated controller", proof: *requests}
  several data blocks in one request: {status: done, proof: *snap7}
  a controller that accepts fewer items, or rejects a request for one item: {status: done, how: "with a simulated controller", proof: *requests}
  TSAPs of LOGO! and S7-200, OP connections: {status: done, how: "the bytes of the connection request are checked", proof: *requests}
  a string whose header declares another length is uncertain: {status: done, proof: *requests}
  a row for a long scan that a shutdown interrupts: {status: done, proof: [tests/runtime/test_rows_of_interrupted_scans.py]}
  both samples of a tag when a named read overtakes a scan:
    status: todo
    kind: defect
    why: "only the newer one is kept, so that the scan stays whole and in order; see drivers/s7/README.md"
  loss of a CPU that does not report its mode, between scans:
    status: todo
    kind: defect
    why: "the mode request is the only keep-alive, so the next scan notices it, as with any polled device; see drivers/s7/README.md"
  frames: {status: done, proof: *requests}
  explain and test cases: {status: done, proof: *values}
  Bool arrays with several dimensions: {status: todo, kind: not-planned, why: "the padding of their rows could not be verified without a controller"}
  timers, counters, analog and special memory of the S7-200: {status: todo, kind: not-planned, why: "they have their own area codes, which no peer implements"}

writing:
  numbers, text, times, arrays, timers and counters, with read-back: {status: done, proof: *snap7}
  an array of bits keeps the neighbouring bits: {status: done, proof: *requests}
  the numbers of a recipe share requests: {status: done, proof: [tests/conformance/test_shared_requests.py, tests/drivers/s7/test_s7_snap7.py]}
  heartbeat for the device: {status: done, proof: [tests/conformance/test_heartbeats.py]}
  timed pulses: {status: done, proof: [tests/drivers/test_controller_pulses.py, tests/drivers/s7/test_s7_snap7.py]}
  a single bit: {status: done, proof: *snap7}
  a write that may have taken effect is never reported as rejected: {status: done, proof: *habits}
  a write without a response is reported as unknown, and not retried: {status: done, proof: *snap7}

program downloads:
  with expect, moved variables are neither good nor written, and the end of a pulse is held: {status: done, proof: [tests/drivers/s7/test_s7_downloads.py, tests/drivers/s7/test_s7_snap7.py]}
  a data block with a new length is uncertain and takes no command until it is confirmed: {status: done, proof: [tests/drivers/s7/test_s7_block_lengths.py, tests/drivers/s7/test_s7_snap7.py]}
  a CPU that refuses the request for a length, or disconnects instead: {status: done, how: "with a simulated controller", proof: [tests/drivers/s7/test_s7_block_lengths.py]}
  a pair shares the confirmation of a length: {status: done, how: "the shared entries of one gateway are given to another, without a cluster", proof: [tests/drivers/s7/test_s7_block_lengths.py]}
  moved variables are noticed without expect or a new length:
    status: exempt
    risk: write
    common: "S7 downloads"
    when: "If a download moves variables but keeps the length of their data block, or the CPU reports no lengths (expect that of an S7-1200 or -1500), tags show other variables as good, and commands and acknowledgements overwrite them."
    remedy: "Disable the device, download, edit the tags, and enable it. [`expect`](../../drivers/s7/README.md#a-version-word) guards against unannounced downloads."
    why: "S7 communication addresses memory, not names, and has no conditional write"
    proof:
      - tests/pipeline/delivery/served/test_unanswered_edits.py::test_a_download_in_the_order_of_the_manual
      - tests/system/test_production_line.py::test_every_part_is_recorded_and_no_other_variable_changes
  no value is good between a download and the next check of the length:
    status: exempt
    risk: wrong
    when: "After a download that changes the length of a data block, its values stay good until the next check, and bridges pass them on. A scan checks first, unless that would take more than 5 % of the connection's time. Writes are always checked first."
    remedy: "Use [`expect`](../../drivers/s7/README.md#a-version-word), which is checked before and after each reading."
    why: "a check around every reading would multiply the requests of a fast scan"
  lengths are checked if the first block that a gateway ever asks for is missing on a Snap7 server:
    status: todo
    kind: defect
    why: "its response is malformed, as if it reported no lengths, so the link reconnects once and checks none until it restarts"
  the link stays up if a block is deleted on a Snap7 server during a connection:
    status: todo
    kind: defect
    why: "its response to the next request for that length is malformed, so the link drops once"

tools:
  import of tag tables and data block sources: {status: done, proof: [tests/drivers/s7/tools/test_tia_import.py]}
  real exports, and offsets from TIA Portal and another library: {status: done, proof: [tests/drivers/s7/tools/test_tia_real_exports.py]}
  finding tags in the console: {status: done, how: "a grid of memory, without names, timers and counters; against Snap7's server", proof: [tests/drivers/s7/test_s7_browse.py, tests/drivers/s7/test_s7_snap7.py]}
  probe, and the simulator with all types: {status: done, proof: &tools [tests/drivers/s7/tools/test_s7_tools.py]}
  nodes7 reads and writes the simulator: {status: done, proof: *tools}
  no more read requests than nodes7: {status: done, proof: *tools}
  padding after a string of odd length, and between the rows of a Bool array:
    status: todo
    kind: missing-test
    risk: wrong
    when: "The import guesses the addresses after a string of odd length, and in a Bool array with several dimensions. A wrong guess reads or writes other data."
    remedy: "Compare the tags marked `guessed: address` with the offsets in TIA Portal."
    why: "no export confirmed the padding"
  import of instance data blocks: {status: done, proof: [tests/drivers/s7/tools/test_tia_instances.py]}
  offsets of instance data blocks compared with TIA Portal:
    status: todo
    kind: missing-test
    risk: wrong
    when: "The offsets that the import calculates for instance data blocks were never compared with TIA Portal, and may be wrong."
    remedy: "Compare them before you use the tags."
    why: "no export with offsets was available"
  import of instances of system blocks, and of Openness XML: {status: todo, kind: not-planned, why: "not implemented"}

conformance:
  standby: {status: done, proof: [tests/conformance/test_laws.py]}
  slow-line: {status: done, proof: [tests/conformance/test_laws.py]}
  long-scan: {status: done, proof: [tests/conformance/test_laws.py]}
  lost-link: {status: done, proof: [tests/conformance/test_laws.py]}
  single-read-back: {status: done, proof: [tests/conformance/test_laws.py]}
  inhibited-write: {status: done, proof: [tests/conformance/test_laws.py]}
  late-write: {status: done, proof: [tests/conformance/test_laws.py]}
  requested-outputs: {status: done, proof: [tests/conformance/test_laws.py]}
  device-clock: &no-time {status: exempt, why: "a response has no timestamp; values always get the gateway's time"}
  gateway-time: *no-time
  event-order: {status: exempt, why: "controllers are polled and send no events"}
  reduced-grant: {status: exempt, why: "only the PDU size is negotiated; a smaller PDU needs more requests but loses no values, and the status shows the size"}

denied access:
  an import names an unreadable directory: {status: done, proof: [tests/systemd/test_denials.py]}
