# What the gateway can do with Siemens S7 controllers, and what proves it. done: proven by the tests named; todo: not
# built; exempt: no test can run it here, and why.
protocol: S7 communication over ISO on TCP (RFC 1006)
stack: {status: done, how: "python-snap7 encodes requests and keeps the connection", proof: &snap7 [tests/drivers/s7/test_s7_snap7.py]}

peers:
  Snap7's server in C++: {status: done, proof: *snap7}
  python-snap7's server, as the simulator: {status: done, proof: [tests/drivers/s7/test_s7_simulator.py]}
  a real controller: {status: exempt, why: "none was at hand"}

reading:
  inputs, outputs, flags and data blocks, in all listed types: {status: done, proof: *snap7}
  addresses as people write them: {status: done, proof: &blocks [tests/drivers/s7/test_s7_variables.py]}
  few requests, and no variable in two parts: {status: done, proof: *blocks}
  a missing address costs only its tag: {status: done, proof: *snap7}
  a CPU in STOP: {status: done, proof: *snap7}
  PUT/GET not allowed: {status: done, how: "with the answer's error code put in by a proxy", proof: *snap7}
  a controller that is gone, silent or answers nonsense: {status: done, proof: *snap7}
  symbolic names and optimized data blocks: {status: todo, why: "they need another protocol; the OPC UA server of the controller has them"}
  timers, counters, dates, WString: {status: todo, why: "not built"}

writing:
  all listed types, with read-back: {status: done, proof: *snap7}
  a bit alone: {status: done, proof: *snap7}
  a write without an answer is unknown, and not repeated: {status: done, proof: *snap7}
