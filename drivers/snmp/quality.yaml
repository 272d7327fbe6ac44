# Features of the SNMP driver and the tests that verify them.
# docs/development/quality-sheets.md describes the fields.
protocol: SNMP versions 1, 2c and 3 (RFC 1157, RFC 3416, RFC 3414)
stack: {status: done, how: "its own codec, with the ciphers of cryptography", proof: &snmpd [tests/drivers/snmp/test_snmp_interop.py]}

peers:
  Net-SNMP's snmpd: {status: done, proof: *snmpd}
  Net-SNMP's snmpbulkwalk, against the simulator: {status: done, proof: *snmpd}
  tshark: {status: done, proof: *snmpd}
  real devices: {status: exempt, why: "none was available"}

sessions:
  versions 1 and 2c, and version 3 with every authentication and encryption protocol: {status: done, proof: *snmpd}
  a response with a wrong or missing signature is discarded: {status: done, proof: *snmpd}
  an agent that restarts, does not count its boots, or has a new engine ID: {status: done, proof: *snmpd}
  a dead agent fails all its devices within one request's timeouts: {status: done, proof: &polling [tests/drivers/snmp/test_snmp_polling.py]}
  a response with a lower security level or an outdated time is discarded: {status: done, proof: [tests/drivers/snmp/test_snmp_wire.py]}
  context names, traps: {status: todo, kind: not-planned, why: "not implemented"}

reading:
  all value types, and counters above 2^31 and 2^63: {status: done, proof: *polling}
  a missing, failing or unreadable object affects only its tag: {status: done, proof: *polling}
  error statuses, unresponsive objects, and agents that accept few objects per request: {status: done, proof: &agents [tests/drivers/snmp/test_snmp_agents.py]}
  fallback objects and 32-bit counters: {status: done, proof: *agents}
  the port's speed is checked for every 32-bit counter of octets: {status: done, proof: *agents}
  detecting another 32-bit counter that gains 2^32 or more in every scan:
    status: exempt
    risk: wrong
    when: "A 32-bit counter that gains 2^32 or more between two scans gives a good rate that is too low, unless it is ifInOctets or ifOutOctets and the agent reports the true ifSpeed."
    remedy: "Use the 64-bit counter, or a shorter `scan`."
  detecting a UPS that uses other units than its MIB:
    status: exempt
    risk: wrong
    when: "If a UPS reports its power or current in another unit than its MIB defines, the value is wrong but good."
    remedy: "Compare the values with the display of the UPS, and correct the tag's `scale`."
    why: "a response does not state its unit"
  invalid on hex and datetime tags: {status: todo, kind: not-planned, why: "the configuration is refused"}
  rates across wraps, resets and restarts: {status: done, proof: [tests/drivers/snmp/test_snmp_rates.py]}
  the status names the cause of a rate that is interrupted repeatedly: {status: done, proof: *polling}
  detecting every counter reset without a discontinuity object:
    status: exempt
    risk: wrong
    when: "Some resets of a counter give the same readings as a wrap or a slow increase. The rate is then wrong but good."
    remedy: "Set `discontinuity`, if the agent has such an object."
  padded, empty and oversized numbers, and DateAndTime: {status: done, proof: *polling}
  stored values survive a kill: {status: done, proof: &tools [tests/drivers/snmp/test_snmp_tools.py]}
  checking that a counter tag reads a counter: {status: done, how: "a warning if an object of another type keeps falling", proof: [tests/drivers/snmp/test_snmp_polling.py::test_the_rate_of_a_gauge_has_a_warning]}

commissioning:
  probe, simulate and explain: {status: done, proof: *tools}
  maps for UPS-MIB and IF-MIB: {status: done, proof: [tests/pipeline/maps/test_device_maps.py]}
  the connection test: {status: done, proof: [tests/api/connections/test_links.py]}
  responses from another address or port: {status: done, proof: [tests/drivers/snmp/test_snmp_other_sender.py]}
  frames: {status: todo, kind: not-planned, why: "the community would have to be masked"}
  walks, and browsing in the console: {status: done, proof: *agents}
  tables in probe: {status: done, proof: *snmpd}
  MIB files: {status: todo, kind: not-planned, why: "not implemented"}

writing:
  commands: {status: todo, kind: not-planned, why: "not implemented"}

conformance:
  standby: {status: done, proof: [tests/conformance/test_laws.py]}
  slow-line: {status: done, proof: [tests/conformance/test_laws.py]}
  long-scan: {status: done, proof: [tests/conformance/test_laws.py]}
  lost-link: {status: done, proof: [tests/conformance/test_laws.py]}
  device-clock: &no-time {status: exempt, why: "objects have no timestamps"}
  gateway-time: *no-time
  event-order: {status: exempt, why: "objects are polled, and there are no events"}
  reduced-grant: {status: exempt, why: "nothing is negotiated"}
  command-outcomes: &read-only {status: exempt, why: "the driver only reads"}
  isolated-write: *read-only
