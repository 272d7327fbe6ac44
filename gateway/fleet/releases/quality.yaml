# What releases of the gateway can do, and what proves it. done: proven by the tests named; todo: missing;
# exempt: left out on purpose, with the reason. The documentation claims nothing beyond `done`.
# tests/appliance/updates.py shows the same on a booted Debian; the tests named here need none.
protocol: "own; wheels by the binary distribution format of the PyPA; handlers and marks of RAUC 1.8"
stack: {status: done, how: "own, on the standard library; see docs/development/appliance.md"}

releases:
  made from the Debian package, drivers from wheels: {status: done, proof: [tests/fleet/releases/test_building.py]}
  the package is the first good release and the base of deltas: {status: done, proof: [tests/fleet/releases/test_releases.py]}
  drivers go along with each release and package: {status: done, proof: [tests/fleet/releases/test_releases.py::test_drivers_are_carried_over_to_a_new_package]}
  each step can be repeated after a power cut: {status: done, proof: [tests/fleet/releases/test_releases.py::test_each_step_can_be_repeated_after_a_power_cut_at_any_rename]}
  units and launcher come with a release: {status: exempt, why: "they are the way back; the Debian package changes them"}
  releases for a gateway in a virtual environment: {status: exempt, why: "refused by name: pip updates it"}

launcher:
  altered, added and missing files do not run: {status: done, proof: [tests/fleet/releases/test_launcher.py::test_unsigned_code_does_not_run]}
  an administrator allows unsigned code for a test: {status: done, proof: [tests/fleet/releases/test_launcher.py, tests/fleet/releases/test_release_commands.py]}
  return after three starts: {status: done, proof: [tests/fleet/releases/test_launcher.py::test_release_is_rolled_back_after_three_starts_on_probation]}
  a kept release that is damaged is fetched anew: {status: todo, why: "nothing of it runs, not the agent either; the Debian package mends it"}
  quick later starts in a container: {status: todo, why: "hardened units see another boot id there than root does, so each start reads all files"}
  protection against root: {status: exempt, why: "it needs a sealed image with secure boot"}

formats:
  a release on trial writes the last good one's log: {status: done, proof: [tests/fleet/releases/test_formats.py]}
  and logs only operations that it knows: {status: done, proof: [tests/cluster/test_rejections.py::test_release_on_probation_logs_nothing_that_the_previous_one_cannot_read]}
  members of two releases take each other: {status: done, proof: [tests/fleet/releases/test_formats.py::test_members_accept_each_other_if_they_share_a_protocol_version]}
  newer operations wait until all members know them: {status: todo, why: "a member asks only its own last good release; once kept, it may log what a member that is not updated yet reads otherwise"}
  members without the table of formats beside newer ones: {status: todo, why: "they ignore the needs of a transaction: update all members before programs use the storage platform"}
  versions of small state files and of the protocol between sites: {status: todo, why: "they are not in the table; fields are only added"}

sealed images:
  RAUC runs the handler, and health decides the mark: {status: done, proof: [docs/development/appliance.md]}
  with a real boot loader, dm-verity and secure boot: {status: todo, why: "the test plays the boot loader, and its slots are files"}
