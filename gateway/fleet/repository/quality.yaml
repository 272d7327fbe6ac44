# What the tools for a repository can do, and what proves it. done: proven by the tests named; todo: missing;
# exempt: left out on purpose, with the reason. The documentation claims nothing beyond `done`.
protocol: The Update Framework 1.0, repository with consistent snapshots
stack: {status: done, how: "the metadata API of python-tuf, see docs/development/fleet.md"}

publishing:
  each kind is added and published: {status: done, proof: [tests/fleet/trust/test_publishing.py, tests/fleet/trust/test_manual.py]}
  whole or not at all, one command at a time: {status: done, proof: [tests/fleet/trust/test_publishing.py::test_publication_interrupted_at_any_write_is_atomic, tests/fleet/trust/test_publishing.py::test_concurrent_commands_are_rejected]}
  python-tuf and go-tuf read it: {status: done, proof: [tests/fleet/trust/test_other_clients.py]}
  removing a group: {status: todo, why: "TUF lets no role leave the snapshot until its key changes; an unused group stays"}

approval:
  by a second key, for exactly what was shown: {status: done, proof: [tests/fleet/trust/test_publishing.py::test_a_roll_out_waits_for_its_approver_and_other_groups_do_not, tests/fleet/trust/test_publishing.py::test_approval_applies_only_to_the_change_that_was_shown, tests/fleet/trust/test_publishing.py::test_one_key_cannot_be_both_publisher_and_approver]}
  the approver reads an encrypted configuration: {status: todo, why: "it is encrypted only for its gateway; the approver sees which gateways get one, and the notes"}

keys:
  Ed25519 and ECDSA, with passphrases: {status: done, proof: [tests/fleet/trust/test_publishing.py::test_keys_with_a_passphrase, tests/fleet/trust/test_publishing.py::test_openssl_reads_a_key_with_a_passphrase]}
  PKCS 11 with SoftHSM: {status: done, proof: [tests/fleet/trust/test_manual.py::test_a_key_in_softhsm_signs]}
  PKCS 11 with a real token: {status: todo, why: "none was at hand; keys that ask for their PIN at each signature are not supported"}
  each recipe for lost and changed keys: {status: done, proof: [tests/fleet/trust/test_manual.py]}

configurations:
  values of each gateway from a table: {status: done, proof: [tests/fleet/trust/test_configurations.py]}
  secrets are always encrypted: {status: done, proof: [tests/fleet/trust/test_configurations.py::test_configuration_with_a_secret_is_never_added_unencrypted]}
  the list of the gateways' keys is signed: {status: todo, why: "it is taken from the fleet server as it is, so whoever controls that can read the next secrets"}
  the check knows drivers of the repository: {status: todo, why: "only those that are installed on this machine; --no-check leaves the check to the gateway"}
