# Features of writes and of the pulses that the gateway times, in any driver, and the tests that prove them.
# docs/development/quality-sheets.md describes the fields.
protocol: "writes and timed pulses"
stack: {status: done, how: "custom; see docs/send/commands.md"}

lost packets:
  a write that was given up is not resent, also after a kill or a freeze: {status: done, proof: [tests/aio/test_device_socket.py]}
  a partner waits until the former active gateway's writes have expired: {status: done, proof: [tests/features/redundancy/test_pair_late_writes.py, tests/features/redundancy/test_pair_outputs.py]}
  recalling a write that has left the machine:
    status: exempt
    risk: write
    when: "A router, radio modem or serial device server can hold a command during an outage, and deliver it after the gateway has reported `unknown` or sent a newer one."
    remedy: "Turn off the device server's buffering across disconnections. Where a late write is dangerous, let the device check a sequence number or the command's age."
    why: "no protocol can take back a request that another machine has accepted"
  recalling a write from the kernel's ARP queue: {status: exempt, why: "a reset does not clear that queue; the outcome is `unknown`, and the order is kept; see docs/send/commands.md"}
  a write behind a lost read gets its whole timeout: {status: done, proof: [tests/aio/test_device_socket.py]}
  the end of a pulse never follows a newer command: {status: done, proof: [tests/system/cuts/test_pulses.py, tests/simulation/gateway/test_late_writes.py, tests/drivers/test_controller_pulses.py]}
  an end that waits behind a lost read at a stop: {status: done, proof: [tests/drivers/test_controller_pulses.py::test_a_stop_sends_an_end_that_waits_behind_a_lost_read]}
  an end that cannot be delivered at a stop:
    status: exempt
    risk: write
    when: "If the gateway stops during a pulse and the device does not respond within 6 s, the output stays on until the gateway or its partner runs again. The log says so."
    remedy: "Start the gateway again, or use a timer in the device."
    why: "a copy that stayed in the kernel could undo a later command"

pulses:
  a recipe that pulses a bit and then writes its word is rejected beforehand: {status: todo, kind: defect, why: "if the pulse has not ended at the word's turn, the recipe stops there as `unknown` and lists what was written; only a repeat of the pulsed tag is rejected in advance"}
  a pulse ends after an outage, an inhibit, a reload or a kill: {status: done, proof: [tests/drivers/modbus/polling/test_pulses.py, tests/drivers/test_controller_pulses.py]}
  an end whose address has lost its meaning is held, with an alarm: {status: done, proof: [tests/drivers/s7/test_s7_downloads.py]}
  a held end follows the `uid` of a tag that is both moved and renamed: {status: done, proof: [tests/drivers/s7/test_s7_downloads.py]}
  a pulse ends on time without the gateway:
    status: exempt
    risk: write
    common: "Pulses"
    when: "The gateway ends a pulse with a second write. The pulse lasts longer on a busy link, and while the gateway or the connection is down."
    remedy: "Where that is dangerous, use a timer in the device, as DNP3 outputs do."
    proof:
      - tests/drivers/dnp3/polling/test_dnp3_driver_interop.py::test_outputs_are_controlled_as_configured_and_rejections_reported
  another gateway of a cluster ends a pulse:
    status: exempt
    risk: write
    when: "In a cluster without a redundant pair, no other gateway ends the pulse of one that has failed. The output stays on until that gateway returns."
    remedy: "Use a timer in the device, or a [redundant pair](../gateways/redundancy.md)."
    why: "only the gateways of a pair have the same links and take over each other's outputs"
  ending a stored pulse on a link whose devices are all disabled:
    status: exempt
    risk: write
    when: "An interrupted pulse is not ended while all devices of its link are disabled. The output stays on, and health warns."
    remedy: "Enable a device of that link."
    why: "the link is closed, so that nothing is written during work on the device"
