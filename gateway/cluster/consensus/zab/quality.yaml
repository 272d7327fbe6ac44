# Features of Zab members, and the tests that prove them.
# done: proven by the listed tests; todo: missing; exempt: deliberately omitted, for the reason given.
# The documentation claims only features that are `done`.
protocol: "Zab: High-performance broadcast for primary-backup systems (Junqueira, Reed and Serafini, DSN 2011)"
stack: {status: done, how: "custom core, see docs/development/cluster.md"}

agreement:
  "election of the newest history (phase 0, as ZooKeeper has it)": {status: done, proof: [tests/cluster/consensus/test_transcripts.py, tests/simulation/test_simulated_paxos_and_zab.py]}
  discovery of an epoch that nobody else uses (phase 1): {status: done, proof: [tests/cluster/consensus/test_zab_members.py, tests/cluster/consensus/test_transcripts.py]}
  "synchronisation by what is missing (DIFF), cut (TRUNC) or replaced (SNAP) (phase 2)": {status: done, proof: [tests/cluster/consensus/test_transcripts.py, tests/simulation/test_mutants_of_paxos_and_zab.py]}
  broadcast in the order of one leader (phase 3): {status: done, proof: [tests/simulation/test_simulated_paxos_and_zab.py]}
  observers: {status: done, proof: [tests/cluster/consensus/test_transcripts.py]}
  a new epoch starts before the numbers of the old one run out: {status: done, proof: [tests/cluster/consensus/test_transcripts.py, tests/simulation/test_mutants_of_paxos_and_zab.py]}
  change of members by joint sets: {status: done, proof: [tests/simulation/test_simulated_paxos_and_zab.py]}
  a leader hands over: {status: done, proof: [tests/cluster/consensus/test_transcripts.py, tests/simulation/test_simulated_paxos_and_zab.py]}
  reads that a majority confirms: {status: done, proof: [tests/simulation/test_simulated_paxos_and_zab.py]}
  a member that lost a part of its log comes back: {status: todo, why: "it must join with a new member number"}
  witnesses: {status: todo, why: "a configuration with witnesses is rejected"}
  the protocol of ZooKeeper on the wire: {status: exempt, why: "only the algorithm comes from ZooKeeper; the message format is different"}

members:
  three real gateways, whose leader is killed: {status: done, proof: [tests/cluster/test_other_algorithms.py]}
  a store moved from and to another algorithm: {status: done, proof: [tests/cluster/test_other_algorithms.py]}
