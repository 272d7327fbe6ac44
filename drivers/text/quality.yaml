# Features of the text driver and the tests that verify them.
# docs/development/quality-sheets.md describes the fields.
protocol: lines of text over a serial port or TCP
stack: {status: done, how: "the gateway's own line splitter", proof: &lines [tests/drivers/text/test_text_lines.py]}

peers:
  a pseudo-terminal, and a TCP server: {status: done, proof: &driver [tests/drivers/text/test_text_driver.py]}
  real scales, scanners and instruments: {status: exempt, why: "none was available"}

reading:
  delimiters, start marks, and overlong or partial lines: {status: done, proof: *lines}
  requests, several devices, equal lines and a full storage: {status: done, proof: *driver}
  columns and patterns: {status: done, proof: [tests/kit/messages/test_message_model.py]}
  prompts, checksum bytes, and devices that close after each response:
    {status: done, proof: [tests/drivers/text/test_text_instruments.py]}
  a record for every line, and alarms after a reconnect or an overload:
    {status: done, proof: [tests/features/records/test_scanner_records.py]}
  a prompt that arrives after the next request:
    status: exempt
    risk: wrong
    when: "A prompt that arrives after the next request becomes the start of the response."
    remedy: "Make the prompt the `delimiter`."
    why: "a prompt cannot be told from the beginning of a value"
  connecting in the middle of a line that has a start: {status: todo, kind: defect, why: "its rest is reported as a dropped line"}
  a record with an acknowledgement after a reconnect: {status: todo, kind: defect, why: "it is degraded until the next line"}
  lines without a delimiter, acknowledgements, flow control: {status: todo, kind: not-planned, why: "not implemented"}
  parity and framing errors: {status: exempt, why: "a pseudo-terminal cannot produce them; only the port's settings are tested"}
  the echo of a request without a line end: {status: done, how: "requires `echo: true`, because a response may begin with its request", proof: [tests/drivers/text/test_text_instruments.py::test_a_declared_echo_is_no_part_of_the_response]}
  a space after the sign, without columns or a pattern: {status: done, proof: [tests/drivers/text/test_text_instruments.py::test_a_whole_line_may_have_spaces_after_its_sign]}
  devices that connect to the gateway, UDP, TLS: {status: todo, kind: not-planned, why: "not implemented"}
  detecting a dead connection within a minute: {status: done, proof: [tests/aio/test_dead_connections.py]}
  fewer keep-alive probes on a metered line: {status: todo, kind: not-planned, why: "the interval is fixed at 30 s"}
  silent devices are retried in the free time, as in other drivers: {status: todo, kind: defect, why: "the driver has its own rule: a silent device leaves a shared link to the others for five timeouts"}
  keeping the connection while a reload changes the link's devices:
    {status: done, proof: [tests/drivers/text/test_text_reload.py, tests/system/reloads/test_reload_message_links.py]}
  lines that wait for storage when the link stops are delivered or listed: {status: done, proof: [tests/simulation/gateway/test_rare_losses.py::test_lines_that_wait_for_a_full_disk_at_a_stop_are_delivered_or_listed]}
  lines that wait for a decoder when the link stops make the tags bad: {status: done, proof: [tests/kit/functions/test_decoders.py::test_a_stop_marks_the_lines_that_wait_for_a_decoder]}
  a time outside the list of records:
    status: todo
    kind: defect
    why: "the values get the time of arrival, and the status says so; see docs/connect/messages.md"
  sums and XORs are verified if the link declares them: {status: done, proof: *lines}
  CRCs: {status: todo, kind: not-planned, why: "`checksum` has sums and XORs only"}
  lines survive a stop or crash:
    status: exempt
    risk: lost
    when: "Lines are not acknowledged. Those sent while the gateway is stopped or reconnecting are lost, and a crash loses those that are not on disk yet."
    remedy: "There is no remedy for a crash. Restart the gateway or change the link only while the device is idle."

commissioning:
  probe, simulate, explain and test cases: {status: done, proof: *driver}
  browsing in the console: {status: todo, kind: not-planned, why: "not implemented"}

writing:
  commands: {status: todo, kind: not-planned, why: "not implemented"}

conformance: &laws
  standby: {status: done, proof: [tests/conformance/test_laws.py]}
  lost-link: {status: done, proof: [tests/conformance/test_laws.py]}
  reduced-grant: {status: exempt, why: "nothing is negotiated"}
  command-outcomes: &read-only {status: exempt, why: "the driver only reads"}
  isolated-write: *read-only

conformance with a request: *laws
