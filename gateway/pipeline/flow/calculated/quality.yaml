# Features of calculated tags, and the tests that prove them.
# docs/development/quality-sheets.md describes the fields.
protocol: "calculated tags"
stack: {status: done, how: "custom; see docs/development/translation.md"}

figures:
  a tag sees only whole scans: {status: done, proof: [tests/pipeline/flow/calculated/test_instant_model.py]}
  events of several devices with the same time are one instant:
    status: done
    proof: [tests/pipeline/flow/calculated/test_instant_model.py, tests/pipeline/flow/calculated/test_joint_events.py, tests/simulation/gateway/test_summed_messages.py]
  a reload publishes no unchanged result again: {status: todo, kind: defect, why: "after a device's calculated tags are reordered, they are published again with the time of the reload, although no message came"}
  a tag learns how far apart such events arrive: {status: done, proof: [tests/pipeline/flow/calculated/test_joint_events.py::test_a_tag_learns_how_far_apart_the_events_of_one_time_arrive]}
  a scan between such events follows them: {status: done, proof: [tests/pipeline/flow/calculated/test_joint_events.py::test_a_scan_between_the_events_of_one_time_follows_them]}
  events with the same time are one instant in any order of arrival:
    status: done
    proof: [tests/pipeline/flow/calculated/test_instant_model.py, tests/pipeline/flow/calculated/test_joint_events.py::test_another_event_between_the_events_of_one_time_follows_them]
  so they are however far apart they arrive:
    status: exempt
    risk: wrong
    when: "Events with the same time are calculated one after the other if they arrive further apart than the tag has [learned to wait](../connect/tags.md#when-a-tag-is-calculated) since the start, which is at most 1 s. A sum or group signal then shows the state between them as good, and can trigger a record."
    remedy: "Give the alarm an `on_delay`. Send a device's values that belong together in one message."
    why: "no event says that another will follow, and a longer wait would delay alarms"
  so they are if a scan, a response, a replay or an inner total comes between them: {status: done, proof: [tests/pipeline/flow/calculated/test_whole_instants.py]}
  so they are if a record reads the tag, or has it as its trigger: {status: done, proof: [tests/features/records/test_waiting_tags.py]}
