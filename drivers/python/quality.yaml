# Features of plug-in files and the tests that verify them.
# docs/development/quality-sheets.md describes the fields.
protocol: none; a function of a plug-in file reaches the device
stack: {status: done, how: "a process for each link", proof: [tests/kit/functions/test_process.py]}

devices:
  settings, failures, and the alarm for an unfinished write: {status: done, proof: [tests/drivers/python/test_python_driver.py]}
  a library from PyPI: {status: done, how: "RPi.bme280, with a simulated chip", proof: &examples [tests/examples/test_plugin_files.py]}
  real sensors on I²C and SPI: {status: exempt, why: "none was available"}
  timestamps from the device: {status: todo, kind: not-planned, why: "values get the time of the scan"}
  recalling a write that the function has sent:
    status: exempt
    risk: wrong
    when: "A `write` that exceeds its `timeout` is ended, but the kernel may still deliver what its socket has sent. The outcome is `unknown`, with an alarm."
    remedy: "Set `SO_LINGER` with a time of 0 on the socket."
    why: "the socket belongs to the function"

decoders:
  MQTT, HTTP and text devices: {status: done, proof: [tests/kit/functions/test_decoders.py]}
  a slow decoder costs other devices nothing:
    status: todo
    kind: defect
    risk: lost
    when: "If an MQTT decoder cannot keep up, and 10,000 messages or 16 MB wait, all messages of its link wait at the broker, which may drop some. The link warns after 10 s. Each device whose message times out also delays the others of its decoder by 5 s, once."
    remedy: "Give the decoder its own link."
  waiting messages follow a renamed link: {status: done, proof: [tests/system/reloads/test_renamed_link.py]}

steps:
  results, retries, drops and dead letters: {status: done, proof: [tests/features/documents/editing/test_python_steps.py]}

commissioning:
  check, try, and the examples: {status: done, proof: *examples}
  probe, simulate and browsing: {status: exempt, why: "`gateway try` shows the fields"}

conformance:
  standby: &laws {status: done, proof: [tests/conformance/test_laws.py]}
  lost-link: {status: exempt, why: "the gateway does not know which devices share a connection"}
  inhibited-write: *laws
  late-write: *laws
  requested-outputs: *laws
  device-clock: &no-time {status: exempt, why: "values always get the gateway's time"}
  gateway-time: *no-time
  event-order: {status: exempt, why: "devices are polled and send no events"}
  reduced-grant: {status: exempt, why: "nothing is negotiated"}
