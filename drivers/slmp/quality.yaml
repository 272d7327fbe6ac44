# Features of the Mitsubishi driver and the tests that verify them.
# docs/development/quality-sheets.md describes the fields.
protocol: SLMP (MC protocol), the binary 3E frame over TCP
stack: {status: done, how: "the gateway's own, with only the public kit", proof: [tests/drivers/slmp/test_slmp_wire.py, tests/kit/test_public_interface.py]}

peers:
  virtual-plc: {status: done, how: "as a Q, L and iQ-R CPU, also across cuts", proof: &peers [tests/drivers/slmp/test_slmp_peers.py, tests/system/cuts/test_mitsubishi_line.py]}
  plc-comm-slmp and pymcprotocol: {status: done, how: "as clients of the simulator", proof: *peers}
  a real controller: {status: exempt, why: "none was available"}

reading:
  bit and word devices in all types, compared with a model: {status: done, proof: &driver [tests/drivers/slmp/test_slmp_driver.py]}
  addresses and types as in GX Works; X and Y are octal only in the iQ-F series: {status: done, proof: [tests/drivers/slmp/test_slmp_config.py, tests/drivers/slmp/test_slmp_peers.py]}
  few requests, and no variable is split across two: {status: done, proof: *driver}
  a missing address affects only its own tag: {status: done, proof: *driver}
  a CPU in STOP or PAUSE: {status: done, proof: *driver}
  end codes have a remedy: {status: done, proof: *driver}
  a late response is never taken for that of another request: {status: done, proof: *driver}
  frames and explain: {status: done, proof: [tests/drivers/slmp/test_slmp_driver.py, tests/conformance/test_diagnostics.py]}
  the end codes and the mode register of a real CPU: {status: todo, kind: missing-test, why: "they follow published tables and measurements; virtual-plc has its own"}
  ASCII code, UDP, the 1E and 4E frames, other stations, and remote passwords: {status: todo, kind: not-planned, why: "not implemented"}
  long timers and counters, buffer memory, and labels without a device: {status: todo, kind: not-planned, why: "the program can copy them to a register"}
  test cases for maps: {status: done, proof: [tests/drivers/slmp/test_gx_works_import.py]}
  Find tags: {status: todo, kind: not-planned, why: "not implemented"}

writing:
  a write changes only its own bits, and takes one request: {status: done, proof: *driver}
  a bit of a word needs bit_write, and undoes no other write of the gateway: {status: done, proof: [tests/drivers/slmp/test_slmp_config.py, tests/drivers/slmp/test_slmp_driver.py]}
  timed pulses: {status: done, proof: [tests/conformance/test_laws.py]}
  heartbeat for the device: {status: done, proof: [tests/conformance/test_heartbeats.py]}
  recipes and handshakes: {status: done, proof: [tests/drivers/slmp/test_slmp_station.py, tests/system/cuts/test_mitsubishi_line.py]}
  remote RUN, STOP and RESET: {status: exempt, why: "the gateway never sends them"}
  a bit of a word is written without its neighbours:
    status: exempt
    risk: write
    when: "With `bit_write: rmw`, a change that the program makes to the word between the gateway's read and write is undone."
    remedy: "Use a bit device such as M, or a word that only the gateway writes."
    why: "SLMP writes a word device only in whole words"

tools:
  import of global labels and device comments: {status: done, proof: [tests/drivers/slmp/test_gx_works_import.py]}
  probe and the simulator: {status: done, proof: [tests/drivers/slmp/test_slmp_tools.py]}
  the connection test: {status: done, proof: [tests/drivers/slmp/test_slmp_tools.py]}
  import of structures and of arrays with several dimensions: {status: todo, kind: not-planned, why: "not implemented; the import names each that it skips"}

conformance:
  standby: &law {status: done, proof: [tests/conformance/test_laws.py]}
  slow-line: *law
  long-scan: *law
  lost-link: *law
  single-read-back: *law
  inhibited-write: *law
  late-write: *law
  requested-outputs: *law
  device-clock: &no-time {status: exempt, why: "a response has no timestamp; values always get the gateway's time"}
  gateway-time: *no-time
  event-order: {status: exempt, why: "controllers are polled and send no events"}
  reduced-grant: {status: exempt, why: "nothing is negotiated"}
