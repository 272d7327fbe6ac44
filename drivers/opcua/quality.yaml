# Features of the OPC UA driver and the tests that verify them.
# docs/development/quality-sheets.md describes the fields.
#
# Sources: the OPC Foundation's specification, version 1.05, which is freely available, and its node set and type dictionary.
#
protocol: OPC UA (IEC 62541), binary encoding over TCP
stack: {status: done, how: "in-house sans-IO stack in wire/"}

peers:
  asyncua and node-opcua: {status: done, proof: [tests/drivers/opcua/server/test_opcua_interop.py]}
  Eclipse Milo and open62541: {status: done, proof: [tests/drivers/opcua/security/test_opcua_foreign_stacks.py]}
  gopcua, as a client: {status: done, proof: [tests/drivers/opcua/server/test_opcua_go_client.py]}
  Wireshark: {status: done, proof: [tests/drivers/opcua/server/test_opcua_interop.py]}
  real controllers and SCADA products: {status: exempt, why: "none was available"}

wire:
  standard structures, compiled on first use: {status: done, proof: [tests/drivers/opcua/wire/test_opcua_structures.py]}
  malformed messages: {status: done, how: "100,000 corrupted messages are each decoded or rejected, a million in `script/torture --fuzz 100000`; every service also receives complete requests with corrupted fields", proof: [tests/drivers/opcua/security/test_opcua_fuzz.py]}

  human-readable requests and responses for `gateway frames`, including encrypted ones: {status: done, proof: [tests/drivers/opcua/security/test_opcua_sessions.py]}

security:
  Basic256Sha256, Aes128-Sha256-RsaOaep, Aes256-Sha256-RsaPss, signed or encrypted: {status: done, how: "asyncua and node-opcua connect with each of them", proof: &interop [tests/drivers/opcua/server/test_opcua_interop.py]}
  Eclipse Milo and open62541 clients, with each policy: {status: done, proof: [tests/drivers/opcua/security/test_opcua_foreign_stacks.py]}
  token renewal, overlapping tokens, sequence number wrap-around, chunk and message limits: {status: done, proof: [tests/drivers/opcua/security/test_opcua_channel.py]}
  certificate checks for validity period, usage, URI, chain and revocation: {status: done, proof: [tests/drivers/opcua/security/test_opcua_certificates.py, tests/drivers/opcua/security/test_opcua_sessions.py]}
  an alarm 90 days before the gateway's certificate expires: {status: done, how: "the alarm clears when the certificate is replaced", proof: [tests/drivers/opcua/client/connection/test_opcua_certificate_alarm.py, tests/system/protocols/test_opcua_server.py]}
  users with passwords or certificates; anonymous users are rejected: {status: done, proof: [tests/drivers/opcua/security/test_opcua_sessions.py, tests/api/users/test_users.py]}
  wrong passwords delay only the affected user: {status: done, proof: [tests/drivers/opcua/security/test_opcua_failed_logins.py]}
  sessions that outlive their connection, and session limits: {status: done, proof: [tests/drivers/opcua/security/test_opcua_sessions.py]}
  GetEndpoints and FindServers return the host that the client requested: {status: done, proof: [tests/drivers/opcua/security/test_opcua_sessions.py]}
  RegisterServer at a discovery server: {status: todo, kind: not-planned, why: "not implemented"}
  elliptic curves: {status: todo, kind: not-planned, why: "not implemented"}

address space:
  standard nodes from the official node set, with references in both directions: {status: done, how: "each reference can be browsed from both ends", proof: &browse [tests/drivers/opcua/server/test_opcua_browse.py]}
  site, devices and tags with NodeIds derived from their names: {status: done, proof: *browse}
  device maps as ObjectTypes: {status: done, proof: *browse}
  EURange, EngineeringUnits, EnumStrings, EnumValues, ValueAsText, switch states, descriptions: {status: done, proof: &read [tests/drivers/opcua/server/test_opcua_read.py]}
  units missing from UNECE Recommendation 20: {status: done, how: "served as text, without a code", proof: *browse}
  type dictionaries from before version 1.04: {status: exempt, why: "the server uses only standard types, which every client already knows"}
  PublishSubscribe, ServerConfiguration, RoleSet and other optional server objects: {status: todo, kind: not-planned, why: "omitted from the address space, because the server does not implement their functions"}
  operation limits are advertised and enforced: {status: done, proof: [tests/drivers/opcua/wire/test_opcua_limits.py]}
  diagnostics of the server, its sessions and subscriptions: {status: done, proof: [tests/drivers/opcua/wire/test_opcua_diagnostics.py]}
  sampling interval diagnostics and session security diagnostics: {status: exempt, why: "both are optional; login diagnostics would expose information about other users to every client"}
  memory per additional tag: {status: done, how: "less than 100 octets", proof: [tests/drivers/opcua/server/test_opcua_memory.py]}

view services:
  Browse and BrowseNext with all masks, directions and continuation points: {status: done, proof: *browse}
  TranslateBrowsePathsToNodeIds, RegisterNodes, UnregisterNodes: {status: done, proof: *browse}
  views: {status: exempt, why: "the server has no views"}
  QueryFirst and QueryNext: {status: exempt, why: "optional, and clients do not use them"}

attribute services:
  Read of every attribute, with index ranges and the requested timestamps: {status: done, proof: *read}
  MaxAge after a write: {status: done, proof: [tests/drivers/opcua/server/test_opcua_read_after_write.py]}
  data types in the console's address table: {status: todo, kind: not-planned, why: "the table has the NodeId, unit and access; clients read the type from the server"}
  closing open connections when trust is withdrawn: {status: done, proof: [tests/drivers/opcua/security/test_opcua_withdrawn_trust.py, tests/drivers/opcua/client/connection/test_opcua_client_trust.py]}
  variables that are only commands: {status: todo, kind: not-planned, why: "`command_only` is rejected; a declared method writes a tag without exposing it"}
  MaxAge of other reads: {status: exempt, why: "the last value is returned with its timestamp; most clients always send 0, and would otherwise dictate the polling rate of the devices"}
  conversion between quality and status codes in both directions: {status: done, proof: [tests/drivers/opcua/test_opcua_quality.py]}
  Write as a command, with its result as status code: {status: done, proof: &write [tests/drivers/opcua/server/test_opcua_write.py]}
  SourceTimestamp of a write: {status: exempt, why: "ignored instead of rejected, because asyncua and other clients always send one; the value that is read back has the device's timestamp"}
  HistoryRead of raw values, forwards and backwards, with bounds and continuation points: {status: done, proof: &history [tests/drivers/opcua/history/test_opcua_history.py]}
  HistoryRead at specified times: {status: done, how: "each value applies until the next one", proof: *history}
  HistoryRead with Average, TimeAverage, TimeAverage2, Total, Total2, Minimum, Maximum, Minimum2, Maximum2, Range, Count, Start, End, Delta, Interpolative, DurationGood, DurationBad, PercentGood, PercentBad: {status: done, proof: *history}
  aggregates over periods without data and over any number of values, consistent with windows; paged bounds; HA Configuration: {status: done, proof: [tests/drivers/opcua/history/test_opcua_history_limits.py, tests/pipeline/windows/test_same_aggregates.py]}
  an AggregateConfiguration chosen by the client: {status: todo, kind: not-planned, why: "the server's defaults always apply"}
  HistoryRead of events, filtered and paged: {status: done, how: "read from the journal, also across a restart", proof: [tests/drivers/opcua/events/test_opcua_event_history.py, tests/system/protocols/test_opcua_server.py]}
  modified values and HistoryUpdate: {status: exempt, why: "the gateway never changes a recorded value; both are rejected as unsupported"}
  annotations, transitions, deviations and bounds as aggregates: {status: todo, kind: not-planned, why: "not implemented"}

subscriptions:
  sampling intervals, queues, overflow, deadbands, triggers, modes, triggering links: {status: done, proof: &sampling [tests/drivers/opcua/subscriptions/test_opcua_sampling.py, tests/drivers/opcua/subscriptions/test_opcua_subscribe_interop.py]}
  publishing, keep-alives, priorities, lifetimes, limits: {status: done, proof: &publishing [tests/drivers/opcua/subscriptions/test_opcua_publishing.py]}
  Republish and TransferSubscriptions: {status: done, how: "a client gets every value exactly once despite lost messages and disconnections", proof: [tests/drivers/opcua/server/test_opcua_lossy_clients.py, tests/drivers/opcua/subscriptions/test_opcua_subscribe.py]}
  CPU time per notification: {status: todo, kind: defect, why: "the goal in script/bench is a tenth of what the server of asyncua needs; against asyncua 3 it is met only in some runs"}
  AggregateFilter: {status: done, how: "the same aggregates as in history", proof: [tests/drivers/opcua/server/test_opcua_aggregates.py]}
  a thousand simultaneous connection attempts: {status: done, how: "an active client still gets responses in the meantime", proof: [tests/drivers/opcua/server/test_opcua_crowds.py]}
  thousands of clients that disappear: {status: done, how: "memory use is unchanged after 10,000 such clients", proof: [tests/drivers/opcua/wire/test_opcua_cuts.py]}

other services:
  device, command and configuration events, with select and where clauses: {status: done, how: "all basic operators are supported; only engineers receive audit events; if events are lost, one event reports the loss", proof: [tests/drivers/opcua/events/test_opcua_events.py, tests/drivers/opcua/subscriptions/test_opcua_subscribe_interop.py]}
  alarms and conditions: {status: done, how: "Acknowledge, Confirm, AddComment, shelving, out of service, ConditionRefresh; the alarm lists of node-opcua and asyncua work with them", proof: [tests/drivers/opcua/alarms/test_opcua_alarms.py, tests/drivers/opcua/alarms/test_opcua_alarms_interop.py, tests/system/protocols/test_opcua_server.py]}
  ConditionBranches, dialogs, Enable and Disable: {status: exempt, why: "an alarm has only one state that awaits operator action, and the configuration alone determines whether the alarm exists"}
  audit events for operator actions on alarms: {status: todo, kind: not-planned, why: "the alarm's own event names the user who acted; the audit file has the full record"}
  Call, with arguments validated before execution: {status: done, proof: &call [tests/drivers/opcua/server/test_opcua_call.py, tests/drivers/opcua/subscriptions/test_opcua_subscribe_interop.py]}
  user-declared methods, and the built-in methods of every device: {status: done, proof: *call}
  GetMonitoredItems and ResendData of the Server object: {status: done, proof: [tests/drivers/opcua/subscriptions/test_opcua_subscribe.py]}

tools:
  gateway probe opcua: {status: done, how: "endpoints, browse, read, write, subscribe, call; also against asyncua's server", proof: [tests/drivers/opcua/tools/test_opcua_probe.py]}
  finding tags in the console: {status: done, how: "against asyncua; continuation points against the gateway's own server", proof: [tests/drivers/opcua/client/test_opcua_client_browse.py]}
  gateway import opcua: {status: done, how: "browses a server and generates devices and tags with type, unit, range and texts, and a device map for machines of the same type", proof: [tests/drivers/opcua/tools/test_opcua_import.py]}
  imported and found tags keep their paths, and a repeated import adds them: {status: done, how: "against asyncua", proof: [tests/drivers/opcua/tools/test_opcua_import_paths.py]}
  check names numeric NodeIds without a path: {status: done, proof: [tests/drivers/opcua/client/test_opcua_client_link.py]}
  probe and import with passwords encrypted by Basic256 or Basic128Rsa15: {status: done, proof: [tests/drivers/opcua/tools/test_opcua_probe_login.py, tests/drivers/opcua/security/test_opcua_foreign_stacks.py]}
  probe and import over a channel with Basic256 or Basic128Rsa15: {status: todo, kind: not-planned, why: "only links support these policies; the tools need a newer policy, or --security none"}
  gateway simulate opcua: {status: done, how: "a gateway with the same configuration reads the simulated server", proof: [tests/system/protocols/test_simulated_opcua.py]}
  gateway opcua certificates, trust, renew: {status: done, proof: [tests/drivers/opcua/security/test_opcua_certificates.py]}

client:
  limits and inhibits of members and elements: {status: done, proof: [tests/conformance/test_overlapping_tags.py]}
  members whose address does not continue that of their structure: {status: done, proof: [tests/conformance/test_opcua_downloads.py]}
  members that the link cannot find by browsing:
    status: exempt
    risk: write
    when: "A structure and its member share their inhibits and limits only through their addresses if they are on different links, if one is disabled or removed, or if the server does not list the member below the structure. They then both need paths, or string NodeIds of which one continues the other."
    remedy: "Address both tags by path, or inhibit both."
  scale and invalid for members of a structure: {status: todo, kind: not-planned, why: "the configuration is refused; give the member its own tag"}
  rounding a scaled write of a float tag to an integer node: {status: todo, kind: defect, why: "a value between two integers is rejected; the tag needs the type int"}
  encoding for a String that is not UTF-8: {status: todo, kind: not-planned, why: "the key applies only to a ByteString"}
  a quality for NaN in a field of an event: {status: done, proof: [tests/drivers/opcua/client/datatypes/test_opcua_client_values.py::test_an_event_with_an_unreadable_field_is_uncertain_and_keeps_the_others]}
  addresses, configuration errors, and the node in `gateway explain`: {status: done, proof: [tests/drivers/opcua/client/test_opcua_client_link.py]}
  tags selected by a path with wildcards: {status: done, how: "discovered on the first connection and remembered afterwards; tested against asyncua's server", proof: [tests/system/reloads/test_discovered_tags.py, tests/config/resolve/test_discovered_tags.py, tests/runtime/discovery/test_discovered_tags.py]}
  renumbered nodes, and queued values at a reload: {status: done, proof: [tests/conformance/test_opcua_changes.py]}
  an inhibit holds for a path and a NodeId of one node: {status: done, proof: [tests/config/resolve/test_resolved_outputs.py]}
  the inhibit of a disabled or removed tag follows its path: {status: done, proof: &downloads [tests/conformance/test_opcua_downloads.py]}
  subscriptions that stay open across a reload: {status: done, proof: [tests/conformance/test_opcua_changes.py]}
  no gap at any reload:
    status: todo
    kind: defect
    risk: lost
    when: "A reload reconnects if it changes the link's settings or a tag's sampling. A server without a history then delivers only the last change of that time, as does one that ends the session with its connection."
    remedy: "Enable the history on the server, or make such changes while the process is idle."
  writes, calls and records follow paths that are renumbered within one connection: {status: done, proof: *downloads}
  subscribed values follow a renumbered path at once:
    status: exempt
    risk: wrong
    when: "If a download renumbers the nodes and the session survives, a subscribed tag can show another variable until its path is checked: within 5 s, or later on a link with more than 200 paths of which few have moved. A numeric NodeId without a path never follows its variable."
    remedy: "Disable the device during a download, or use string NodeIds."
    why: "a notification does not say which variable it is from, and servers need not report model changes"
  an output whose at contradicts its discovered_at takes no write: {status: done, proof: [tests/conformance/test_opcua_downloads.py]}
  the change plan and the forms follow discovered_at: {status: done, proof: [tests/config/resolve/test_followed_paths.py]}
  a path with several targets is not imported, and takes no write: {status: done, proof: [tests/conformance/test_opcua_downloads.py, tests/drivers/opcua/tools/test_opcua_import_paths.py]}
  namespaces in paths:
    status: todo
    kind: defect
    risk: wrong
    when: "Siblings with the same browse name are imported without a path, even if their namespaces differ. After a download, their numeric NodeIds can read and write other variables. `gateway check` names these tags. Such tags from `match` can read the sibling, but take no write."
    remedy: "Give the variables different names, or correct their `at` after each download."
  the numbers of a recipe share requests: {status: done, proof: [tests/conformance/test_shared_requests.py, tests/drivers/opcua/client/test_opcua_client_recipes.py]}
  heartbeat for the device: {status: done, proof: [tests/conformance/test_heartbeats.py]}
  timed pulses, whose end follows the path: {status: done, proof: *downloads}
  a read-back after any Good status: {status: done, proof: *downloads}
  a read between two samples does not freeze a tag: {status: done, how: "also against node-opcua, which samples", proof: [tests/drivers/opcua/client/test_opcua_client_recovery.py, tests/drivers/opcua/client/test_opcua_client_outages.py]}
  signed and encrypted sessions, paths, writes: {status: done, how: "built on asyncua, which is imported only if a link reads from a server", proof: [tests/drivers/opcua/client/test_opcua_client.py, tests/drivers/opcua/client/test_opcua_client_library.py]}
  server pinning, password reloading, token renewal: {status: done, proof: [tests/drivers/opcua/client/connection/test_opcua_client_security.py]}
  a notification that is older than a read never becomes current: {status: done, how: "also without source timestamps, or with a clock that stands still or steps back", proof: [tests/drivers/opcua/client/receiving/test_opcua_client_read_order.py]}
  a pulse is told from the sample of an earlier read without timestamps:
    status: exempt
    risk: lost
    when: "If a server has no usable source timestamps, a short pulse just after a write or a read is dropped if it has the value of that read, and has ended before the next one."
    remedy: "Let the device count its pulses, or hold them until they are acknowledged."
    why: "nothing distinguishes it from that read's own sample"
  a read after each write, and GoodClamped: {status: done, proof: [tests/drivers/opcua/client/test_opcua_client_recovery.py]}
  quality, types, operation limits, writes in the node's data type with read-back: {status: done, how: "against node-opcua's server", proof: &outages [tests/drivers/opcua/client/test_opcua_client_outages.py]}
  broken and unresponsive connections; the gap is filled from the server's history without duplicates: {status: done, proof: *outages}
  history that is written late, coarse timestamps, clocks that are days off or were adjusted, queue overflows: {status: done, how: "each value arrives exactly once, tested with random disconnections; also after a start from a real journal", proof: [tests/drivers/opcua/client/backfill/test_opcua_client_gaps.py, tests/drivers/opcua/client/backfill/test_opcua_client_start.py]}
  backfill of a long outage resumes if the gateway stops while reading it alongside live values: {status: done, how: "each value arrives exactly once, even if the gateway is killed at any moment or several outages are nested", proof: [tests/drivers/opcua/client/backfill/test_opcua_client_kills.py, tests/system/protocols/test_opcua_client.py]}
  servers that lose subscriptions, create nodes late, limit items or request size, or send malformed responses: {status: done, proof: [tests/drivers/opcua/client/test_opcua_client_servers.py]}
  nodes that appear late or return, limits on Publish requests, revised queues and intervals in the status: {status: done, proof: &recovery [tests/drivers/opcua/client/test_opcua_client_recovery.py]}
  subscriptions that continue after an outage: {status: done, how: "uses the same session or TransferSubscriptions, with Republish", proof: [tests/drivers/opcua/client/test_opcua_client_recovery.py, tests/drivers/opcua/client/connection/test_opcua_client_trust.py]}
  writes and calls with an ambiguous status have the result unknown: {status: done, proof: *recovery}
  notifications whose extension object has the length -1: {status: done, how: "tested with constructed messages, not with a real panel", proof: *recovery}
  structure values whose extension object has the length -1: {status: todo, kind: defect, why: "if such a value is inside a Variant, the message cannot be decoded and the link reconnects"}
  ending the session when the folder `trusted` is emptied: {status: todo, kind: defect, why: "an empty folder means trust on first use, so the same server would be accepted again; replace its certificate there, or disable the link"}
  standby servers tested in advance, a warning before a server's certificate expires: {status: done, proof: &trust [tests/drivers/opcua/client/connection/test_opcua_client_trust.py]}
  Basic256 and Basic128Rsa15, only if configured explicitly: {status: done, how: "against asyncua's server", proof: *trust}
  values of a degraded server are not good:
    status: exempt
    risk: wrong
    when: "If a server reports `Test`, `CommunicationFault` or a low `ServiceLevel`, the link warns, but its values keep the status that the server gives them. A suspended server is noticed after up to 10 s."
    remedy: "Give the link the address of a standby server too, so that it changes to the better one."
  ServerState and ServiceLevel: {status: done, proof: [tests/drivers/opcua/client/connection/test_opcua_server_condition.py]}
  on-demand read of all tags of a device: {status: done, proof: [tests/console/operating/test_reading_now.py]}
  values from before the gateway started: {status: done, how: "read starting from the last value in the journal; the test kills the gateway three times", proof: [tests/system/protocols/test_opcua_client.py]}
  values from history are marked in payloads: {status: done, proof: [tests/drivers/opcua/client/test_opcua_client_outages.py, tests/uplink/mqtt/test_past_values.py]}
  serving arrays, UInt64 and DateTime: {status: done, how: "against asyncua's client; the tests of several dimensions use no client", proof: [tests/conversions/test_every_type.py, tests/conversions/test_native_encoding.py]}
  reading and writing arrays and structures, including server-defined types: {status: done, how: "against asyncua's server", proof: [tests/drivers/opcua/client/datatypes/test_opcua_client_structures.py, tests/drivers/opcua/test_opcua_custom_types.py]}
  method calls; events, including alarms that are already active, and events missed in an outage from the server's history: {status: done, how: "against asyncua's server", proof: [tests/drivers/opcua/client/test_opcua_client_methods.py]}
  CPU time per received value: {status: todo, kind: defect, why: "the goal in script/bench is half of what the handler of asyncua needs; against asyncua 3 it is met only in some runs"}
  types that servers before version 1.04 describe in a dictionary: {status: done, how: "against Eclipse Milo and asyncua", proof: [tests/drivers/opcua/test_opcua_type_lookup.py, tests/drivers/opcua/security/test_opcua_foreign_stacks.py]}
  bit fields, fixed lengths and opaque types in a type dictionary: {status: todo, kind: not-planned, why: "tags of these types have bad quality, with the reason"}
  matrices and extreme values, read and written back: {status: done, proof: [tests/drivers/opcua/client/datatypes/test_opcua_client_values.py, tests/drivers/opcua/security/test_opcua_foreign_stacks.py]}
  a key for text that is not UTF-8: {status: todo, kind: not-planned, why: "such text has uncertain quality, and U+FFFD replaces each lost character"}
  Eclipse Milo and open62541 servers, with each policy: {status: done, proof: [tests/drivers/opcua/security/test_opcua_foreign_stacks.py]}

# Exemptions from the conformance suite. tests/conformance/test_laws.py checks all other laws.
conformance:
  standby: {status: done, proof: [tests/conformance/test_laws.py]}
  inhibited-write: {status: done, proof: [tests/conformance/test_laws.py]}
  late-write: {status: done, proof: [tests/conformance/test_laws.py]}
  requested-outputs: {status: done, proof: [tests/conformance/test_laws.py]}
  event-order: {status: exempt, why: "a notification is the node's current value regardless of its timestamp; older values come only from HistoryRead, and are stored as history"}
