# Features for boards that run a real-time operating system, and the tests that verify them.
# docs/development/quality-sheets.md describes the fields.
protocol: SMP ("mcumgr"), versions 1 and 2
stack: {status: done, how: "firmware_bridge/wire: CBOR, messages, line framing for serial ports, one request at a time", proof: [tests/firmware_bridge/wire]}

peers:
  Zephyr 4.4 as a Linux process, over UDP and a serial port: {status: done, proof: &zephyr [tests/drivers/rtos/test_rtos_zephyr.py]}
  Zephyr 4.4 with MCUboot on an emulated microbit: {status: done, proof: *zephyr}
  a physical board: {status: exempt, why: "never tested; `gateway probe rtos … selftest` checks your board in a minute"}
  Linux, with the agent: {status: done, proof: &agent [tests/firmware_bridge/test_agent.py, tests/drivers/rtos/test_rtos_agent.py]}
  smpclient and mcumgr-toolkit as clients of the agent and of the simulated board: {status: done, proof: &clients [tests/firmware_bridge/test_third_party_clients.py]}
  FreeRTOS 11.2.0 as a Linux process, with the agent in C++ firmware: {status: done, proof: &freertos [tests/firmware_bridge/test_agent_on_freertos.py]}
  FreeRTOS 11.2.0 on an emulated Cortex-M3: {status: done, how: "interrupts and a value", proof: [tests/firmware_bridge/test_agent_on_a_microcontroller.py]}
  an emulated Cortex-M3 without a third-party operating system, with the agent on its serial port: {status: done, proof: &m3 [tests/firmware_bridge/test_agent_on_a_microcontroller.py]}
  Zephyr 3.5, with the agent as a module: {status: exempt, why: "the tests use a mock (tests/firmware_bridge/test_agent_ports.py). Tested manually on 2026-12-24 over UDP with the development tree of 3.5 (3.4.99) on board native_sim_64, which is a Linux process: selftest, tasks, heap, a pool, a timer, jobs, a missed deadline, a priority inversion, points, signed writes, a buffer, leases, and that the standard SMP groups are locked without the key. Image updates were not tested"}
  Zephyr 4, with the agent as a module: {status: exempt, why: "never built with Zephyr 4: the port is based on its public headers, and runs against a mock"}
  VxWorks, QNX: {status: exempt, why: "never run on the real systems. The agent's ports are based on public manuals and headers, and run against mocks (tests/firmware_bridge/test_agent_ports.py); firmware_bridge/agent/README.md explains how to test them"}

reading:
  tasks with priority, rank, state, stack and load: {status: done, proof: *zephyr}
  firmware counters: {status: done, proof: *zephyr}
  memory pools: {status: done, how: "requires the agent; Zephyr 4.4 alone has no memory pool statistics", proof: [tests/firmware_bridge/test_agent_internals.py, tests/firmware_bridge/test_agent_pages.py]}
  application values with the board's timestamps, deadlines, locks, timers, the log, the reset reason: {status: done, proof: *agent}
  which jobs can miss their deadline: {status: done, proof: &simulated [tests/firmware_bridge/test_simulated_board.py]}
  missed deadlines, priority inversions: {status: done, proof: *m3}
  counts and durations of the interrupts that the firmware declares: {status: done, proof: &interrupts [tests/firmware_bridge/test_agent_on_a_microcontroller.py, tests/firmware_bridge/test_agent_interrupts.py, tests/firmware_bridge/test_agent_internals.py]}
  heaps: {status: done, proof: [tests/firmware_bridge/test_agent_on_freertos.py, tests/firmware_bridge/test_agent_internals.py, &lacking tests/drivers/rtos/test_rtos_lacking.py]}
  an unsupported feature is a configuration error that lists the alternatives: {status: done, proof: [*lacking]}
  stacks and loads that the firmware does not measure do not have good quality: {status: done, proof: &imperfect [tests/drivers/rtos/test_rtos_imperfect_boards.py]}
  unsigned priorities of Zephyr before 3.2: {status: done, how: "tested with scripted responses", proof: *imperfect}
  having more tasks than the agent can list is reported: {status: done, proof: *freertos}
  a point that its task no longer updates: {status: done, how: "only with `stale_after`, because the firmware declares no period for a point", proof: [tests/drivers/rtos/test_rtos_stale_points.py]}
  an abandoned point is detected by default:
    status: exempt
    risk: wrong
    when: "Firmware does not declare how often it sets a point. If its task hangs, the value stays good for as long as the board responds."
    remedy: "Set `stale_after` on the tag."

control:
  manual control: {status: done, how: "gateway probe rtos", proof: &hand [tests/drivers/rtos/tools/test_rtos_by_hand.py]}
  restart: {status: done, how: "gateway probe rtos … reset", proof: *zephyr}
  writing values, signed and executed only once: {status: done, proof: *agent}
  changed priorities are restored automatically: {status: done, proof: [tests/drivers/rtos/test_rtos_agent.py]}
  only allowed interrupts are masked, and they are enabled again without the gateway: {status: done, proof: *interrupts}
  a suspended task resumes, even with more tasks than the agent can list: {status: done, proof: *freertos}
  an expired command is not retried, and an ambiguous outcome is reported as unknown: {status: done, proof: *imperfect}
  jobs started by a command: {status: done, proof: *agent}
  missed deadlines and priority inversions as alarms: {status: done, proof: &substitute [tests/drivers/rtos/test_rtos_substitute.py]}
  recipes and other data in the board's buffers: {status: done, proof: *agent}
  automatically discovered health tags: {status: done, proof: *agent}

firmware:
  an image is checked, uploaded, tested and confirmed, or permanently rolled back if it is not confirmed: {status: done, how: "gateway probe rtos", proof: *zephyr}
  an update by command, with a verified signature, only while a site condition is true: {status: done, proof: *zephyr}
  a manual update with a verified signature: {status: done, proof: *hand}
  a waiting image survives a power cycle without starting, and can be cancelled: {status: done, proof: [tests/drivers/rtos/test_rtos_zephyr.py, &updates tests/drivers/rtos/test_rtos_updates.py]}
  an update resumes at any step, and its probation includes the board's tags: {status: done, proof: [*updates, tests/firmware_bridge/test_update_machine.py]}
  the agent's image commands, with the gateway and mcumgr-toolkit as clients and a kill at each step: {status: done, proof: [tests/drivers/rtos/test_rtos_agent_updates.py, tests/firmware_bridge/test_agent_updates.py]}
  a power cut at any byte that the agent writes leaves the old image running: {status: done, proof: [tests/firmware_bridge/test_agent_internals.py]}
  the agent's image commands with MCUboot, and its server with lwIP: {status: todo, kind: missing-test, why: "the tests use the example's bootloader and Linux's sockets. Tested manually on 2027-01-09, as Linux processes: the README's functions with MCUboot's bootutil (commit c06775a7, swap using move, without signatures) and a cut at each of 208 flash operations, and one request through lwIP 2.1.3"}
  the agent's server on FreeRTOS+TCP or IPv6: {status: todo, kind: not-planned, why: "the server is a short loop around BSD sockets, which firmware can replace"}
  several images, and MCUboot's modes that run from either slot, with the agent: {status: todo, kind: not-planned, why: "the agent has two slots, and the image runs from the first"}
  a board that loses power between the mark and the restart:
    status: exempt
    risk: write
    when: "If a board loses power after its new image was marked but before the restart, the image starts at power-on, regardless of `when`."
    remedy: "There is no remedy. The gateway monitors the image, and reverts it if the update was cancelled."
    why: "SMP needs two requests"
  an update during a takeover in a redundant pair: {status: todo, kind: defect, why: "its state is not passed to the partner, which neither continues nor confirms it"}
  encrypted images and pure signatures: {status: todo, kind: not-planned, why: "they are rejected as unsupported"}
  Ed25519, ECDSA P-256, ECDSA P-384 and RSA signatures and SHA-512 hashes, as created by imgtool 2.5: {status: done, proof: [tests/firmware_bridge/test_signed_images.py]}
  the board itself rolls back a new image that hangs or is not confirmed: {status: done, proof: [tests/firmware_bridge/test_agent_internals.py, tests/firmware_bridge/test_simulated_board.py]}
  a simulated board, including as a substitute for an unresponsive one: {status: done, proof: *substitute}
  files: {status: done, proof: *zephyr}
  settings: {status: done, how: "Zephyr's test firmware has no settings to change, so they are tested with mcumgr-toolkit and the simulated board", proof: *clients}

conformance:
  standby: {status: done, proof: [tests/conformance/test_laws.py]}
  inhibited-write: {status: done, proof: [tests/conformance/test_laws.py]}
  late-write: {status: done, proof: [tests/conformance/test_laws.py]}
  requested-outputs: {status: done, proof: [tests/conformance/test_laws.py]}
  device-clock: &no-date {status: exempt, why: "a board reports the age of a value, not a date; the time is computed from the gateway's clock"}
  gateway-time: *no-date
  event-order: {status: exempt, why: "boards are polled for their current values"}
  reduced-grant: {status: exempt, why: "no rate or queue is negotiated"}
