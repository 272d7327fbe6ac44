# Features of the history, and the tests that prove them.
# docs/development/quality-sheets.md describes the fields.
protocol: "journal segments, rewritten by tag after delivery"
stack: {status: done, how: "custom; see docs/development/history.md"}

compaction:
  results are identical before and after: {status: done, proof: [tests/pipeline/journal/columnar/test_columnar_identity.py]}
  an estimated consumption is identical before and after:
    status: todo
    kind: defect
    why: "if a reading keeps jumping, the estimate can depend on where the replay begins, and a compacted file is replayed from its start. Both results are marked as estimates"
  a power failure at any point loses nothing: {status: done, proof: [tests/pipeline/journal/columnar/test_columnar_safety.py::test_power_failure_at_any_point_loses_nothing]}
  damage is detected and reported as a gap: {status: done, proof: [tests/pipeline/journal/columnar/test_columnar_safety.py::test_any_flipped_bit_in_a_columnar_segment_is_harmless_or_a_reported_gap]}
  a few waiting records stop neither compaction nor expiry: {status: done, proof: [tests/pipeline/journal/columnar/test_columnar_backlog.py]}
  history behind a waiting record gives way on a completely full disk: {status: todo, kind: defect, why: "copying the record needs free space; polling pauses instead"}
  removed uplinks leave nothing in memory: {status: todo, kind: defect, why: "one that nothing replaces keeps its entry in the stored assignment"}
  the plant demo allows for values that only the history records again: {status: done, proof: [tests/features/demo/test_plant_run.py::test_values_that_only_the_history_records_again_are_not_missing]}
  a removed rule without records gives no warning: {status: todo, kind: defect, why: "if its uplink is removed too, the log can warn of a backlog with `records_max=0`"}
  mostly undelivered segments are not compacted: {status: done, proof: [tests/pipeline/journal/columnar/test_columnar_safety.py::test_undelivered_segments_are_not_compacted]}
  nothing is compacted while an update can roll back: {status: done, proof: [tests/pipeline/journal/columnar/test_columnar_process.py::test_probation_of_a_fleet_release_ends_when_it_is_confirmed]}
  a card image starts with another epoch at each boot, although the clock repeats: {status: done, how: "by a random skip", proof: [tests/runtime/test_state_going_back.py::test_boots_from_one_image_repeat_no_epoch_although_the_clock_repeats]}
  a restored card image never repeats an epoch:
    status: exempt
    risk: lost
    when: "If an old image starts before its clock is right, or within 11 days of a `gateway restore`, about one start in 1,000 reuses an epoch. Receivers then drop that run's values as duplicates. This is likely if the state is copied back without a reboot while its epoch is ahead of the clock, or if a wrong clock is trusted."
    remedy: "Use `gateway backup` and `gateway restore` instead of images, or fit a clock with a battery."
    why: "the card and the clock are the same as at the image's first start, so only chance can give other numbers, and an epoch has 32 bits; counting from a random number, as in memory, would cost every such start its `committed` status and short numbers"
  a restore warns of a snapshot that is older than a backup of the same run: {status: done, proof: [tests/runtime/test_state_going_back.py::test_restore_warns_on_a_snapshot_of_the_same_run]}
  a restore replaces such a snapshot:
    status: todo
    kind: defect
    risk: lost
    when: "If you go back to a snapshot of a running machine, and restore a later backup of the same run, the snapshot's values, totals and alarms stay. `restore` warns about this."
    remedy: "Move the directory `journal` out of the state directory, and restore again."
    why: "a power cut just after the backup looks the same, and then the machine's later data must stay"
  the history labels the gap of every restore: {status: todo, kind: defect, why: "if the first start is more than 11 days after the restore, the gap's reason is that the gateway was off"}
  bounded memory: {status: done, proof: [tests/pipeline/journal/columnar/test_columnar_retention.py::test_transposition_holds_a_bounded_number_of_samples]}
  hourly aggregates include a rename that was undone:
    status: todo
    kind: defect
    risk: lost
    when: "If you rename a tag without `uid` and undo that within a day, its values from that time can be missing from the hourly aggregates that outlast `keep`."
    remedy: "Rename in the console or with `gateway rename`."

queries:
  only the requested tags are read from compacted files: {status: done, proof: [tests/pipeline/journal/columnar/test_columnar_retention.py::test_query_reads_only_its_own_tags]}
  hourly aggregates serve long ranges: {status: done, proof: [tests/pipeline/journal/columnar/test_columnar_retention.py::test_hourly_spans_use_the_aggregates_and_not_the_values]}
  aggregates outlive the values: {status: done, proof: [tests/pipeline/journal/columnar/test_columnar_retention.py::test_aggregates_outlive_the_values_and_then_expire]}
  a trend costs at most five times the CPU time of VictoriaMetrics: {status: todo, kind: defect, why: "each span of each tag is computed in Python; docs/performance.md has the figures"}
  the cost of a trend is independent of the other tags: {status: todo, kind: defect, why: "the newest segment is decompressed whole, and a larger site has more files for the same range"}
  the work for many pages of aggregates grows with the rows: {status: done, proof: [tests/pipeline/journal/columnar/test_query_shortcuts.py::test_the_work_for_many_pages_grows_with_the_rows]}
  delta does not count a corrected scale, unit, address or expression: {status: done, proof: [tests/runtime/test_history_redefinitions.py, tests/features/dashboards/test_totals.py::test_a_corrected_input_gives_no_false_total_of_a_calculated_counter]}
  delta across a correction that 0.6.0 or earlier recorded while the clock was wrong:
    status: exempt
    risk: wrong
    when: "The history can count the step of a scale or address that was changed under 0.6.0 or earlier while the clock was wrong."
    remedy: "[Leave out that day](../operate/consumption.md#entries)."
    why: "those releases located a correction only by its wall-clock time"
  restarts, old events and quiet devices give the same spans in any range: {status: done, proof: [tests/pipeline/journal/queries/test_any_range.py, tests/pipeline/journal/columnar/test_events_after_restart.py::test_no_range_changes_a_span_before_or_after_compaction]}
  a span that mixes two periods after the clock was set back is partial: {status: done, proof: [tests/pipeline/journal/queries/test_any_range.py::test_a_good_span_has_one_period_although_the_clock_was_set_back]}
  time that the clock has shown twice is marked in any query: {status: done, proof: [tests/pipeline/journal/queries/test_any_range.py::test_a_good_span_has_one_period_although_the_clock_was_set_back]}
  an old event replaces no value after the clock was set back: {status: done, proof: [tests/pipeline/journal/queries/test_any_range.py::test_a_good_span_has_one_period_although_the_clock_was_set_back]}
  repeated time is marked although a query reads only one of its periods: {status: done, proof: [tests/pipeline/journal/queries/test_any_range.py::test_no_span_is_good_whose_time_the_clock_has_shown_twice]}
  aggregates of a tag that has not changed for longer than keep: {status: done, proof: [tests/runtime/test_history_of_quiet_tags.py]}
  consumption is right or marked, from values and from hourly aggregates: {status: done, proof: [tests/pipeline/journal/queries/test_monthly_bill.py]}
  functions other than delta on expired values: {status: exempt, why: "they need the recorded values; the query is rejected with the earliest possible start"}
  the cost of a year's consumption is independent of the other tags: {status: todo, kind: defect, why: "files of aggregates are not merged, and a site that records over 35 values a second has more than one a day"}
  reading the files (--state) while many segments are being compacted: {status: todo, kind: defect, why: "the query fails with a message after five attempts; query the running gateway instead"}
  a record's first counter value is compared with an acknowledgement that has its own topic: {status: done, proof: [tests/simulation/gateway/test_message_handshake.py::test_a_first_counter_waits_for_the_acknowledgement_tag]}
  a value ends when it is no longer polled or recorded: {status: done, proof: [tests/runtime/test_history_ends.py]}
  a value ends when one reload renames its tag and stops recording it: {status: done, proof: [tests/runtime/test_history_ends.py::test_a_value_ends_when_one_reload_renames_its_tag_and_stops_recording_it]}
  the console accepts a late answer to an ambiguous edit without another edit: {status: todo, kind: defect, why: "it asks only in the review of a draft; to join the history, run `gateway changed` or type the uid keys"}
  constant memory on Python 3.12.0 to 3.12.6: {status: todo, kind: defect, why: "pathlib interns each new file name, and these versions never free it: about 110 bytes per name"}
  delta recognises a dropout that began before the range: {status: done, proof: [tests/pipeline/journal/queries/test_monthly_bill.py::test_a_day_is_right_or_marked_if_it_is_queried_alone]}
  delta across the marked step of a calculated total is an estimate: {status: done, proof: [tests/pipeline/journal/queries/test_meter_pace.py::test_a_day_in_which_a_calculated_total_has_missed_input_is_an_estimate]}
  removed, stuck and calculated meters are right or marked: {status: done, proof: [tests/features/consumption/test_changed_meters.py]}
  a calculated meter is checked against inputs that it no longer uses:
    status: exempt
    risk: wrong
    when: "The history can count the reset of a calculated tag's former input, if the tag has no `meter` key, or was changed under 0.6.0 or earlier."
    remedy: "Check the rows of the inputs on the Consumption page."
  every removed meter is listed: {status: todo, kind: defect, why: "one that an earlier release removed, or that was removed before a rollback, is only in `gateway history`; the menu hides the page once no meter is configured"}
  with entries, each tenant's bill is what that tenant consumed: {status: done, proof: [tests/features/consumption/test_tenant_bills.py, tests/console/operating/test_tenant_bills_page.py]}
  a used meter is marked although the same query has days of far too high readings: {status: done, proof: [tests/features/consumption/test_tenant_bills.py, tests/pipeline/journal/queries/test_meter_pace.py]}
  a bill has the entered or nearest reading at each boundary: {status: done, proof: [tests/features/consumption/test_sheets.py, tests/features/consumption/test_entries.py]}
  a new meter's first reading is checked even if the entry precedes its recorded readings: {status: todo, kind: defect, why: "one that is too high is found later, but one that is too low is used; enter it again once the meter is read"}
  a sheet has the readings from before a change of the CT ratio: {status: todo, kind: not-planned, why: "earlier ratios are not stored, so it has only their dates and the consumption; see docs/start/unsupported.md"}
  a sheet has the readings of a removed meter without its CT ratio: {status: todo, kind: defect, why: "its ratio is not stored, so they include it; the consumption is right"}
  a day whose values have expired names the real time of its readings: {status: todo, kind: defect, why: "it uses the last earlier reading, and names midnight"}
  an import of readings skips no sheet with numbers: {status: done, proof: [tests/features/consumption/test_sheets.py::test_a_further_sheet_with_numbers_but_no_header_adds_nothing]}
  a slip in a meter's second reading by hand is rejected: {status: exempt, why: "two readings give no pace to compare with, so only a tenfold rise from 10 or more is rejected; see docs/operate/consumption.md"}
  a bill dates past readings by the scan or `stale_after` that the tag had then: {status: todo, kind: defect, why: "it uses the current setting, and takes a removed meter as read continuously"}
  the entries of meters apply to `gateway history --state`: {status: todo, kind: defect, why: "it reads only the journal; query the running gateway instead"}
  the unit check judges every constant factor: {status: todo, kind: not-planned, why: "`* 0.5` on Wh in a sum of kWh may be a share or a conversion with a transformer ratio of 500"}
  delta recognises a dropout of over half a year that covers the whole range: {status: done, proof: [tests/pipeline/journal/queries/test_meter_pace.py::test_a_meter_that_has_shown_zero_for_a_year_is_exact_only_if_it_never_counted]}
  the same for a meter that had counted for less than 60 days: {status: todo, kind: not-planned, why: "to read the whole history of each unused register would slow most queries"}
  a short pause of polling is a gap:
    status: todo
    kind: defect
    why: "the last values hold for as long as a live value stays good; see docs/reference/history-queries.md"
  a polled value follows a step of the clock: {status: done, proof: [tests/runtime/test_history_of_quiet_tags.py::test_an_unchanged_value_follows_a_step_of_the_clock]}
  so does a value that is only reported: {status: done, proof: [tests/pipeline/journal/queries/test_reported_values.py]}

served addresses:
  commands through a pattern wait for the answer to an ambiguous edit: {status: done, proof: [tests/pipeline/delivery/served/test_unanswered_edits.py]}
  waiting events keep their addresses until an ambiguous edit is answered: {status: done, proof: [tests/pipeline/delivery/served/test_unanswered_edits.py]}
  waiting values keep their names until an ambiguous edit is answered:
    status: done
    proof: [tests/pipeline/delivery/test_changes.py, tests/simulation/gateway/stories/variable_deleted_while_stopped.yaml]
  queued events follow a restore that undoes a rename without uid:
    status: done
    proof: [tests/simulation/gateway/test_stories.py::test_queued_events_survive_the_restore_of_a_name_that_was_used_again]
  the current values of a pattern wait for the answer to an ambiguous edit:
    status: todo
    kind: defect
    risk: wrong
    when: "Until you answer an ambiguous edit of names and addresses, a pattern serves the current value of the same address in the device. If the variables have moved, a client reads a neighbouring tag. After the answer, a control centre keeps that value until it interrogates."
    remedy: "Run `gateway addresses pin` before you edit, or [answer](../operate/changes.md#reused-names) before you reload or start."

records and rows:
  the row of a long scan that a crash interrupts is listed as a loss: {status: done, proof: [tests/simulation/gateway/test_rare_losses.py::test_the_row_of_a_scan_that_a_crash_interrupts_is_listed]}
  a record's handshake pauses at an acknowledgement that no gateway wrote: {status: done, proof: &downloads [tests/runtime/test_record_downloads.py]}
  a record's `failure` is written while its trigger cannot be seen: {status: todo, kind: defect, why: "the gateway does not know then that a record is due, so the PLC needs a timeout of its own"}
  a reinitialised block makes no record: {status: done, proof: *downloads}
  a record's handshake notices every download that moves its tags:
    status: exempt
    risk: write
    when: "If a download moves the tags of a record, and no S7 reports a new length of their data block, its handshake can overwrite another variable and store a false record. It pauses only if the acknowledgement is not a bit, and changes to a value other than 0 while the gateway runs. Any reload ends the pause, even an unrelated one."
    remedy: "Disable the device before the download, and enable it after you have corrected the addresses. With Modbus and S7, also set `expect`."
    why: "the values alone cannot be told from those of a working handshake"
  a record's handshake with a device that sends only changes continues by itself after a restart:
    status: exempt
    risk: lost
    when: "If the gateway restarts during the handshake of a record from messages, it waits until the device repeats its state, and the record is degraded. A device that gives up waiting can skip cycles."
    remedy: "Let the device repeat its state while it waits."
    why: "only a new message may cause a write"
  a waiting record that a crash may repeat is marked: {status: done, proof: [tests/simulation/gateway/test_message_records.py::test_a_silent_device_stalls_no_message_and_waiting_records_survive_a_kill]}
  a birth and its history give one row in a table: {status: done, proof: [tests/pipeline/flow/test_rows_of_messages.py::test_a_birth_stands_for_one_message_of_the_history]}
  a second record from the history after a birth is marked: {status: done, how: "with `on: rise`, the outage's earlier rises are marked too", proof: [tests/simulation/gateway/test_message_records.py::test_a_historical_rise_that_may_have_a_record_from_the_birth_is_marked]}
  a record from messages is healthy while its device is idle: {status: todo, kind: defect, why: "after a lost connection or stale_after it is degraded until the next message"}
  a cycle whose handshake is interrupted is recorded once, or its repeat is marked:
    status: done
    proof:
      - tests/features/records/test_recorder.py::test_an_interrupted_cycle_is_dropped_only_with_proof_and_otherwise_marked
      - tests/system/test_common_limits.py::test_a_unique_serial_number_stores_an_interrupted_cycle_once
  totals and counts mark what includes a possible repeat: {status: done, proof: [tests/pipeline/windows/test_doubtful_input.py::test_counts_of_a_possible_repeat_are_marked, tests/pipeline/flow/calculated/test_interrupted_instants.py]}
  servers mark a possible repeat:
    status: exempt
    risk: wrong
    when: "Servers show a value that is marked `possible-repeat` as good, so a client that counts their events can count it twice."
    remedy: "Serve a total, whose doubtful steps are marked."
    why: "the value is right, and the flags of these protocols would make a client discard it"
  every trigger is seen without a handshake:
    status: exempt
    risk: lost
    common: "Missed cycles"
    when: "Without `acknowledge`, a trigger that pulses between two scans makes no record, and a counter that moves twice makes only one."
    remedy: "Use [the handshake](../send/records.md#the-handshake)."
    proof:
      - tests/system/publishing/test_records.py::test_every_acknowledged_part_is_a_row_in_postgresql_despite_kills
  check warns if the hourly aggregates do not fit into max: {status: todo, kind: defect, why: "only `gateway plan` shows it; with 100 meters, the starter file may keep them for only 84 days"}
