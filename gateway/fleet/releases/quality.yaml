# Features of gateway releases, and the tests that prove them.
# docs/development/quality-sheets.md describes the fields.
# tests/appliance/updates.py checks the same features on a booted Debian system; the tests listed here do not need one.
protocol: "custom; wheels in the PyPA binary distribution format; handlers and marks of RAUC 1.8"
stack: {status: done, how: "custom, built on the standard library; see docs/development/appliance.md"}

releases:
  releases are built from the Debian package, drivers from wheels: {status: done, proof: [tests/fleet/releases/test_building.py]}
  the package is the first good release and the base for deltas: {status: done, proof: [tests/fleet/releases/test_releases.py]}
  drivers are carried over to each release and package: {status: done, proof: [tests/fleet/releases/test_releases.py::test_drivers_are_carried_over_to_a_new_package]}
  each step can be repeated after a power cut: {status: done, proof: [tests/fleet/releases/test_releases.py::test_each_step_can_be_repeated_after_a_power_cut_at_any_rename]}
  a release includes the units and the launcher: {status: exempt, why: "a rollback depends on them, so only the Debian package changes them"}
  an installation from the sdist has the console's Help: {status: todo, kind: defect, why: "the sdist lacks the scripts that build it, so only the Markdown pages are installed"}
  Help answers every ordinary phrase: {status: todo, kind: defect, why: "it matches words and listed synonyms; of 20 model-labelled phrases that it was not tuned for, 15 had their answer in the first three results"}
  releases for a gateway in a virtual environment: {status: exempt, why: "rejected with a specific error; update such a gateway with pip"}

launcher:
  a release with altered, added or missing files does not run: {status: done, proof: [tests/fleet/releases/test_launcher.py::test_unsigned_code_does_not_run]}
  an administrator can allow unsigned code for a test: {status: done, proof: [tests/fleet/releases/test_launcher.py, tests/fleet/releases/test_release_commands.py]}
  rollback after three starts: {status: done, proof: [tests/fleet/releases/test_launcher.py::test_release_is_rolled_back_after_three_starts_on_probation]}
  a corrupt stored release is downloaded again: {status: todo, kind: defect, why: "no code of that release runs, not even the agent; installing the Debian package repairs it"}
  fast subsequent starts in a container: {status: todo, kind: defect, why: "in a container, hardened units see a different boot id than root does, so every start reads all files"}
  protection against root: {status: exempt, why: "this requires a sealed image with secure boot"}

formats:
  a release on probation writes the log format of the last good release: {status: done, proof: [tests/fleet/releases/test_formats.py]}
  a release on probation logs only operations that the last good release supports: {status: done, proof: [tests/cluster/keyvalue/test_rejections.py::test_release_on_probation_logs_nothing_that_the_previous_one_cannot_read]}
  members on two different releases accept each other: {status: done, proof: [tests/fleet/releases/test_formats.py::test_members_accept_each_other_if_they_share_a_protocol_version]}
  newer operations wait until all members support them: {status: done, proof: [tests/cluster/membership/test_releases.py]}
  versions of small state files and of the protocol between sites: {status: todo, kind: not-planned, why: "they are not in the table of formats; fields are only ever added"}

sealed images:
  RAUC runs the handler, and the health check decides how the slot is marked: {status: done, proof: [docs/development/appliance.md]}
  with a real boot loader, dm-verity and secure boot: {status: todo, kind: missing-test, why: "the test simulates the boot loader, and uses files as slots"}

denied access:
  the RAUC unit is traced for denied system calls and paths: {status: todo, kind: missing-test, why: "the reference site has no RAUC slots"}
  DICOM decompression is tested regularly under the systemd unit: {status: todo, kind: missing-test, why: "the reference site uses the default Debian package, which omits the extra dicom-codecs"}
