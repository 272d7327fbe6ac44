# What the installer can do, and what proves it. done: proven by the tests named; todo: missing;
# exempt: left out on purpose, with the reason. The documentation claims nothing beyond `done`.
protocol: updates on a gateway, see docs/fleet-updates.md
stack: {status: done, how: "own steps over one record, see docs/development/fleet.md"}

before the switch:
  bad input is refused by name: {status: done, proof: [tests/fleet/installer/test_rejected_updates.py]}
  windows and summer time: {status: done, proof: [tests/fleet/installer/test_fleet_schedule.py]}
  moves to another group: {status: done, proof: ["tests/fleet/installer/test_rejected_updates.py::test_older_rollout_is_rejected_unless_it_belongs_to_a_new_group"]}
  root follows no link of the gateway's user: {status: done, proof: ["tests/fleet/installer/test_real_gateway.py::test_root_accesses_the_gateways_folders_as_the_gateway_user"]}
  members of a real cluster: {status: done, proof: ["tests/fleet/installer/test_real_gateway.py::test_cluster_member_updates_only_while_the_others_are_online"]}
  a disk without room for the installer's record: {status: todo, why: "nothing is changed, but only the installer's log says why"}

trial:
  healthy, failed or retrying: {status: done, proof: [tests/fleet/installer/test_probation.py, tests/fleet/installer/test_real_gateway.py]}
  going back after it was kept: {status: done, proof: [tests/fleet/installer/test_probation.py, tests/fleet/installer/test_kinds.py]}
  power cuts and failing writes: {status: done, proof: [tests/fleet/installer/test_power_cuts.py]}
  credentials and files in one step: {status: todo, why: "after a power cut between them, the old files run with new secrets until the installer has gone on"}
  a breaking change for each kind of component: {status: done, proof: [tests/change/test_by_fleet.py, tests/change/test_verdict.py]}
  a timeout for a console trial whose start hangs, without systemd: {status: todo, why: "only systemd ends a hanging start, so the previous configuration returns only after a manual restart"}
  a wrong AE title, URL path or token of an idle destination: {status: todo, why: "its test only connects"}
  a client that is rejected inside its protocol: {status: todo, why: "a changed unit number or user is noticed only if the client's connections end without a valid request"}
  clients of the HTTP service, the console and the storage platform: {status: todo, why: "these listeners do not report their clients"}
  the console after a roll-out of the previous release: {status: exempt, why: "that release does not report the state of its console"}

kinds:
  configurations, maps, releases and drivers: {status: done, proof: [tests/fleet/installer/test_kinds.py, tests/fleet/installer/test_real_gateway.py]}
  firmware on the simulated board: {status: done, proof: ["tests/fleet/installer/test_real_gateway.py::test_firmware"]}
  firmware of before that the fleet never had: {status: exempt, why: "a board does not hand out its image; its own trial still brings it back"}
  withdrawing an image that waits for a board's restart: {status: todo, why: "an order to go back waits until the board is done"}

rolling back a change:
  documents accepted during the trial, after a restart: {status: done, proof: [tests/features/documents/test_rollback.py, tests/system/test_documents_after_changes.py]}
  documents that a wrong route sent nowhere: {status: done, proof: [tests/features/documents/test_rollback.py]}
  a journal move while a document is in flight: {status: done, proof: [tests/change/test_backlog.py]}
  documents that a removed destination took or refused during the trial: {status: todo, why: "it may be the same receiver, so they need a person; the log or health names them"}
  values in a moved journal: {status: todo, why: "those that wait at the rollback stay there; health names the directory"}
  values that no rule selected during the trial: {status: todo, why: "they were not recorded"}
  access that the change itself revoked: {status: todo, why: "the rollback restores it"}
