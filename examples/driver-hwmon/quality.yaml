# Conformance laws that do not apply to this driver. test_conformance.py checks all other laws.
conformance:
  device-clock: &no-time {status: exempt, why: "the kernel's sensor files have no timestamps"}
  gateway-time: *no-time
  event-order: {status: exempt, why: "sensors are polled and send no events"}
  reduced-grant: {status: exempt, why: "nothing is negotiated"}
  command-outcomes: &read-only {status: exempt, why: "sensors are read-only"}
  isolated-write: *read-only
