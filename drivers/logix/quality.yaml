# Features of the Logix driver and the tests that verify them.
# docs/development/quality-sheets.md describes the fields.
protocol: EtherNet/IP explicit messaging with the tag services of Logix 5000
stack: {status: done, how: "our own, without I/O", proof: &wire [tests/drivers/logix/test_logix_wire.py]}

peers:
  cpppo: {status: done, how: "numbers, arrays, packets and fragments", proof: &peers [tests/drivers/logix/test_logix_peers.py]}
  cm-ethernetip: {status: done, how: "numbers, arrays, packets, fragments and bit writes", proof: *peers}
  Wireshark dissects the requests: {status: done, proof: *peers}
  pylogix and pycomm3, as clients of the simulator: {status: done, proof: [tests/drivers/logix/tools/test_logix_simulator.py]}
  structures and long tag lists of an independent server: {status: exempt, why: "no available server provides them"}
  a real controller: {status: exempt, why: "none was available"}

connection:
  slots and routes: {status: done, how: "with the simulator", proof: &driver [tests/drivers/logix/test_logix_driver.py]}
  Large Forward Open, with fallback to Forward Open: {status: done, proof: *driver}
  an idle connection is kept open: {status: done, proof: *driver}
  a controller that is unresponsive or sends invalid responses: {status: done, proof: *driver}
  PCCC, implicit I/O and CIP Security: {status: todo, kind: not-planned, why: "not implemented"}

reading:
  a row of calculated tags when a reload reopens the link during a long scan: {status: done, proof: [tests/runtime/test_rows_of_interrupted_scans.py]}
  the bit pattern of a float in invalid: {status: done, proof: [tests/conversions/test_float_markers.py]}
  scale and invalid for members of a structure: {status: todo, kind: not-planned, why: "the configuration is refused; give the member its own tag"}
  controller and program tags, arrays, BOOL arrays, bits, strings and structures: {status: done, how: "with the simulator", proof: &reading [tests/drivers/logix/test_logix_reading.py]}
  many tags in one request, and fragmented reads: {status: done, proof: *reading}
  a missing or retyped tag affects only itself: {status: done, proof: *reading}
  a download never swaps values: {status: done, how: "with the simulator", proof: *reading}
  Micro800: {status: done, how: "with the simulator", proof: *reading}
  program mode makes values uncertain: {status: done, how: "with the simulator", proof: *driver}
  explain and test cases for numbers and STRING: {status: done, proof: *driver}
  explain and test cases for structures: {status: todo, kind: not-planned, why: "they need the definition, which only the controller has"}

writing:
  inhibits and limits of aliases:
    status: exempt
    risk: write
    when: "The inhibit and the limits of a tag do not apply to a command for one of its aliases, which the gateway sees as an unrelated name."
    remedy: "Make only one of the names writable, or inhibit each of them."
  numbers, strings and arrays of numbers, with read-back: {status: done, proof: *driver}
  the numbers of a recipe share requests: {status: done, proof: [tests/conformance/test_shared_requests.py, tests/drivers/logix/test_logix_peers.py]}
  heartbeat for the device: {status: done, proof: [tests/conformance/test_heartbeats.py]}
  timed pulses: {status: done, proof: [tests/drivers/test_controller_pulses.py]}
  a single bit, atomically: {status: done, proof: *driver}
  a write that may have taken effect is unknown, and is not retried: {status: done, proof: *driver}
  whole structures, BOOL arrays and string arrays: {status: todo, kind: not-planned, why: "not implemented: write their members and elements"}

tools:
  probe, and Find tags in the console: {status: done, how: "with the simulator", proof: [tests/drivers/logix/tools/test_logix_probe.py]}
  import of L5X files and CSV tag lists: {status: done, proof: [tests/drivers/logix/tools/test_logix_import.py]}
  block reads for tags of single members: {status: todo, kind: not-planned, why: "no independent peer can confirm them; `gateway import --arrays whole` reads an array of structures as one tag"}
  import of L5K files and Micro800 variable lists: {status: todo, kind: not-planned, why: "not implemented"}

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
  reduced-grant: {status: exempt, why: "only the connection size is negotiated; a smaller one needs more requests but loses no values, and the status shows the size"}
