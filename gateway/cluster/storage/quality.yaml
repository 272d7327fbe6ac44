# Features of the storage platform, and the tests that prove them.
# done: proven by the listed tests; todo: missing or unverified; exempt: deliberately omitted, for the reason given.
protocol: gRPC, schema in proto/edgegateway/v1
stack: {status: done, how: "grpc.aio, see docs/development/storage.md"}

storage:
  read, write, delete, list, transact, watch, leases, one or many at once: {status: done, proof: &service [tests/cluster/storage/test_storage_service.py]}
  by grpcurl, and by clients made from the schema alone for Python, Node.js, Go, Java and Rust (tonic): {status: done, proof: [tests/cluster/storage/test_third_party_clients.py]}
  a write that is repeated is made once: {status: done, proof: *service}
  pages stay valid while others write: {status: done, proof: *service}
  the same keys as `gateway cluster`: {status: done, proof: &process [tests/cluster/storage/test_storage_process.py]}
  goes on after the gateway was killed: {status: done, proof: *process}
  details of keys that were deleted in another way are cleared away: {status: done, proof: &members [tests/cluster/storage/objects/test_members.py]}

queries:
  by equality, range, prefix, existence, and, or, not, sorted, in pages that stay valid: {status: done, proof: &queries [tests/cluster/storage/test_queries.py]}
  too wide ones are refused: {status: done, proof: *queries}
  an index that is missing, damaged or behind is made anew: {status: done, proof: [tests/cluster/storage/test_index.py]}

objects:
  upload, ranges, versions, retention, compare-and-set: {status: done, proof: &objects [tests/cluster/storage/objects/test_object_service.py]}
  wrong sizes, hashes, order and receipts, a full disk, a stream that stops: {status: done, proof: *objects}
  a hash alone opens nothing: {status: done, proof: *objects}
  on as many disks as configured, also while a member is away: {status: done, proof: *members}
  members exchange chunks over TLS: {status: done, proof: [tests/cluster/storage/objects/test_members_over_tls.py, tests/cluster/storage/objects/test_objects_over_tls.py]}
  flipped bytes are found, mended and counted; missing chunks are brought, unused ones go: {status: done, proof: *members}
  1 GB through a connection that is cut ten times, a member killed: {status: done, proof: [tests/cluster/storage/objects/test_object_processes.py]}
  a lock that is set in the same instant stops both ways of a transaction: {status: done, proof: *service}
  the backup of a gateway has its objects where that is wanted, and brings them back: {status: done, proof: [tests/features/backup/test_objects.py]}

watches:
  each revision once and whole; who stands still costs no growing memory: {status: done, proof: [tests/cluster/storage/test_store_copy.py]}
  end where the member hears nothing of the store: {status: done, proof: &server [tests/cluster/storage/test_storage_server.py]}
  a revision with changes of more than 4 MB, such as the removal of 4,000 long keys at once, in parts: {status: done, proof: [tests/cluster/storage/test_storage_service.py, tests/clients/test_failures.py]}

clients:
  a lease is lost by the holder's own clock, and survives a frozen gateway: {status: done, proof: [tests/clients/test_conformance_faults.py, tests/clients/test_leases_and_limits.py]}
  logins, streams, uploads and downloads honour the timeout: {status: done, proof: [tests/clients/test_conformance_faults.py, tests/clients/test_leases_and_limits.py]}
  exact 64-bit integers; a watch after a list misses nothing: {status: done, proof: [tests/clients/test_conformance.py]}
  slow transfers, large labels and revoked leases in Go and Rust; Rust's `Stream`; exact numbers in C: {status: done, proof: [tests/clients/test_compiled_sdks.py, tests/clients/test_c.py]}
  the lease clocks of Go and Rust on other systems than Linux: {status: todo, why: "implemented, but never built or run on those systems"}
  a single request or response that takes more than half of the timeout on a slow line: {status: todo, why: "with the default timeout, the attempts get 5, 10 and 15 s, so that the client fails over early from a stalled gateway"}
  a lease across a real suspend of the machine: {status: todo, why: "tested only with a clock that the test advances"}

the server:
  a quota bounds the chunks of commits that the store itself refuses: {status: todo, why: "if a concurrent write or a site rule rejects a commit, the chunks that it had already claimed are kept for a day"}
  health tells reading from writing: {status: done, proof: *server}
  reflection, deadlines, a stop in order: {status: done, proof: *server}
  TLS with a certificate of its own or of the site: {status: done, proof: [tests/cluster/storage/test_storage_tls.py]}
  a new certificate without closing connections: {status: done, proof: [tests/cluster/storage/test_storage_tls.py]}
  a new certificate while handshakes overlap: {status: todo, why: "not tested here. With overlapping handshakes, grpcio's dynamic credentials crashed the fleet's notification stream, which no longer uses them"}

applications:
  a quota counts keys, labels, older versions and pending uploads: {status: done, proof: [tests/cluster/storage/objects/test_quotas_and_retries.py]}
  a quota bounds all chunks: {status: todo, why: "chunks of deleted objects, of abandoned uploads in S3, and of uploads from before a restart are kept for a day"}
  ListVersions in pages: {status: todo, why: "with `versions` above 55 and labels of the maximum size, the response does not fit in one message and is rejected"}
  each right and each call of the schema: {status: done, proof: [tests/cluster/storage/applications/test_each_right.py]}
  lists, watches and queries show only what may be read; leases belong to who got them; quotas: {status: done, proof: &rights [tests/cluster/storage/applications/test_rights_in_the_store.py]}
  revoked during a call or a stream is denied, within 2 s at all gateways: {status: done, proof: [tests/cluster/storage/applications/test_authorized_calls.py, tests/cluster/storage/applications/test_all_members.py]}
  tokens of PyJWT and jose, good and forged: {status: done, proof: [tests/cluster/storage/applications/test_tokens.py]}
  OAuth 2.0 client credentials, by a client nobody here wrote: {status: done, proof: [tests/cluster/storage/applications/test_token_endpoint.py]}
  added, changed, revoked and removed at the terminal and in the console, all in the audit: {status: done, proof: [tests/cluster/storage/applications/test_app_command.py, tests/console/test_applications_page.py]}
  MessagePack over HTTP: {status: done, proof: [tests/cluster/storage/applications/test_message_pack.py]}
  uploads in MessagePack over HTTP: {status: done, proof: [tests/cluster/storage/objects/test_uploads_over_http.py]}
  log-ins and refusals of applications in the audit: {status: done, proof: [tests/cluster/storage/applications/test_access_notes.py, tests/cluster/storage/applications/test_app_command.py]}

engines:
  each change once; transactions, leases and watches, over etcd and NATS: {status: done, proof: [tests/cluster/storage/engines/test_engines.py]}
  what clients see of them is linearizable while servers are killed and stand still: {status: done, proof: [tests/cluster/storage/engines/test_engine_members.py]}
  etcd, with all its addresses, TLS and users: {status: done, proof: [tests/cluster/storage/engines/test_etcd_engine.py]}
  NATS JetStream, with snapshots, TLS and users: {status: done, proof: &nats [tests/cluster/storage/engines/test_nats_engine.py]}
  NATS servers that may forget what they confirmed are refused: {status: done, proof: *nats}
  a restored etcd or NATS is noticed; changes of etcd's users; refused writes show in health: {status: done, proof: [tests/cluster/storage/engines/test_engine_recovery.py]}
  a query after a restore waits for the new index: {status: done, proof: [tests/cluster/storage/test_query_after_restore.py]}
  a lease ends while it holds a key that only the agent of the site writes: {status: done, proof: [tests/cluster/storage/sites/agreement/test_ended_leases.py]}
  a watch that resumes with a revision from before a restore gets COMPACTED: {status: done, proof: [tests/cluster/storage/test_resume_after_restore.py]}
  the same at once for a reused revision, and at a gateway that started after the restore: {status: todo, why: "a watch request contains only a revision, and does not identify the history that the revision belongs to"}
  a start with etcd reads only what is stored: {status: todo, why: "at startup the gateway streams up to 20,000 revisions and keeps 8 MB; resident memory is 126 MB with 200 MB of history, and 71 MB with an empty store"}
  NATS with credentials files (JWT) or keys: {status: todo, why: "users authenticate with passwords or certificates"}
  S3 for objects, with SeaweedFS and Garage: {status: done, proof: [tests/cluster/storage/engines/test_s3_chunks.py]}

the gateway:
  tags, subscriptions, history, commands with the application in the audit: {status: done, proof: [tests/cluster/storage/test_gateway_service.py]}

costs:
  writes by 64 clients as fast as those of the native client: {status: todo, why: "the rate is 0.47 × that of the native client for tasks in one program, and 0.23 × for separate programs; see docs/performance.md"}

policies between sites:
  data lies where rules say, as long as they say, and the report proves it: {status: done, proof: [tests/cluster/storage/sites/test_retention.py]}
  the stream does what the policies decide, and `explain` says why: {status: done, proof: [tests/cluster/storage/sites/test_policies.py]}
  better than fixed choices, and hardly worse on other demand: {status: done, proof: [tests/cluster/replication/test_policies_simulated.py]}
  a label of a key says whether its writer waits for another site, it goes later, or never: {status: done, proof: [tests/cluster/storage/sites/test_labels.py]}
  batches within 1.05 of the best fixed one on each seed: {status: todo, why: "met on seven of ten seeds; the others reach up to 1.06"}
  an analyst advises the policies: {status: done, proof: [tests/cluster/storage/sites/test_advice.py, tests/cluster/storage/sites/test_real_policies.py]}
  a site that never reads a key gives up its copy: {status: done, proof: [tests/cluster/storage/sites/test_evicted_copies.py, tests/cluster/storage/sites/test_real_policies.py]}
  clients of the cluster's own protocol wait for a copy that is given up: {status: todo, why: "for these clients the keys of an evicted copy do not exist; clients of the storage platform wait"}
  an RPO that no line can keep is a fault at load: {status: done, proof: [tests/cluster/storage/sites/test_sites_config.py]}

what sites agree on:
  writes at all sites or at none, settled by hand where a site is lost: {status: done, proof: [tests/cluster/storage/sites/agreement/test_both_or_neither.py, tests/cluster/storage/sites/agreement/test_agreement_simulated.py]}
  steps that are undone in reverse order: {status: done, proof: [tests/cluster/storage/sites/agreement/test_agreement_simulated.py]}
  writes that wait until another site has them: {status: done, proof: [tests/cluster/storage/sites/agreement/test_waiting.py]}
  one site leads, another one takes over, by hand or with a witness: {status: done, proof: [tests/cluster/storage/sites/agreement/test_leading.py, tests/cluster/storage/sites/test_site_processes.py]}
  writes at a site that does not lead go on to the one that does: {status: done, proof: [tests/cluster/storage/sites/agreement/test_forwarding.py]}
  an empty or restored leader gets its keys back; a deposed leader's writes are recovered or dismissed: {status: done, proof: [tests/cluster/storage/sites/agreement/test_leader_losses.py, tests/cluster/storage/sites/test_recover_and_dismiss.py]}
  a restored site that takes over gets confirmed writes back; a changed `lead` takes effect or is a warning: {status: done, proof: [tests/cluster/storage/sites/agreement/test_leader_changes.py]}
  a deposed leader's writes under `keep` are set aside: {status: todo, why: "their retention lock forbids replacing them, and `dismiss` would discard them too early; they stay at that site and are listed as stuck"}
  a restored leader holds writes back before its agent has started: {status: todo, why: "without `send: wait` or a witness, it accepts writes until the agent starts; they are quarantined if a copy has a newer value"}
  leads and set-aside writes on a page of the console: {status: todo, why: "the console shows only a warning; use the commands or the API to list and resolve them"}
  objects go on to the site that leads too: {status: todo, why: "objects are not forwarded; the write is rejected with the name of the leading site"}
  both or neither, and one lead, over 10,000 seeds: {status: done, proof: [tests/cluster/storage/sites/agreement/test_agreement_simulated.py]}
  a new, empty or restored site gets the keys of all_or_none: {status: done, proof: [tests/cluster/storage/sites/agreement/test_agreed_keys.py]}
  a waiting write is confirmed only if another site stored its content: {status: done, proof: [tests/cluster/storage/sites/agreement/test_confirmations.py]}
  keep holds from the write; a site outside the rule refuses writes: {status: done, proof: [tests/cluster/storage/sites/agreement/test_write_rules.py]}
  keep and at for signed requests under PBFT: {status: todo, why: "a member cannot modify a signed request, so the lock is set in the next transaction, and only the report detects a write at the wrong site"}
  a write that was in flight during a backup is not repeated after the restore: {status: done, proof: [tests/cluster/storage/sites/agreement/test_restored_sites.py]}
  a step that was open during a backup is not undone after the restore: {status: done, proof: [tests/cluster/storage/sites/agreement/test_restored_sites.py]}
  a confirmed all_or_none write survives a restore of its coordinator before any other site has the decision: {status: todo, why: "if the write is undecided in the backup, the restored site aborts it and the other sites drop their promises; confirming later would leave writes unconfirmed that are now confirmed when a connection fails after the promises"}
  a restored or empty site does not confirm an all_or_none write whose condition its lost write would fail: {status: done, proof: [tests/cluster/storage/sites/agreement/test_stale_coordinator.py]}
  a restored site's write conflicts with its lost write although it first reaches only a third site that lacks both: {status: todo, why: "the third site cannot reveal the restore, and forwards a version under the old origin, which supersedes the lost write"}
  many kept keys on etcd: {status: todo, why: "after each new lock, the next write reads all locks again"}
  a new rule holds from the first write after the start: {status: done, proof: [tests/cluster/storage/sites/agreement/test_new_rules.py]}
  10,000 seeds with stores that take time to write: {status: todo, why: "only a few hundred seeds have run; the run of 10,000 used stores that respond immediately"}
  histories are linearizable, judged by porcupine: {status: done, proof: [tests/cluster/storage/sites/agreement/test_linearizable_histories.py]}
  three real clusters, one on etcd, keep RPO and RTO under load, and drain without a failed call: {status: done, proof: [tests/cluster/storage/sites/test_namespaces.py]}
  a gateway is taken out of service without a failed call: {status: done, proof: [tests/clients/test_drained_gateway.py]}
  programs in Go, Rust and C learn where to go from a gateway that leaves: {status: todo, why: "they fail over only to the addresses that they were configured with"}

what changed goes to other sites:
  changes, removals, labels, sets and objects, after any outage: {status: done, proof: [tests/cluster/storage/sites/test_changes.py, tests/cluster/storage/sites/test_changes_simulated.py]}
  streams with gaps, replays or a foreign identity change nothing, and people are told: {status: done, proof: [tests/cluster/storage/sites/test_bad_input.py]}
  all sites are equal once people have decided, over 10,000 seeds: {status: done, proof: [tests/cluster/storage/sites/test_changes_simulated.py]}
  six invariants for every combination of rule, value kind, merge rule and event: {status: done, proof: [tests/cluster/storage/sites/test_combinations.py, tests/cluster/storage/sites/test_invariants.py]}
  sites with state of the previous release are upgraded one at a time: {status: done, proof: [tests/cluster/storage/sites/test_upgrade.py]}
  a forwarded file keeps its content if the leader is restored during the call: {status: done, proof: [tests/cluster/storage/sites/agreement/test_restored_sites.py]}
  keys that were written apart, and removed at once while no agent ran, go at once elsewhere: {status: todo, why: "the other sites delete them one at a time, because there is no longer a record that they were deleted together"}
  a key that cannot be applied is retried, listed, and delays no other; files arrive with content: {status: done, proof: [tests/cluster/storage/sites/test_stuck_keys.py]}
  private content stays, only a deletion deletes, and a field that lost is listed: {status: done, proof: [tests/cluster/storage/sites/test_merging.py]}
  files of cluster put at a site on etcd or NATS: {status: todo, why: "these stores cannot hold files, so the key is listed as stuck"}
  a file whose content is lost delays no other key at all: {status: todo, why: "the first attempt blocks its priority class for up to 10 s; retries do not"}
  keys deleted while a site had no section sites: {status: todo, why: "no agent was running, so they count as deletions when the `sites` section is added again"}
  values near 1 MB under fields, set or sum, and keys near 1,024 bytes: {status: todo, why: "their record exceeds the store's limits, so they are listed as stuck"}
  a write that a backup holds without a record does not beat its successor: {status: done, proof: [tests/cluster/storage/sites/test_merge_losses.py]}
  the same under sum: {status: todo, why: "the addition may be counted twice"}
  no field is lost while sites change both_changed one at a time: {status: done, proof: [tests/cluster/storage/sites/test_merge_rule_changes.py]}
  concurrent writes while only some sites have sum: {status: todo, why: "a complete value is counted as one addition, so the total can be wrong"}
  resolve is refused if the losing site has locked its object: {status: todo, why: "only `keep` is checked; the key is listed as stuck until the lock expires"}
  older versions of objects at other sites: {status: todo, why: "only the newest version is sent"}

large stores:
  keys are packed, and snapshots keep their format: {status: done, proof: [tests/cluster/test_item_map.py, tests/simulation/test_store_order.py]}
  the index follows bulk writes without reading the store again: {status: done, proof: [tests/cluster/storage/test_index_bulk.py]}
  no long pause of the event loop at a million keys: {status: todo, why: "a range deletion, computing the checksum of a received snapshot, and loading a NATS snapshot each run without yielding"}
  a million keys that are shared between sites, or with PBFT: {status: todo, why: "their tables hold Python objects for each key; the sizes in the manual are estimates"}

proof that copies agree:
  verify finds differences that the stream does not know of, and repairs what is missing: {status: done, proof: [tests/cluster/storage/sites/test_verification.py, tests/cluster/storage/sites/test_site_setup.py, tests/console/test_verification_api.py]}
  stuck and stale copies are warnings without an rpo, and objects count against budgets: {status: done, proof: [tests/cluster/storage/sites/test_lag_and_budget.py]}
  a command creates and renews the certificates of sites, and a reload uses them: {status: done, proof: [tests/cluster/storage/sites/test_site_setup.py]}
  a site's certificate is renewed without closing the connections of programs: {status: todo, why: "the storage platform on that gateway restarts"}
  verify checks every member's copy of a chunk, and older versions of objects: {status: todo, why: "it reads one good copy of the newest version at each site"}
  every upload at a site that `at` forbids is refused before its content is stored: {status: todo, why: "the Rust and C clients send the key only with the commit, which then discards the chunks; a file from a gateway outside the cluster reaches the members before its key does"}
  health names a member that an earlier release's snapshot never reaches: {status: todo, why: "health only warns that the storage platform does not respond"}
  health names an object at once when its last good chunk is damaged: {status: todo, why: "the download fails, but the warning appears only after the hourly sweep"}
  health and `leads` say that writes are refused for lack of a second site: {status: todo, why: "only the error of the rejected write reports this"}
  verification in the console: {status: todo, why: "only the command and the API exist"}
