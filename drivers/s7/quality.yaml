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
  addresses in common notations: {status: done, proof: &blocks [tests/drivers/s7/test_s7_variables.py]}
  few requests, and no number is split across two: {status: done, proof: *blocks}
  a missing address affects only its own tag: {status: done, proof: *snap7}
  a data block that reappears is read with as few requests as before: {status: done, proof: &habits [tests/drivers/s7/test_s7_habits.py]}
  a CPU in STOP: {status: done, proof: *snap7}
  a CPU that rejects the request for its mode, or disconnects instead: {status: done, how: "with a simulated controller", proof: *habits}
  responses in several ISO packets: {status: done, how: "with a simulated controller", proof: *habits}
  a request to a busy controller is retried in the next scan: {status: done, proof: *habits}
  strings of up to 254 characters with any PDU size, and text in a wrong encoding: {status: done, proof: *habits}
  PUT/GET not allowed: {status: done, how: "tested with a proxy that inserts the error code into the response", proof: *snap7}
  a controller that is unreachable, is unresponsive or sends invalid responses: {status: done, proof: *snap7}
  symbolic names and optimized data blocks: {status: todo, why: "they need a different protocol; the controller's OPC UA server provides them"}
  timers, counters, dates, Char, WString, S5Time, arrays: {status: todo, why: "not implemented"}
  several data blocks in one request: {status: todo, why: "not implemented: each data block needs a separate request"}
  TSAPs of LOGO! and S7-200, OP connections: {status: todo, why: "not implemented: the gateway connects only by rack and slot, as PG"}

writing:
  all listed types, with read-back: {status: done, proof: *snap7}
  a single bit: {status: done, proof: *snap7}
  a write that may have taken effect is never reported as rejected: {status: done, proof: *habits}
  a write without a response is reported as unknown, and not retried: {status: done, proof: *snap7}

conformance:
  device-clock: &no-time {status: exempt, why: "a response has no timestamp; values always get the gateway's time"}
  gateway-time: *no-time
  event-order: {status: exempt, why: "controllers are polled and send no events"}
  reduced-grant: {status: exempt, why: "only the PDU size is negotiated; a smaller PDU needs more requests but loses no values, and the status shows the size"}
