# Features of the state files, and the tests that prove them.
# done: proven by the listed tests; todo: missing; exempt: deliberately omitted, for the reason given.
protocol: "small files in the state directory, replaced atomically"
stack: {status: done, how: "custom; see gateway/disk/state_file.py"}

failed writes:
  owners handle a full disk, a read-only disk, a damaged file and a newer version: {status: done, proof: [tests/disk/test_state_owners.py::test_an_owner_survives_its_disk]}
  a failed append or deletion of the unread OPC UA history is retried: {status: done, proof: [tests/disk/test_failed_updates.py]}
  the same four faults for all other files: {status: todo, why: "keys, certificates, dashboards, discovered devices and tags, shared folders, and the fleet's settings and snapshots lack them; see tests/disk/other_writers.py"}
  health names unsaved data losses and last uses of tokens: {status: todo, why: "their owners retry, but only log the failure"}
  the triggers of records are retried every second: {status: todo, why: "the file is deleted, and the record reports the failure until its next change is saved"}
  informational files are retried: {status: todo, why: "a failure is only logged for the console's cached settings, a restore's result, a rejected OPC UA certificate, and the reason for a rollback during the start"}
  a FHIR destination starts for the first time on a failed disk: {status: exempt, why: "with an unsaved identity, a server could store a resent document twice"}

damage:
  is reported for the IDs of MQTT duplicates and for the Sparkplug bdSeq: {status: todo, why: "it cannot be told from an interrupted write; a duplicate may be stored, or the count starts again"}
  the configuration editor opens despite a damaged draft or record of a rollback: {status: todo, why: "the request fails until the file is deleted"}
