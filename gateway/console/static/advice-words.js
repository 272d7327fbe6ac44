// The console's words for the commands and keys that the gateway's messages name. A test compares them with the messages and the forms.

/** Commands that have a page, as [pattern, text, address]. In an address, UPLINK is the uplink that the message is about. */
export const PAGES = [
  [/^alarms/, "the Alarms page", "alarms"],
  [/^app list/, "the Applications page", "system/applications"],
  [/^check/, "the Configuration page", "configuration"],
  [/^cluster status/, "the Cluster page", "system/cluster"],
  [/^cluster transfer/, "Transfer leadership on the Cluster page", "system/cluster"],
  [/^documents catch-up/, "Catch up on the Documents page", "documents"],
  [/^documents (delete|dismiss|forget)/, "Discard on the Documents page", "documents"],
  [/^documents (list|log)/, "the Documents page", "documents"],
  [/^documents skip/, "Skip next on the Documents page", "documents"],
  [/^fleet acknowledge-local/, "Acknowledge on the Updates page", "system/updates"],
  [/^fleet admit/, "Admit gateway on the Fleet page", "system/fleet"],
  [/^fleet token/, "the Enrolment tokens page", "system/fleet-tokens"],
  [/^fleet update-now/, "Install now on the Updates page", "system/updates"],
  [/^history/, "CSV on the Trends page", "trends"],
  [/^import/, "Import on the Devices page", "devices"],
  [/^losses acknowledge/, "Acknowledge on the Overview", "#losses"],
  [/^redundancy force/, "Force the active role on the Redundancy page", "system/redundancy"],
  [/^redundancy switch/, "Make active on the Redundancy page", "system/redundancy"],
  [/^status/, "the Overview", "#findings"],
  [/^uplinks discard$/, "Discard on the uplink's page", "uplinks/UPLINK#rejected"],
  [/^uplinks refused/, "the uplink's rejected messages", "uplinks/UPLINK#rejected"],
  [/^uplinks resend/, "Resend on the uplink's page", "uplinks/UPLINK#rejected"],
  [/^user allow/, "the Users page", "users"],
];

/** The labels of the keys that a message writes without backticks, and of those whose label is not just their words. */
export const LABELS = {
  accept_moves: "Accepted moves", allow: "Allowed clients", at: "Address", auth: "Authentication protocol", auth_file: "Authentication password",
  bbmd: "BBMD", bit_write: "Writing single bits", cert: "Certificate", client_id: "Client ID", common_address: "Common address",
  corrected_unit: "Wrong unit of earlier values", discovered_at: "Path", enum: "Names of values", event_class: "Event class",
  event_deadband: "Event deadband", every: "Interval", expired_certificate: "Expired certificate", expr: "Expression", fd: "CAN FD",
  flags: "Names of bits", forbid: "Never read", ied: "IED name", ignore_transaction_id: "Ignore transaction ID", keep: "Keep for",
  keep_alive: "Keep-alive interval", key_file: "Private key", limits: "Broker limits", link_address_size: "Link address size", listen: "Listen on",
  listen_only: "Listen only", local: "Master address", long_pulse: "Long pulse", match: "Discover tags", max: "Maximum", max_devices: "Maximum devices",
  max_in_flight: "Maximum in flight", max_items: "Maximum items", max_line: "Maximum line", max_message: "Maximum message size",
  max_object: "Maximum object", max_packet: "Maximum packet", max_pulse: "Maximum pulse", max_rate: "Maximum rate",
  max_registers: "Registers per read", message_max: "Message maximum", min_timeout: "Minimum timeout", off_at: "Address for off",
  on_slow_line: "While the connection is slow", password_file: "Password", pause_after_connect: "Pause after connect", privacy: "Encryption protocol",
  privacy_file: "Encryption password", qos: "QoS", queue: "Overlapping commands", receive_during_send: "Receive during send", retry: "Resend",
  scan: "Scan rate", security: "Security mode", serial: "Serial settings", server_name: "Server name", session_expiry: "Session expiry",
  shared: "Read by both gateways of a pair", sizes: "Address sizes", spn_version: "SPN version", stale_after: "Stale after", status: "Status topic",
  stride: "Address step", time_column: "Time column", time_procedure: "Time procedure", time_sync: "Time sync", title: "AE title", tls: "TLS",
  token_file: "Token", token_url: "Token URL", ttl: "TTL", url: "URL", username: "User name", where: "Filter",
  write_function: "Write function",
};
