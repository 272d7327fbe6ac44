# Features of the installer, and the tests that prove them.
# docs/development/quality-sheets.md describes the fields.
protocol: updates on a gateway, see docs/gateways/fleet-updates.md
stack: {status: done, how: "custom steps that share one state record, see docs/development/fleet.md"}

before the switch:
  invalid input is rejected with a specific reason: {status: done, proof: [tests/fleet/installer/test_rejected_updates.py]}
  update windows and daylight saving time: {status: done, proof: [tests/fleet/installer/test_fleet_schedule.py]}
  moving to another group: {status: done, proof: ["tests/fleet/installer/test_rejected_updates.py::test_older_rollout_is_rejected_unless_it_belongs_to_a_new_group"]}
  root does not follow links created by the gateway's user: {status: done, proof: ["tests/fleet/installer/test_real_gateway.py::test_root_accesses_the_gateways_folders_as_the_gateway_user"]}
  members of a real cluster: {status: done, proof: ["tests/fleet/installer/test_real_gateway.py::test_cluster_member_updates_only_while_the_others_are_online"]}
  a disk without free space for the installer's record: {status: todo, kind: defect, why: "nothing is changed, but the reason appears only in the installer's log"}

trial:
  healthy, failed or retrying: {status: done, proof: [tests/fleet/installer/test_probation.py, tests/fleet/installer/test_real_gateway.py]}
  rollback after an update was confirmed: {status: done, proof: [tests/fleet/installer/test_probation.py, tests/fleet/installer/test_kinds.py]}
  power cuts and failing writes: {status: done, proof: [tests/fleet/installer/test_power_cuts.py]}
  credentials and files in one step: {status: todo, kind: defect, why: "after a power cut between the two steps, the old files are used with the new secrets until the installer resumes"}
  maps and their configuration in one step: {status: todo, kind: defect, why: "after a power cut between the two, the gateway may not start until the installer resumes"}
  a release and a configuration that need each other: {status: todo, kind: defect, why: "both wait"}
  a breaking change for each kind of component: {status: done, proof: [tests/change/test_by_fleet.py, tests/change/test_verdict.py]}
  a timeout for a console change pending confirmation whose start hangs, without systemd: {status: todo, kind: defect, why: "only systemd stops a startup that hangs, so the previous configuration is restored only after a manual restart"}
  a wrong AE title, URL path or token of an idle destination: {status: todo, kind: defect, why: "the check only opens a connection to the destination"}
  a client that is rejected at the protocol level: {status: todo, kind: defect, why: "a changed unit number or user is detected only if the client's connections close without a valid request"}
  clients of the HTTP service, the console and the storage platform: {status: todo, kind: defect, why: "these listeners do not report their clients"}
  a release before 0.6.0 is not installed: {status: done, proof: [tests/fleet/installer/test_kinds.py::test_release_that_is_too_old_is_refused]}
  an installer before 0.6.0 is refused before it changes the gateway: {status: done, how: "unless the gateway is down and the fleet has never managed its releases", proof: [tests/fleet/test_earlier_releases.py]}

kinds:
  configurations, maps, releases and drivers: {status: done, proof: [tests/fleet/installer/test_kinds.py, tests/fleet/installer/test_real_gateway.py]}
  firmware on the simulated board: {status: done, proof: ["tests/fleet/installer/test_real_gateway.py::test_firmware"]}
  previous firmware that was never in the fleet's repository: {status: exempt, why: "the previous image cannot be read from a board; the board can still roll back to it during its own probation"}
  withdrawing an image that is waiting for a board's restart: {status: done, proof: [tests/fleet/installer/test_firmware_orders.py]}
  several boards in one update: {status: done, proof: [tests/fleet/installer/test_several_boards.py]}
  updating other boards while one waits: {status: todo, kind: not-planned, why: "boards are updated in a fixed order"}
  reporting and rolling back firmware that was withdrawn between two boards: {status: done, proof: [tests/fleet/installer/test_several_boards.py]}
  a board's `trial` that is longer than `--silent` plus `--watch`: {status: done, proof: [tests/fleet/installer/test_several_boards.py]}
  such a `trial` that is repeated after a restart: {status: todo, kind: defect, why: "the server counts the additional time as lack of progress; use a longer `--silent`"}
  waiting for a map, driver or configuration that is not published yet: {status: done, proof: [tests/fleet/installer/test_convergence.py]}
  waiting for an unpublished release that adds a key: {status: exempt, why: "an unknown key looks like a mistake; the update waits if it states the release that it needs"}

rolling back a change:
  documents accepted during probation, after a restart: {status: done, proof: [tests/features/documents/test_rollback.py, tests/system/documents/test_documents_after_changes.py]}
  documents that a wrong route sent to no destination: {status: done, proof: [tests/features/documents/test_rollback.py]}
  a journal move while a document is in flight: {status: done, proof: [tests/change/test_backlog.py]}
  documents that a removed destination accepted or rejected during probation are listed as a loss: {status: done, how: "it may be the same receiver, so an operator decides whether to resend them", proof: [tests/features/documents/test_rollback.py::test_documents_delivered_to_a_removed_destination_are_not_resent]}
  values that wait in a moved journal are kept, and health names it, also after a crash: {status: done, proof: [tests/system/publishing/test_backlog_after_changes.py::test_health_warns_of_an_orphaned_backlog, tests/runtime/test_stored_sentences.py::test_a_moved_journal_is_named_after_a_crash_and_a_rollback]}
  values in a moved journal are delivered after a rollback: {status: todo, kind: not-planned, why: "they are delivered when `journal: directory` points there again"}
  values that only the previous rules select during probation: {status: done, proof: [tests/pipeline/delivery/test_held_streams.py]}
  values of tags that were removed, renamed or no longer served during probation:
    status: exempt
    why: "the change has ordered that these tags are not read or kept"
    risk: lost
    when: "A rollback cannot recover the values of tags that the change had removed, or had both renamed and taken out of a publish rule, nor the events of tags that it had taken from a server."
    remedy: "Remove tags in a change of its own. Keep a [history](../operate/history.md) of all tags."
  access that the change itself revoked: {status: done, proof: [tests/api/callers/test_rollback.py, tests/fleet/installer/test_convergence.py::test_rollback_keeps_callers_withdrawn_and_restores_other_secrets]}
  a write that a rollback or a restore brings back is inhibited and named: {status: done, proof: [tests/change/test_returning_writes.py]}
  a write whose earlier address a restore brings back is inhibited: {status: done, proof: [tests/change/test_returning_writes.py::test_a_restore_that_brings_back_an_earlier_address]}
  every write that returns is inhibited:
    status: exempt
    risk: write
    when: "A removed `write` [returns](../operate/changes.md#a-write-that-returns) without an inhibit if a bridge or a handshake writes to the tag, if you apply an earlier revision as a new change, after a restore on a machine that never ran the newer configuration, and with a rollback to 0.6.0."
    remedy: "Remove `write` in a change of its own, check that it was confirmed, and make a new backup."
    why: "an inhibit would stop the bridge or handshake, a new change asks for the write, and the other two cannot know of the removal"
  the revision history names a rollback that kept access withdrawn: {status: todo, kind: defect, why: "the resulting files are a new revision, which is listed as edited by hand"}
  access that the previous configuration needs:
    status: exempt
    risk: write
    when: "A rollback restores the callers of a server that the change removed as a whole, addresses whose lockout failed the probation, and [other access](../operate/access.md#withdrawn-access-and-rollbacks) without which the previous configuration does not work. It names them."
    remedy: "Withdraw such access in a change of its own, and check that it was confirmed."

denied access:
  every unreadable directory is named: {status: done, proof: [tests/systemd/test_denials.py]}
