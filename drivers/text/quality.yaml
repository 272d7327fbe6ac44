# Features of the text driver and the tests that verify them. done: verified by the listed tests; todo: not
# implemented; exempt: cannot be tested here, with the reason.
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
  a prompt that arrives after the next request: {status: todo, why: "it becomes the start of the response; use it as the delimiter"}
  connecting in the middle of a line that has a start: {status: todo, why: "its rest is reported as a dropped line"}
  a record with an acknowledgement after a reconnect: {status: todo, why: "it is degraded until the next line"}
  lines without a delimiter, verifying checksums, acknowledgements, flow control: {status: todo, why: "not implemented"}
  parity and framing errors: {status: exempt, why: "a pseudo-terminal cannot produce them; only the port's settings are tested"}
  the echo of a request without a line end: {status: todo, why: "it becomes the start of the response"}
  a space after the sign, without columns or a pattern: {status: todo, why: "the tag is bad/invalid; name one column"}
  devices that connect to the gateway, UDP, TLS: {status: todo, why: "not implemented"}
  detecting a dead connection within a minute: {status: done, proof: [tests/aio/test_dead_connections.py]}
  fewer keep-alive probes on a metered line: {status: todo, why: "the interval is fixed at 30 s"}
  keeping the connection while a reload changes the link's devices:
    {status: done, proof: [tests/drivers/text/test_text_reload.py, tests/system/reloads/test_reload_message_links.py]}
  lines that wait for storage when the link stops: {status: todo, why: "they are lost, and their number is logged"}
  a time outside the list of records: {status: todo, why: "the time of arrival is used, and the status says so"}

commissioning:
  probe, simulate, explain and test cases: {status: done, proof: *driver}
  browsing in the console: {status: todo, why: "not implemented"}

writing:
  commands: {status: todo, why: "not implemented"}

conformance: &laws
  standby: {status: done, proof: [tests/conformance/test_laws.py]}
  lost-link: {status: done, proof: [tests/conformance/test_laws.py]}
  reduced-grant: {status: exempt, why: "nothing is negotiated"}
  command-outcomes: &read-only {status: exempt, why: "the driver only reads"}
  isolated-write: *read-only

conformance with a request: *laws
