# Features of calculated tags, and the tests that prove them.
# docs/development/quality-sheets.md describes the fields.
protocol: "calculated tags"
stack: {status: done, how: "custom; see docs/development/translation.md"}

figures:
  a tag sees only whole scans: {status: done, proof: [tests/pipeline/flow/calculated/test_instant_model.py]}
  events of several devices with the same time are one instant:
    status: todo
    kind: defect
    risk: wrong
    when: "Events with the same time are calculated one after the other if they come from different devices or in separate messages. A sum or group signal shows the state between them as good, which can raise an alarm and enter a window or a total."
    remedy: "Give the alarm an `on_delay`. Send values that belong together in one message of one device."
    why: "events never wait for other devices"
