# The faults of `script/simulate gateway --planted`. Each `old` text occurs once in its file.
# `with` lists the parts that a fault needs to show. Other sites are skipped to save time.

# Faults that a release had

frozen-values-stay-good:
  edits:
    - file: gateway/pipeline/flow/stages/ageing.py
      old: "for batch in self._hub.staleness.due(self._hub.image, now_ns):"
      new: "if is_blocked: return\n        for batch in self._hub.staleness.due(self._hub.image, now_ns):"
sparkplug-time-not-corrected:
  with: [scada]
  edits:
    - file: gateway/kit/sparkplug/wire/columns.py
      old: "batch.time_quality, batch.time_ns()"
      new: "batch.time_quality, batch.received_ns"
clock-step-resets-figure:
  with: [meter]
  edits:
    - file: gateway/pipeline/windows/clock_steps.py
      old: "every is not None and every.nominal_s > SHORT_SPAN_S"
      new: "False"
buffer-counts-other-streams:
  with: [camera]
  edits:
    - file: gateway/pipeline/journal/lanes/lane_limits.py
      old: "lane.thinning.start_if_due(cursor)"
      new: |-
        lane.thinning.start_if_due(cursor)
                if cursor.waiting and sum(s.size for s in lane.log.segments() if s.last > cursor.low) > cursor.max_bytes:
                    from gateway.pipeline.journal.losses import LossCause
                    cursor.drop(cursor.backlog.slices[0].upto, LossCause.OVERFLOW)
drop-not-reported:
  with: [camera]
  edits:
    - file: gateway/pipeline/delivery/losses.py
      old: "key = kind, name, reason"
      new: "return"
backlog-stops-compaction:
  with: [camera, history]
  edits:
    - file: gateway/pipeline/journal/lanes/lane_trimming.py
      old: "segments += compactable(self._held[start:])"
      new: ""
    - file: gateway/pipeline/journal/lanes/lane_trimming.py
      old: "return self._history if"
      new: "return () if"
full-disk-deletes-too-much:
  with: [camera, history]
  edits:
    - file: gateway/pipeline/journal/retention.py
      old: "missing = self._bytes_to_free()"
      new: "missing = self.missing_bytes()"
deleted-history-not-reported:
  with: [history]
  edits:
    - file: gateway/pipeline/journal/retention.py
      old: "if is_early and records:"
      new: "if False:"
downtime-expires-history:
  with: [history]
  edits:
    - file: gateway/pipeline/journal/lanes/lane_startup.py
      old: "return max([self.recovered_state.elapsed_ns, *sealed_ns])"
      new: |-
        saved = self.recovered_state.cursors
                stopped_ns = max(0, self._lane._clock.monotonic_ns() - saved.monotonic_ns) if saved else 0
                return max([self.recovered_state.elapsed_ns + stopped_ns, *sealed_ns])
history-relies-on-any-rule:
  with: [history]
  edits:
    - file: gateway/pipeline/plan/history_rule.py
      old: "rule, rule_report, history_report = "
      new: "return True; _ = "
history-reads-copies:
  with: [history]
  edits:
    - file: gateway/runtime/core.py
      old: "self._journal.set_copies(self.deliveries.in_journal(compiled.history_copies))"
      new: "pass"
override-outlasts-its-end:
  with: [operator]
  edits:
    - file: gateway/pipeline/commands/override_expiry.py
      old: "override.until_ns - override.since_ns,"
      new: "override.until_ns - self._clock.wall_ns(),"
    - file: gateway/pipeline/commands/override_expiry.py
      old: "follows_wall_clock=not (override.blocks_commands and override.is_time_uncertain),"
      new: ""
reconnect-without-backoff:
  with: [station]
  edits:
    - file: drivers/iec104/polling/driver.py
      old: "or self._started_ns"
      new: "or 0"
    - file: gateway/aio/endpoint.py
      old: "self._futile > _FUTILE_MAX"
      new: "False"
traceback-at-stop:
  with: [master]
  edits:
    - file: gateway/aio/tasks/threads.py
      old: "if self._is_closed:\n            return\n        loop ="
      new: "loop ="

# Journal

commit-not-synced:
  edits:
    - file: gateway/disk/writer.py
      old: "file.append_durably(data)\n        else:\n            file.fdatasync()"
      new: "file.append(data)"
new-file-name-not-synced:
  edits:
    - file: gateway/disk/writer.py
      old: "if is_new:\n            self._filesystem.sync_directory(self._directory)"
      new: "if is_new:"
rewritten-file-not-synced:
  with: [camera]
  edits:
    - file: gateway/disk/rewrite.py
      old: "file.fdatasync()"
      new: ""
restored-cursor-off-by-one:
  edits:
    - file: gateway/pipeline/journal/lanes/lane_cursors.py
      old: "saved_cursor.low,\n"
      new: "(saved_cursor.low[0], saved_cursor.low[1] + 1),\n"

# Delivery

acknowledged-before-commit:
  edits:
    - file: gateway/kit/commit_acknowledger.py
      old: "[receipt for receipt in receipts if not receipt.is_committed()]"
      new: "[receipt for receipt in receipts if False]"
cursor-advances-when-sent:
  edits:
    - file: gateway/pipeline/flow/outboxes/outbox.py
      old: "after, hole.after = hole.after, record.position"
      new: "after, hole.after = hole.after, record.position; self._cursor.acknowledge(after, record.position)"
backlog-expires-early:
  edits:
    - file: gateway/pipeline/journal/bounds.py
      old: "<= elapsed_ns - cursor.keep_ns:"
      new: "<= elapsed_ns - cursor.keep_ns // 4:"
loss-saved-only-at-stop:
  with: [camera]
  edits:
    - file: gateway/pipeline/delivery/losses.py
      old: "if self._is_saving or self._is_stopped or"
      new: "if True or"

# Commands

command-not-synced:
  with: [commands, cloud]
  edits:
    - file: gateway/pipeline/commands/audit.py
      old: "self._commands.append(line, sync=not waits)"
      new: "self._commands.append(line, sync=False)"
command-ids-not-restored:
  with: [commands, cloud]
  edits:
    - file: gateway/pipeline/commands/ledger.py
      old: "Memory(opened.taken,"
      new: "Memory((),"
inhibit-not-rechecked-by-driver:
  with: [operator]
  edits:
    - file: gateway/pipeline/commands/execution.py
      old: "INHIBITION.set(late_check(gate, self._admission.inhibition))"
      new: ""

# A redundant pair

lease-used-too-long:
  with: [pair]
  edits:
    - file: gateway/features/redundancy/role/state.py
      old: "int(USABLE_SHARE * self._spec.lease_ns)"
      new: "int(1.3 * self._spec.lease_ns)"
lease-ends-only-by-timer:
  with: [pair]
  edits:
    - file: gateway/core/pair/duty.py
      old: "if self._until_ns is not None and"
      new: "if False and"
isolated-gateway-keeps-the-bus:
  with: [pair]
  edits:
    - file: gateway/core/pair/duty.py
      old: "{Output.PUBLISH, Output.SESSION}"
      new: "{Output.PUBLISH, Output.SESSION, Output.BUS}"
ids-not-shared:
  with: [pair]
  edits:
    - file: gateway/features/redundancy/commands/part.py
      old: "self._dispatcher.share_ids(self._ids)"
      new: "[]"
receipts-ignored:
  with: [pair]
  edits:
    - file: gateway/features/redundancy/commands/receipts.py
      old: "seen_ns if (unused :="
      new: "seen_ns if False and (unused :="
inhibit-confirmed-at-once:
  with: [pair]
  edits:
    - file: gateway/cluster/commanding/overrides.py
      old: "if not self.covers(override):"
      new: "if True:"
unread-period-released:
  with: [pair]
  edits:
    - file: gateway/features/redundancy/backlog/verdicts.py
      old: "Verdict.SEND if period[1]"
      new: "Verdict.RELEASE if period[1]"
undecided-period-released:
  with: [pair]
  edits:
    - file: gateway/features/redundancy/backlog/verdicts.py
      old: "else Verdict.WAIT"
      new: "else Verdict.RELEASE"
nothing-released:
  with: [pair]
  edits:
    - file: gateway/features/redundancy/backlog/verdicts.py
      old: "verdict = Verdict.RELEASE"
      new: "verdict = Verdict.WAIT"
backlog-retained:
  with: [pair]
  edits:
    - file: gateway/features/redundancy/backlog/screen.py
      old: "cause=BatchCause.HISTORY"
      new: "cause=entry.batch.cause"
forced-ids-not-saved:
  with: [pair]
  edits:
    - file: gateway/features/redundancy/commands/forced_ids.py
      old: "self._file.read()"
      new: "{}"
logged-ids-ignored:
  with: [pair]
  edits:
    - file: gateway/features/redundancy/commands/forced_ids.py
      old: "if key in self._logged:"
      new: "if False:"
reports-too-rare:
  with: [pair]
  edits:
    - file: gateway/features/redundancy/backlog/part.py
      old: "REPORT_EVERY_S: Final = 1.0"
      new: "REPORT_EVERY_S: Final = 3.0"
forgotten-alarms-not-inherited:
  with: [pair]
  edits:
    - file: gateway/features/alarms/pair/pending_ends.py
      old: "if name not in partner.system_alarms:"
      new: "if False:"
alarm-ends-not-passed-on:
  with: [pair]
  edits:
    - file: gateway/features/alarms/pair/sharing.py
      old: "self._ends.publish(service, standby.ends)"
      new: "[]"
outdated-alarm-restated:
  with: [pair]
  edits:
    - file: gateway/features/alarms/pair/sharing.py
      old: "set(standby.active)"
      new: "set()"
    - file: gateway/features/alarms/service.py
      old: "(is_standby or is_paused)"
      new: "is_standby"
outdated-totals-stay-good:
  with: [pair]
  edits:
    - file: gateway/runtime/calculated_state.py
      old: " or not self._gate.has_current_totals"
      new: ""
windows-not-shared:
  with: [pair]
  edits:
    - file: gateway/runtime/window_state.py
      old: "else PairedWindows"
      new: "else TimeWindows"
empty-newcomer-publishes:
  with: [pair]
  edits:
    - file: gateway/features/redundancy/role/place.py
      old: "is_newcomer = self._file.read()"
      new: "is_newcomer = False"
    - file: gateway/runtime/calculated_state.py
      old: " or not self._gate.has_current_totals"
      new: ""
stalled-total-adopted:
  with: [pair]
  edits:
    - file: gateway/features/redundancy/sharing/totals.py
      old: "is_current or self._stopped_ns is None"
      new: "is_current"
outranked-results-ignored:
  with: [pair]
  edits:
    - file: gateway/features/redundancy/sharing/windows.py
      old: "elif is_newer:"
      new: "elif False:"
isolated-results-not-shared:
  with: [pair]
  edits:
    - file: gateway/features/redundancy/sharing/windows.py
      old: "and gate.has_current_totals"
      new: "and False"
