# Features of the memory driver and the tests that verify them. done: verified by the listed tests; todo: not
# implemented; exempt: cannot be tested here, with the reason.
protocol: none; the gateway stores the values
stack: {status: done, how: "one checksummed file for each tag", proof: &tests [tests/drivers/memory/test_memory_tags.py]}

storage:
  bad until written, and on disk before the confirmation: {status: done, proof: *tests}
  restart and reload: {status: done, proof: *tests}
  damaged files, a changed type and a failing disk: {status: done, proof: *tests}
  values shared within a cluster: {status: todo, why: "not implemented"}
  deleting the files of removed tags: {status: todo, why: "they stay, so that a rollback finds them"}

commissioning:
  test cases of sites: {status: todo, why: "there are no bytes to decode"}
  the conformance suite, probe and simulate: {status: exempt, why: "there is no peer and no connection"}
