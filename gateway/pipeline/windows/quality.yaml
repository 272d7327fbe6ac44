# Features of figures that are calculated from windows, and the tests that prove them.
# docs/development/quality-sheets.md describes the fields.
protocol: "time windows"
stack: {status: done, how: "custom; see docs/development/translation.md"}

figures:
  good results agree with the complete series: {status: done, proof: [tests/pipeline/windows/test_span_model.py]}
  windows equal their reference model for every packing, or are marked after an interruption: {status: done, proof: [tests/pipeline/windows/test_window_model.py]}
  a delivered so_far value does not go back after a power cut: {status: done, proof: [tests/simulation/gateway/test_delivered_totals.py::test_a_delivered_total_never_goes_back]}
  the state of every window is committed with its result:
    status: exempt
    risk: lost
    when: "After a crash, a count or peak can fall back by up to a minute, marked as partial. This applies to a `delta` of several meters, to windows of it, and to sites with over about 200 tags or 50 devices with `so_far`, `late`, `while` or inner windows."
    remedy: "For billed demand, take the peak from the history of the inner window."
    why: "each result would write the state again, which wears the card; what falls back is marked"
    proof: [tests/pipeline/windows/test_uncommitted_windows.py]
  a backlog or an earlier gap is not hidden by a restart:
    status: done
    proof:
      - tests/pipeline/windows/test_marks_and_alarms.py::test_a_backlog_after_a_kill_gives_no_wrong_and_good_span
      - tests/pipeline/windows/test_marks_and_alarms.py::test_the_history_of_a_restart_hides_no_earlier_gap
  a correction is not taken back after a power cut: {status: done, proof: [tests/pipeline/windows/test_continuity.py::test_a_kill_takes_back_no_finished_span]}
  a delayed event takes effect at its own time, or marks its span: {status: done, proof: [tests/pipeline/windows/test_doubtful_input.py]}
  a span includes the events that arrive after its end without late:
    status: exempt
    risk: wrong
    when: "Without `late`, a span is reported at its end, as good, without the events that are still under way. A delay that a device has regularly, or that grows by at most a second, can shift its events unmarked, up to their arrival."
    remedy: "Use `every` with `late`."
    why: "a silent device may have nothing to report, and a constant delay gives the same timestamps as a slow clock"
  a window sees the values that its tag showed, also with late: {status: done, proof: [tests/pipeline/windows/test_shown_values.py]}
  results of one instant take effect together: {status: done, proof: [tests/pipeline/windows/test_span_figures.py::test_results_of_one_instant_are_not_mixed_with_older_ones]}
  a window of a window with the same device and spans: {status: done, proof: [tests/pipeline/windows/test_span_figures.py::test_window_of_a_window_in_the_same_device_has_the_same_span]}
  a rolling sum always has the same number of inner spans: {status: done, proof: [tests/pipeline/windows/test_span_figures.py::test_rolling_sum_always_has_the_same_number_of_spans]}
  a calculated tag gets the span of a crash: {status: done, proof: [tests/pipeline/windows/test_span_figures.py::test_span_of_a_crash_counts_if_it_is_reported_after_a_newer_one]}
  a reload, restart or takeover gives the result of an uninterrupted run, or a marked one: {status: done, proof: [tests/pipeline/windows/test_continuity.py::test_a_result_is_that_of_an_uninterrupted_run_or_marked]}
  a total counts the step of a polled input across a restart: {status: done, proof: [tests/pipeline/windows/test_continuity.py::test_a_result_is_that_of_an_uninterrupted_run_or_marked]}
  a total counts the step of polled and reported inputs across a restart:
    status: done
    proof:
      - tests/pipeline/windows/test_continuity.py::test_a_result_is_that_of_an_uninterrupted_run_or_marked
      - tests/pipeline/flow/calculated/test_edge_counters.py::test_a_total_of_reported_readings_counts_the_step_across_a_restart_once
  an older reading that nothing identifies:
    status: exempt
    risk: wrong
    when: "An older reading without a device time that a broker or server sends again reaches `prev(tag)`, unless it is retained and lower, or has one of the tag's last 24 values and arrives within 10 s of the device's return. A total can take it for a reset. With device times, the second of several such readings can count, but the step is marked."
    remedy: "Use `delta` with `every`, or the plain `prev + energy - prev(energy)`."
  a lower reading with an older time is no reset: {status: done, proof: [tests/pipeline/flow/calculated/test_repeats.py::test_a_lower_reading_with_an_older_time_waits_for_the_next_one]}
  an older reading without a time is no reset: {status: done, proof: [tests/pipeline/flow/calculated/test_repeats.py::test_an_older_reading_without_a_time_is_no_reset]}
  a total marks the step that it omits at a restart: {status: done, proof: [tests/pipeline/flow/calculated/test_edge_counters.py::test_a_total_that_restarts_without_its_last_reading_marks_the_step]}
  a total that comes from a backup is marked: {status: done, proof: [tests/pipeline/flow/calculated/test_edge_counters.py]}
  a meter that was stuck at 0 is replaced without a note: {status: todo, kind: defect, why: "the amounts are right, but have the note that an entry does not fit, because the readings show no step"}
  a right count of edges is not marked: {status: todo, kind: defect, why: "it is marked if two stages rise while a third input is bad"}
  a total marks its step across a gap, and so does its delta: {status: done, proof: [tests/pipeline/windows/test_gaps_of_totals.py]}
  a total with dt stays marked after it has omitted time:
    status: exempt
    risk: lost
    when: "A total such as `prev + power * dt` omits the time of an outage or a restart. Only its first result afterwards is marked, so a receiver that misses that result gets a low and good difference."
    remedy: "Use `delta` in a window or in the history, or `total`. They mark such a span as partial."
    why: "a total never ends, so its mark would never end either"
    proof: [tests/pipeline/windows/test_continuity.py::test_each_step_of_an_integral_is_that_of_an_uninterrupted_run_or_marked]

counters:
  a span is exact, or else marked: {status: done, proof: [tests/pipeline/windows/test_consumed.py, tests/pipeline/windows/test_monthly_meters.py]}
  open spans continue across an upgrade, a rollback and a mixed pair: {status: done, proof: [tests/pipeline/windows/test_counters_across_releases.py]}
  the jump of a meter beside prev or dt makes the span partial: {status: done, proof: [tests/pipeline/windows/test_summed_meters.py::test_a_jump_beside_prev_or_dt_makes_the_span_partial]}
  a sum of inner spans leaves an earlier outage out of its alarm: {status: done, proof: [tests/pipeline/windows/test_meter_recipes.py::test_an_earlier_outage_raises_an_alarm_of_outer_spans_only_with_proof]}
  an estimate ends no rate alarm: {status: done, proof: [tests/pipeline/windows/test_meter_recipes.py::test_an_estimate_ends_no_rate_alarm]}
  a DNP3 master gets exact or marked days: {status: done, proof: [tests/pipeline/windows/test_monthly_meters.py::test_a_dnp3_master_gets_exact_or_marked_days]}
  a sum of inner spans remembers an earlier outage across a restart or takeover: {status: done, proof: [tests/pipeline/windows/test_continuity.py::test_a_sum_remembers_that_it_contains_an_earlier_outage]}
  a later standby and a sum with late know of that outage:
    status: done
    proof: [tests/pipeline/windows/test_continuity.py::test_a_standby_that_started_later_learns_of_the_outage, tests/pipeline/windows/test_continuity.py::test_a_sum_with_late_remembers_the_outage]
  a sliding delta alarms after an outage only with proof: {status: done, proof: [tests/pipeline/windows/test_marks_and_alarms.py::test_a_sliding_delta_alarms_after_an_outage_only_with_proof]}
  a backlog raises no alarm of a delta: {status: done, proof: [tests/pipeline/windows/test_marks_and_alarms.py::test_a_backlog_gives_no_wrong_and_good_span_and_no_alarm]}
  a leak within a backlog raises the alarm of a delta: {status: done, proof: [tests/pipeline/windows/test_buffered_leaks.py]}
  a backlog is marked although its device was never lost: {status: done, proof: [tests/pipeline/windows/test_buffered_leaks.py::test_a_backlog_is_marked_although_its_device_was_never_lost]}
  a leak within a backlog raises every alarm:
    status: exempt
    risk: lost
    when: "Without `late`, buffered readings count in the span in which they arrive, which is marked. A leak among them raises the alarm of the `delta`, and of tags that use only it. Other tags and windows see the average of the outage."
    remedy: "Use `every` with `late`."
    why: "the spans in which they belong have been published"
  a crash in the first minute raises no alarm of a delta: {status: done, proof: [tests/pipeline/windows/test_doubtful_input.py::test_a_meter_that_reads_zero_across_an_early_crash_raises_no_alarm]}
  a dropout across a crash raises no alarm without a saved reading:
    status: exempt
    risk: wrong
    when: "If a meter wrongly reads 0 and no other reading of it was ever saved, its whole reading counts when it returns. The first reading is saved within about a second. The result is marked, but can raise a `high` alarm."
    remedy: "Set `invalid: [0]` on a counter that is never really 0."
    why: "a leak on a meter at 0 gives the same readings"
  a sum of inner spans raises no alarm after a crash:
    status: done
    proof:
      - tests/pipeline/windows/test_marks_and_alarms.py::test_a_sum_of_inner_spans_alarms_after_a_crash_only_with_proof
      - tests/pipeline/windows/test_marks_and_alarms.py::test_a_span_that_the_history_completes_after_a_crash_knows_of_its_outage
  a too fast rise of one summed meter is marked: {status: done, proof: [tests/pipeline/windows/test_marks_and_alarms.py::test_a_too_fast_rise_marks_a_sum_as_it_marks_its_meter]}
  a too fast rise of a summed meter is marked before it has shown its pace: {status: done, proof: [tests/pipeline/windows/test_marks_and_alarms.py::test_a_too_fast_rise_marks_a_sum_before_its_meter_has_shown_a_pace]}
  an extreme counts the bound that its input showed: {status: done, proof: [tests/pipeline/windows/test_marks_and_alarms.py::test_an_extreme_includes_the_bound_that_its_input_showed]}
  known inputs raise the alarm of a window, but do not end it: {status: done, proof: [tests/pipeline/windows/test_doubtful_input.py::test_known_inputs_raise_the_alarm_of_a_window_but_do_not_end_it]}
  an expression within a window counts a bound:
    status: done
    proof: [tests/pipeline/windows/test_arguments.py::test_a_condition_counts_while_the_known_inputs_settle_it, tests/pipeline/windows/test_arguments.py::test_a_bound_raises_only_the_alarm_that_it_justifies]
  a count of an expression includes every older event:
    status: done
    proof: [tests/pipeline/windows/test_window_model.py, tests/pipeline/windows/test_arguments.py::test_a_count_includes_the_events_that_do_not_change_its_argument]
  a tag with prev knows of that outage: {status: done, proof: [tests/pipeline/windows/test_marks_and_alarms.py::test_a_tag_with_prev_alarms_after_an_outage_only_with_proof]}
  an average, count or latch with prev keeps no estimate: {status: done, proof: [tests/pipeline/windows/test_estimates_in_prev.py]}
  a meter whose first reading is a wrong 0 is recognised:
    status: done
    proof: [tests/core/test_meter.py::test_a_total_that_only_rises, tests/pipeline/journal/queries/test_meter_pace.py::test_a_first_reading_of_zero_is_left_out_if_the_pace_contradicts_it]
  several wrong readings in a row are recognised:
    status: done
    proof: [tests/core/test_meter.py::test_the_rule_counts_what_the_true_readings_give, tests/pipeline/journal/queries/test_meter_pace.py::test_wrong_readings_across_several_days_count_on_none_of_them]
  a sliding delta is right after any number of jumps:
    status: done
    proof: [tests/core/test_meter.py::test_a_window_counts_the_same_in_any_grouping, tests/pipeline/windows/test_counters.py::test_a_sliding_window_stays_right_after_many_dropouts]
  wrong readings that rise like a counter are recognised:
    status: exempt
    risk: wrong
    when: "Wrong readings count, as an estimate, if they rise by similar steps on a meter under 1,000 counts, as in 413, 8,123, 16,000, 413, or to the very same reading under 10,000, as in 4,000, 0, 2,000, 4,000. So do four or more in a row, or two that are within 4 % of each other, if they rise by an eighth of the jump. On a meter that shows 0 or under 100 counts, two different ones in a row can count too. A wrong first 0 is recognised only on a meter of 1,000 counts or more."
    remedy: "Give the tag a `range`. For a bill, [leave out that day](../operate/consumption.md#entries) and add \"same meter\"."
    why: "a counter that is reset after a few readings has the same ones"
  a day or batch that is counted in one step is right or marked:
    status: done
    proof:
      - tests/pipeline/windows/test_restarting_counters.py::test_a_day_that_is_counted_in_one_step_is_right_or_marked
      - tests/pipeline/flow/test_resettable_counters.py::test_a_return_is_flagged_if_the_counter_can_count_that_much_in_a_period
  a counter that restarts is told from a dropout:
    status: exempt
    risk: lost
    when: "A daily or batch counter that goes from about 0 to about its previous total in one step looks like the end of a dropout. A window or served counter then lacks that day or batch. It is marked only if the counter, or the sum that contains it, was lately seen to count a quarter of that within one span."
    remedy: "Use the device's lifetime counter, or a shorter `scan`."
    why: "a meter with a dropout gives the same readings"
  a latch keeps a trip while another input is bad: {status: done, proof: [tests/pipeline/flow/calculated/test_group_alarms.py::test_a_latch_without_an_alarm_keeps_a_trip_while_another_input_is_bad]}
  alarms that the known inputs do not settle:
    status: exempt
    risk: lost
    when: "While an input is bad, a calculated tag raises no `rate` alarm."
    remedy: "Use [`usable`](../connect/tags.md#bad-inputs), as in `max(usable(oven-*/temp))`."
  a span that ends just after a crash has the rise of the downtime:
    status: todo
    kind: defect
    why: "if the gateway returns less than a second before a span ends, its `delta` can lack that rise, and is partial"
  a wrong reading at the end of a period is recognised:
    status: exempt
    risk: wrong
    when: "If the last reading of a period is wrong by less than 4 %, its figure is exact, and the next period has the correction as an estimate. A window that has ended keeps a wrong last reading of any size."
    remedy: "Check the period before an estimate with the reason that the reading jumped."
    why: "only the next reading shows it, and to wait for that would make every meter's query read on"
  every reset of a total that may fall is recognised:
    status: exempt
    risk: wrong
    when: "If a total that may fall is reset, and is next read at more than a tenth of its old value, the fall counts as exact."
    remedy: "Use the meter's separate import and export totals, or follow [Replace a meter](../operate/consumption.md#replace-a-meter) for the reset."
    why: "a meter that has counted down gives the same readings"
  a jump of one summed meter makes the span partial: {status: done, proof: [tests/pipeline/windows/test_span_figures.py::test_dropout_and_recovery_of_one_summed_meter_are_partial]}
  a dropout of a summed meter is remembered across a restart: {status: done, proof: [tests/pipeline/windows/test_summed_meters.py::test_good_spans_have_the_true_consumption]}
  array elements and meters multiplied by a tag are checked separately: {status: done, proof: [tests/pipeline/windows/test_summed_meters.py::test_good_spans_have_the_true_consumption]}
  a changed factor or condition within a sum makes the span partial: {status: done, proof: [tests/pipeline/windows/test_summed_meters.py::test_a_changed_factor_is_left_out]}
  meters behind bit operators are corrected separately: {status: done, proof: [tests/pipeline/windows/test_summed_meters.py::test_the_reset_of_any_term_is_corrected]}
  the increase during an outage raises no high alarm: {status: done, proof: [tests/pipeline/windows/test_meter_recipes.py]}
  a dropout is remembered after a crash: {status: done, proof: [tests/pipeline/windows/test_interruptions.py::test_a_dropout_is_remembered_after_a_crash]}
  over remembers the dropout of a single counter across a restart: {status: done, proof: [tests/pipeline/windows/test_summed_meters.py::test_over_remembers_a_dropout_across_a_restart]}
  spans that lie entirely within a dropout are partial:
    status: exempt
    risk: wrong
    when: "While a meter wrongly reads 0, a window's spans that lie entirely within that time have a good `delta` of 0. The history marks them."
    remedy: "Set `invalid: [0]` on a counter that is never really 0."
    why: "until the meter recovers, it cannot be told from an idle meter that was reset"
  a backfill after a restart is in order if the clock was behind by less than an hour: {status: done, proof: [tests/pipeline/windows/test_counters.py::test_a_backfill_that_repeats_saved_readings_counts_them_once]}
  the step to a changed input is left out: {status: done, proof: [tests/pipeline/windows/test_span_model.py::test_only_the_step_to_a_changed_input_is_left_out, tests/runtime/test_changed_inputs.py]}
  a span keeps its count when its input gets another unit: {status: done, proof: [tests/runtime/test_changed_inputs.py::test_a_span_follows_a_new_unit_without_a_history, tests/pipeline/windows/test_unit_changes.py]}
  over and the span of an expression are converted to another unit:
    status: todo
    kind: defect
    why: "they start again, and are partial unless the history can convert their values"
  a scale or host that changes together with the upgrade from 0.3.0 is detected: {status: todo, kind: defect, why: "only the tag addresses and units of its spans can be compared; see docs/operate/upgrading.md"}
  a plug-in's own keys of a tag count as a change: {status: done, proof: [tests/pipeline/windows/test_input_origins.py::test_any_key_of_a_plugin_is_part_of_its_scaling]}
  a plug-in's own keys of a device count as a change:
    status: exempt
    risk: wrong
    when: "If a driver plug-in scales values by a key of the device or link, not of the tag, the step to a new setting can count as consumption."
    remedy: "Use the tag's `scale`, or have the plug-in return that key from the device's `field_address`."
    why: "most such keys are timeouts and passwords, whose change must cost no step"
  starts counts every replayed event: {status: todo, kind: defect, why: "the result is partial, and lacks events that arrive after the outage was filled; with late, a restart ends the correction of finished spans"}
  repeated events and retained messages count once: {status: done, proof: [tests/pipeline/flow/calculated/test_repeats.py]}
  what a frozen meter has counted belongs to the days before its replacement:
    status: done
    proof: [tests/features/consumption/test_entries.py::test_what_a_frozen_meter_has_counted_belongs_to_the_days_before_its_replacement]
  a replacement marks all periods in which the reading was frozen:
    status: done
    proof: [tests/features/consumption/test_entries.py::test_a_replacement_marks_each_day_since_the_value_froze]
  a renamed input costs no step:
    status: done
    proof: [tests/pipeline/windows/test_continuity.py::test_a_total_keeps_the_step_when_its_input_is_renamed]
  a changed write address costs no step: {status: done, proof: [tests/runtime/test_changed_inputs.py::test_another_write_address_costs_no_step]}
  open windows are joined after a late answer to an ambiguous edit:
    status: todo
    kind: defect
    why: "after a start with such an edit they begin again, and are partial until their span ends"
  a corrected unit label leaves the earlier count unconverted: {status: done, proof: [tests/runtime/test_changed_inputs.py::test_a_unit_that_was_only_a_wrong_label_converts_nothing]}
  a corrected unit label leaves a total with prev unconverted: {status: done, proof: [tests/pipeline/windows/test_continuity.py::test_a_corrected_unit_label_leaves_a_total_unconverted]}
  a replaced meter at the same address is detected:
    status: exempt
    risk: wrong
    common: "Replaced meters"
    when: "If the new meter has the same address and a higher reading, the difference counts as consumption. It is marked only if it is far more than the meter usually counts."
    remedy: "Follow [Replace a meter](../operate/consumption.md#replace-a-meter)."
    proof:
      - tests/system/test_common_limits.py::test_an_offset_keeps_the_reading_of_a_used_meter_out_of_the_consumption
  a sum of spans is exact across an outage inside it:
    status: todo
    kind: defect
    why: "the estimates of the inner spans add up exactly, but the sum is marked partial; `delta` with the longer span is exact"
  windows of windows continue across a restart: {status: done, proof: [tests/pipeline/windows/test_meter_recipes.py::test_a_restart_within_an_inner_span_leaves_windows_of_windows_exact]}
  a window and the history judge the same delta alike:
    status: todo
    kind: defect
    proof: [tests/pipeline/windows/test_same_aggregates.py::test_windows_history_and_opc_ua_agree]
    why: "a window marks some spans that are right, because only the history has the times of the readings and can revise a span"
