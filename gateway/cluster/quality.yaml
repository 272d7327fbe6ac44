# Features of a gateway as a cluster member, and the tests that prove them.
# docs/development/quality-sheets.md describes the fields.
# The consensus algorithms have their own sheets in gateway/cluster/consensus.
protocol: replicated key-value store of 1 to 7 gateways; Raft as described by Ongaro and Ousterhout, extended version
stack: {status: done, how: "custom cores, log, store and transport, see docs/development/cluster.md"}

store:
  put, delete, compare, transactions, ranges, leases, sessions: {status: done, proof: [tests/cluster/keyvalue/test_store.py]}
  linearizable under loss, delay, partitions, crashes and clock errors: {status: done, how: "simulated", proof: [tests/simulation/test_simulated_cluster.py, tests/simulation/test_mutants.py]}
  clients watch keys, and get every revision once and in order even if their member is killed: {status: done, proof: [tests/cluster/keyvalue/test_watching.py, tests/cluster/test_watch_client.py, tests/cluster/test_watching_members.py]}
  "`gateway cluster watch`": {status: done, proof: [tests/cluster/test_watch_command.py]}
  keys that are deleted when their client goes away (leases): {status: done, proof: [tests/cluster/remote/test_lease.py]}
  a running watch detects a restored store that has reused its revision: {status: done, proof: [tests/cluster/cache/test_slow_line.py]}
  a cache notices that `cluster` names another cluster: {status: done, proof: [tests/cluster/cache/test_earlier_writes.py]}
  a cached key that changes but is not read expires: {status: todo, kind: defect, why: "a change from the store counts as a use for `keep`"}
  a watch detects a restore with any algorithm, also when its client resumes it after an outage: {status: done, proof: [tests/cluster/test_restored_watches.py]}
  a gateway writes its shadows to a restored store again: {status: done, proof: [tests/features/shadows/test_cluster_exchange.py]}
  "`gateway cluster restore` and the restore of a sole member reuse no revision": {status: done, proof: [tests/cluster/test_cluster_commands.py, tests/cluster/test_restore_of_a_sole_member.py]}
  nor do several members that are restored from their backups, or twice from one snapshot: {status: done, how: "they agree on a random skip in the log", proof: [tests/cluster/test_restore_of_several_members.py]}
  nor do copied directories, or members with different releases:
    status: todo
    kind: defect
    risk: wrong
    when: "A store reuses revisions, as with disk images, if you copy the state directories of all members back by hand. It can also do so after a restore of several members, while their releases differ or the leader's is on probation."
    remedy: "Use `gateway restore` or `gateway cluster restore`, with the same confirmed release on all members."
    why: "a copy is treated like a directory that has moved to another disk, and an older release cannot apply the skip"
  nor do disk images:
    status: exempt
    risk: wrong
    when: "A store reuses revisions if all its members come back from disk images. A condition on a lost revision can then match another value, and a new watch from such a revision can miss the restore."
    remedy: "Use `gateway restore` or `gateway cluster restore`, or have programs read their keys again."
    why: "the disks are the same as after a power cut, no member remembers the later writes, and a program that has just read the store sends the same revision"
  changes older than those in memory: {status: todo, kind: not-planned, why: "the watch is rejected with an error that gives the oldest available revision; the log is not searched"}
  a size limit for the entire store: {status: todo, kind: defect, why: "health warns near the supported size in bytes, but no write is rejected; all keys are held in memory"}
  a cache's queued change detects a concurrent write:
    status: exempt
    risk: lost
    when: "With `write: back`, a change that a cache has queued overwrites whatever another client has written meanwhile."
    remedy: "Let only one gateway write each such key, or do not use `write: back`."

files beside the store:
  atomic replacement on every member, even if one is killed midway; a few MB of memory: {status: done, proof: &files [tests/cluster/test_files.py]}
  a gateway outside the cluster, over a connection that breaks midway: {status: done, proof: *files}
  corrupt, incomplete and oversized files leave nothing behind: {status: done, proof: [tests/cluster/files/test_contents.py, tests/cluster/test_cluster_files.py]}
  a file that is corrupt on disk is never served, and is replaced: {status: done, proof: [tests/cluster/files/test_damaged_files.py]}
  corruption is detected in files that are never read: {status: done, proof: [tests/cluster/files/test_damaged_files.py::test_the_scrub_replaces_a_damaged_file_that_is_never_read]}
  a removal waits for the files that only a running member has: {status: done, proof: [tests/cluster/files/test_damaged_files.py::test_a_removal_waits_for_a_file_that_only_the_member_has]}
  failures tolerated is right in a member's first second: {status: todo, kind: defect, why: "a member counts as having all files until it has first compared them with the store"}
  a member that has just started knows of the leader: {status: todo, kind: defect, why: "until the leader reconnects, for up to about 2 s, it rejects requests with `there is no leader`"}
  failures tolerated counts the copies of files: {status: done, how: "it counts the members that have all files", proof: [tests/cluster/files/test_damaged_files.py::test_failures_tolerated_counts_the_members_that_have_the_files]}
  with pbft: {status: exempt, why: "members that do not trust each other do not store files"}

slow lines:
  all algorithms catch up at 256 kbit/s with 200 ms of delay, by log and by snapshot, sending at most 1.5 times the missing bytes: {status: done, how: "simulated, with the real sessions", proof: [tests/simulation/test_slow_lines.py]}
  frames are bounded, and heartbeats overtake data: {status: done, proof: [tests/cluster/test_send_queue.py]}
  a Paxos member that restarts across a change of ballot gets only what it lacks: {status: todo, kind: defect, why: "it does not store which slots are decided, so it gets all entries since its last snapshot again"}
  with pbft, a write that needs the vote of a member behind a slow line: {status: todo, kind: defect, why: "if its transfer takes longer than `election`, the view changes until the doubled timeout is long enough"}

log:
  a limit in bytes: {status: done, proof: [tests/simulation/test_log_size.py]}
  after a restart the log has every acknowledged entry, or reports what it lost: {status: done, proof: [tests/cluster/server/test_member_log.py, tests/cluster/consensus/test_log_model.py, tests/simulation/test_power_cuts.py]}
  all mutants of the code were tested: {status: todo, kind: missing-test, why: "only some mutants were run; every surviving mutant was reviewed, see docs/development/testing.md"}

real processes:
  three members that are killed, suspended, partitioned, unable to receive or slow; histories are checked for consistency: {status: done, proof: &real [tests/cluster/test_cluster_processes.py]}
  five members in separate networks, two partitioned, with packet loss: {status: done, proof: *real}
  a full disk on the leader: {status: done, proof: *real}
  disk errors (EIO) on a real member: {status: todo, kind: missing-test, why: "tested only in simulation"}
  members on different machines: {status: todo, kind: missing-test, why: "tested on one machine, with network namespaces"}
  fault injection over several days: {status: todo, kind: missing-test, why: "script/torture cluster has run only for minutes"}
  join by SIGHUP, remove, transfer; a leader that stops transfers leadership: {status: done, proof: [tests/cluster/test_membership_changes.py]}
  snapshot to a file, and a new cluster restored from it: {status: done, proof: [tests/cluster/test_other_algorithms.py]}

rejected, and nothing changed:
  wrong cluster, unknown member, expired or foreign certificate: {status: done, proof: &refused [tests/cluster/keyvalue/test_rejections.py]}
  replayed and oversized frames, invalid data, corrupt and older snapshots: {status: done, proof: [tests/cluster/keyvalue/test_rejections.py, tests/cluster/test_cluster_frames.py]}
  another member's state: {status: done, proof: [tests/cluster/embedded/test_cluster_init.py]}
  all other members reject a duplicate of a running member: {status: done, proof: [tests/cluster/membership/test_copied_members.py]}
  the same for a disk image, at a member that is cut off from the original:
    status: exempt
    risk: lost
    when: "If a disk image of a member runs on a second machine, a member that cannot reach the original can accept the image, and then rejects the original."
    remedy: "Never start an image of a member. Give a new machine its own member number."
  closing connections when a certificate that is not a CA leaves `ca`: {status: todo, kind: defect, why: "only CAs are compared; remove the member from `members`, or restart"}
  revoked certificates: {status: todo, kind: not-planned, why: "revocation lists are not read; remove the member from `members`"}

in the gateway:
  only the leader executes commands: {status: done, proof: [tests/cluster/test_leading_commands.py]}
  command ids survive a forced period and restarts around it: {status: done, proof: [tests/simulation/gateway/test_pair_stories.py]}
  the queue of a member's removed cache is set aside: {status: done, proof: [tests/cluster/cache/test_cache_gateways.py]}
  a delayed batch of a cache does not overwrite a later write: {status: done, proof: [tests/cluster/cache/test_earlier_writes.py]}
  a lagging watch continues after a snapshot and a restart: {status: todo, kind: defect, why: "snapshots hold no past changes, so the watch ends with an error"}
  a member that is too old is named and ignored until its upgrade: {status: done, proof: [tests/cluster/membership/test_mixed_releases.py]}
  a cache names a member with 0.3.0 to 0.5.0: {status: exempt, why: "a member announces its release only to other members, and these serve a cache with the same requests"}
  the status has each member's version and the store's size, and health names a duplicate: {status: done, proof: [tests/cluster/embedded/test_cluster_status.py]}
  other parts of the gateway are notified of the leader and of decisions: {status: done, proof: [tests/cluster/server/test_channels.py]}
  publish rules that apply only on the leader: {status: todo, kind: not-planned, why: "values that the other gateways read during a leader change would be late or missing"}
  prefetching for other sites notices that it has stopped paying off: {status: done, proof: [tests/cluster/storage/sites/policies/test_learning_policies.py::test_predictive_stops_updating_a_copy_when_its_predictions_fail]}

a redundant pair:
  a pair does not repeat a command without an id that an unbroken connection delays: {status: done, proof: [tests/features/redundancy/test_pair_late_writes.py]}
  a pair does not repeat a command without an id that arrives long after a reconnection: {status: done, proof: [tests/features/redundancy/test_pair_late_writes.py]}
  a pair does not repeat a command without an id that is delayed across a restart: {status: done, proof: [tests/features/redundancy/test_pair_late_writes.py::test_a_delayed_copy_is_still_expected_after_a_restart]}
  a pair does not repeat a command without an id that a stall or a queue delays beyond its receipt: {status: done, proof: [tests/features/redundancy/test_pair_late_writes.py::test_a_copy_that_outlasts_its_receipt_is_not_executed]}
  a pair never repeats a command without an id:
    status: exempt
    risk: write
    when: "A command without an id can run twice if a broker that keeps responding delays one gateway's copy for more than 1,000 s, and the role moves meanwhile."
    remedy: "Give each command an `id`."
    why: "that copy has the same bytes as a new command, and nothing shows its age"
  a gateway that reconnects does not replace its partner's newer retained values: {status: done, proof: [tests/simulation/gateway/test_stories.py]}
  a retained value of a pair is restored after a delayed message: {status: done, proof: [tests/features/redundancy/test_pair_backlog.py]}
  a replacement never leaves two new gateways that wait for each other: {status: done, proof: [tests/simulation/gateway/test_pair_stories.py::test_a_gateway_becomes_active_if_the_first_is_replaced_just_after_a_conversion, tests/features/redundancy/test_pair_machines.py::test_a_newcomer_must_be_forced_before_it_replaces_its_partner]}
  the late messages of a dead gateway replace no retained value: {status: done, proof: [tests/features/redundancy/test_pair_backlog.py::test_the_late_messages_of_a_dead_gateway_replace_no_retained_value]}
  a retained value of a pair never goes back in time:
    status: todo
    kind: defect
    risk: wrong
    when: "If a gateway loses the role while it is frozen or cut off from the broker, its delayed message can replace a newer retained value until the active gateway repeats that. Triggered records that have waited are retained too."
    remedy: "Have subscribers compare the timestamps."
    proof: [tests/features/redundancy/test_pair_backlog.py::test_a_retained_value_is_restored_after_a_delayed_message_of_the_former_active_gateway]
  a new standby fills the gap of an active gateway whose disk is full: {status: done, proof: [tests/simulation/gateway/test_pair_stories.py::test_a_full_disk_amid_other_faults_loses_and_repeats_nothing]}
  a standby's total is right after its disk was full: {status: done, proof: [tests/simulation/gateway/test_pair_stories.py::test_a_full_disk_amid_other_faults_loses_and_repeats_nothing]}
  an increase is counted once after both gateways were down: {status: done, proof: [tests/simulation/gateway/test_pair_stories.py::test_the_increase_that_a_forced_gateway_has_reported_is_not_repeated]}
  a pair keeps unsent command responses across a reconnection to a broker: {status: done, proof: [tests/features/redundancy/test_pair_late_writes.py]}
  command responses that a moving cloud session leaves behind are listed as a loss: {status: done, proof: [tests/features/redundancy/test_pair_late_writes.py::test_a_response_that_a_moving_session_leaves_behind_is_listed]}
  a disabled device on an exclusive link of a pair: {status: done, proof: [tests/features/redundancy/test_pair_links.py]}
  a pair warns of each bridged pulse that it misses:
    status: todo
    kind: defect
    risk: lost
    when: "A bridge misses a pulse without a warning if neither gateway was reading its source, as on an exclusive link during a takeover."
    remedy: "Bridge a state instead of a pulse, or read the source over a shared link."
  a forced gateway and its partner share ids without any contact:
    status: exempt
    risk: write
    when: "A forced gateway and its partner do not know each other's command ids, so a repeated command can run twice. If the partner is running, both may write."
    remedy: "Force the role only while the partner is off. Resend no command until the two have been in contact for 5 s."
  the role of a pair stays if both gateways have the same fault: {status: todo, kind: defect, why: "the standby can test only a TCP connection; for a serial line, or a peer that accepts but does not work, the role moves once as a trial"}
  an exclusive MQTT link loses no message when its session moves: {status: done, proof: [tests/features/redundancy/test_pair_subscriptions.py]}
  the gateways of a pair never use the same client id: {status: exempt, why: "a cloud service rejects another id; with two sessions, an exclusive MQTT link would lose the messages of a failover, or repeat all that the partner has received"}
  a standby's backlog for Sparkplug and cloud receivers is reported, and delivered after a switch or counted as dropped: {status: done, proof: [tests/features/redundancy/test_pair_sessions.py::test_the_backlog_of_a_standby_is_delivered_later_or_counted_as_dropped]}
  a standby delivers its backlog to Sparkplug and cloud receivers without a switch: {status: todo, kind: not-planned, why: "only the active gateway has the session, and records do not pass between the two"}
  simultaneous edits in a pair keep both dashboards, and report a replaced change to a user: {status: done, proof: [tests/features/redundancy/test_pair_state.py, tests/features/redundancy/test_replica_model.py]}
  a gateway is converted to a pair, and its members are replaced and restored: {status: done, proof: [tests/features/redundancy/test_pair_machines.py, tests/features/redundancy/test_pair_procedures.py]}
  a replaced gateway never publishes again:
    status: exempt
    risk: wrong
    when: "A replaced gateway that no member has rejected yet, and that reaches none of them, acts like any isolated gateway: it publishes readings and alarms from its old configuration and state, with uncertain totals. It writes to no device unless you force it."
    remedy: "Disable its service before you connect it to the network."
    why: "its disk and the members' silence are the same as for a member that starts alone after a power cut, which must raise its alarms; only a receiver could know of the successor, and none is asked"
  control centres follow the role of a pair: {status: done, proof: [tests/features/redundancy/test_pair_centres.py]}
  so do those on a serial line, or to which an outstation connects: {status: todo, kind: defect, why: "these servers ignore `standby_servers`, because only listeners are suspended"}
  the alarm for standby events is raised only if the centre lacks them: {status: todo, kind: defect, why: "the gateways compare periods of whole scans, not events, so a reload that adds a tag raises it until the next switch"}
  the newer total of a pair wins although the clocks disagree: {status: done, proof: [tests/features/redundancy/test_pair_start.py]}
  an idle pair writes almost nothing: {status: done, proof: [tests/features/redundancy/test_pair_idle.py]}
  the voter of a busy pair writes almost nothing: {status: todo, kind: defect, why: "records need a committed mark every second"}
  a pair has one set of totals, windows and alarm states: {status: done, proof: [tests/features/redundancy/test_pair_figures.py, tests/simulation/gateway/test_pair_stories.py]}
  a pair shares sliding windows, and finished spans that are open for late values: {status: done, proof: [tests/features/redundancy/test_pair_figures.py, tests/pipeline/windows/test_shared_past.py]}
  a late event marks the results that the partner has counted: {status: done, proof: [tests/pipeline/windows/test_late_events_in_a_pair.py]}
  it shares all of their past:
    status: exempt
    why: "the gateways exchange a bounded summary instead of the readings, and whatever it lacks is marked"
    risk: lost
    when: "After a takeover, a sliding window of other spans is partial until the new gateway has all of them. A late event in time that the partner has counted corrects only `min` and `max`, and other results are reported again as partial. A correction of a span before the last 60 is partial, and lacks the partner's values."
    remedy: "Use a shared link if the device allows it, so that both gateways read the input."
    proof: [tests/pipeline/windows/test_shared_past.py::test_a_window_of_spans_is_marked_until_the_new_gateway_has_all_of_them]
  totals of spans are uncertain while they may be outdated: {status: done, proof: [tests/features/redundancy/test_pair_figures.py]}
  the system alarms of a replaced gateway end at receivers: {status: done, proof: [tests/simulation/gateway/test_pair_life.py, tests/features/redundancy/test_pair_figures.py]}
  so do all its other alarms: {status: done, how: "through the list of active alarms", proof: [tests/features/alarms/test_receivers.py::test_the_list_ends_a_system_alarm_of_which_the_gateway_has_no_record]}
  a pair of the previous release is upgraded one member at a time: {status: done, proof: [tests/features/redundancy/test_pair_upgrade.py]}
  a pair rolls an unconfirmed change back if its gateway dies: {status: done, proof: [tests/features/redundancy/test_pair_configuration.py::test_the_partner_rolls_back_if_the_active_gateway_dies_before_the_confirmation]}
  a failover soon after a return repeats no notification: {status: todo, kind: defect, why: "an alarm that became active again while the gateway was down can cause one reminder"}
  the active gateway of a pair needs at most 1.15 times the CPU of a single one: {status: todo, kind: defect, why: "renewals, marks and heartbeats have a fixed cost; see docs/performance.md"}
  a successor waits out a lease that a client has revoked: {status: done, proof: [tests/features/redundancy/test_pair_late_writes.py::test_a_successor_waits_out_a_lease_that_another_program_has_revoked]}
  a gateway with storage becomes a pair: {status: done, how: "by a procedure in the manual; `convert` rejects it", proof: [tests/cluster/storage/objects/test_replacing_all_members.py, tests/features/redundancy/test_pair_storage.py]}
  receivers and totals across the conversion of a gateway with storage: {status: todo, kind: missing-test, why: "the test of that procedure checks keys, objects and a takeover, but has no uplink or total"}
  a partner that is too old is named, and only one gateway is active: {status: done, proof: [tests/features/redundancy/test_pair_upgrade.py]}
  command ids from before a conversion stay known: {status: done, proof: [tests/features/redundancy/test_pair_machines.py::test_a_converted_gateway_keeps_its_data_in_any_order_of_starts]}
  a standby ends many connection alarms in linear time: {status: todo, kind: defect, why: "each end samples the whole health model"}
  receivers get the readings of only one gateway:
    status: exempt
    risk: wrong
    when: "Around a takeover or reload, and without a majority, receivers get [the readings of both gateways](pair-rules.md#overlapping-readings). They have different times, and are not recognised as duplicates."
    remedy: "Use counters instead of adding up messages, and give records a serial number."
  a span has one result although the gateways are separated:
    status: exempt
    risk: wrong
    when: "A span can get two results if the gateways are separated at its end, or the active one fails just then. The next `delta` continues from the later result."
    remedy: "Keep the last result for each timestamp."
    why: "the standby cannot know whether its silent partner has published the span, and silence would lose it"
    proof: [tests/pipeline/windows/test_shared_past.py::test_the_second_result_of_a_span_adds_up_with_the_next_ones]
  a pulse ends without a majority:
    status: exempt
    risk: write
    when: "Without a majority, no gateway writes, so a pulse stays on, with an alarm. A takeover after a failure can shorten or lengthen a pulse."
    remedy: "Where that is dangerous, use a timer in the device."
  serial lines are read without a majority:
    status: exempt
    risk: lost
    when: "Without a majority, neither gateway reads devices on serial lines. Their values and alarms for that time are missing."
    remedy: "Give the third member its own power supply and switch."
  a gateway that missed a change does not write:
    status: exempt
    risk: write
    when: "A gateway that has missed a change of the configuration raises an alarm, but can become active with its old write limits."
    remedy: "Start its partner, or repeat the change on this gateway."
  document queues and the history are shared: {status: todo, kind: not-planned, why: "see docs/start/unsupported.md"}
