# Features of the Siemens S7 driver and the tests that verify them. done: verified by the listed tests; todo: not
# implemented; exempt: cannot be tested here, with the reason.
protocol: S7 communication over ISO on TCP (RFC 1006)
stack: {status: done, how: "python-snap7 encodes the requests and manages the connection", proof: &snap7 [tests/drivers/s7/test_s7_snap7.py]}

peers:
  Snap7's server in C++: {status: done, proof: *snap7}
  python-snap7's server, as the simulator: {status: done, proof: [tests/drivers/s7/test_s7_simulator.py]}
  a real controller: {status: exempt, why: "none was available"}

reading:
  inputs, outputs, flags and data blocks, in all listed types: {status: done, proof: *snap7}
  addresses as people write them: {status: done, proof: &blocks [tests/drivers/s7/test_s7_variables.py]}
  few requests, and no number in two parts: {status: done, proof: *blocks}
  a missing address costs only its tag: {status: done, proof: *snap7}
  a data block that returns is read with as few requests as before: {status: done, proof: &habits [tests/drivers/s7/test_s7_habits.py]}
  a CPU in STOP: {status: done, proof: *snap7}
  a CPU that refuses to report its mode, or hangs up instead: {status: done, how: "with a simulated controller", proof: *habits}
  responses in several ISO packets: {status: done, how: "with a simulated controller", proof: *habits}
  a busy controller is asked again in the next scan: {status: done, proof: *habits}
  strings of up to 254 characters with any PDU, and text in a wrong encoding: {status: done, proof: *habits}
  PUT/GET not allowed: {status: done, how: "tested with a proxy that inserts the error code into the response", proof: *snap7}
  a controller that is gone, silent or answers nonsense: {status: done, proof: *snap7}
  symbolic names and optimized data blocks: {status: todo, why: "they need a different protocol; the controller's OPC UA server provides them"}
  timers, counters, dates, Char, WString, S5Time, arrays: {status: todo, why: "not implemented"}
  several data blocks in one request: {status: todo, why: "not implemented: each data block needs a separate request"}
  TSAPs of LOGO! and S7-200, connections as OP: {status: todo, why: "not implemented: the gateway connects only by rack and slot, as PG"}

writing:
  all listed types, with read-back: {status: done, proof: *snap7}
  a bit alone: {status: done, proof: *snap7}
  a write that may have had an effect is never rejected: {status: done, proof: *habits}
  a write without an answer is unknown, and not repeated: {status: done, proof: *snap7}

conformance:
  device-clock: &no-time {status: exempt, why: "a response has no timestamp; values always get the gateway's time"}
  gateway-time: *no-time
  event-order: {status: exempt, why: "controllers are polled and send no events"}
  reduced-grant: {status: exempt, why: "only the PDU size is negotiated; a smaller PDU needs more requests but loses no values, and the status shows the size"}
