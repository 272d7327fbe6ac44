# Features of the storage platform, and the tests that prove them.
# docs/development/quality-sheets.md describes the fields.
protocol: gRPC, schema in proto/edgegateway/v1
stack: {status: done, how: "grpc.aio, see docs/development/storage.md"}

storage:
  read, write, delete, list, transact, watch, leases, singly or in batches: {status: done, proof: &service [tests/cluster/storage/rpc/test_storage_service.py]}
  with grpcurl, and with clients generated from the schema alone for Python, Node.js, Go, Java and Rust (tonic): {status: done, proof: [tests/cluster/storage/test_third_party_clients.py]}
  a retried write is applied once: {status: done, proof: *service}
  pages stay valid during concurrent writes: {status: done, proof: *service}
  the same keys as `gateway cluster`: {status: done, proof: &process [tests/cluster/storage/test_storage_process.py]}
  service resumes after the gateway is killed: {status: done, proof: *process}
  metadata of keys deleted through another interface is cleaned up: {status: done, proof: &members [tests/cluster/storage/objects/test_members.py]}

queries:
  by equality, range, prefix, existence, and, or, not; sorted, in pages that stay valid: {status: done, proof: &queries [tests/cluster/storage/search/test_queries.py]}
  queries that are too broad are rejected: {status: done, proof: *queries}
  a missing, corrupt or outdated index is rebuilt: {status: done, proof: [tests/cluster/storage/search/test_index.py]}

objects:
  upload, ranges, versions, retention, compare-and-set: {status: done, proof: &objects [tests/cluster/storage/objects/test_object_service.py]}
  wrong sizes, hashes, order and receipts, a full disk, a stalled stream: {status: done, proof: *objects}
  lower retention limits wait for the end of a probation: {status: done, proof: [tests/cluster/storage/objects/test_object_service.py, tests/cluster/storage/sites/changes/test_retention.py]}
  a hash alone grants no access: {status: done, proof: *objects}
  replicated to the configured number of disks, even while a member is offline: {status: done, proof: *members}
  members exchange chunks over TLS: {status: done, proof: [tests/cluster/storage/objects/test_members_over_tls.py, tests/cluster/storage/objects/test_objects_over_tls.py]}
  acknowledged objects survive as many failures as the status promises, while members are added, replaced and destroyed: {status: done, proof: [tests/simulation/test_replaced_members.py]}
  one gateway grows to three and all are replaced; a removal moves the only copies; lost objects are named: {status: done, proof: [tests/cluster/storage/objects/test_replacing_all_members.py]}
  chunk files that vanish from an idle member are counted and replaced: {status: done, how: "by a recount every minute, or after 200 times its duration if that is longer", proof: [tests/simulation/test_replaced_members.py]}
  a member without `storage` counts the copies of objects: {status: todo, kind: not-planned, why: "its status says that objects are not included, and names a member that counts them; as the leader, it asks for a transfer before it removes a running member with objects"}
  corrupt bytes are detected, repaired and counted; missing chunks are fetched, unused ones deleted: {status: done, proof: *members}
  an empty, older or foreign store, and a restored copy with the same bucket, delete no chunks: {status: done, proof: [tests/cluster/storage/objects/test_ownership.py, tests/cluster/storage/objects/test_adopting_chunks.py]}
  every restore is noticed before chunks are deleted: {status: todo, kind: defect, why: "objects that were committed in the 10 s before the store was lost may be newer than the last stamp. A cluster with 0.5.0 leaves no stamp, so it is protected only if it had chunks in the bucket before the other cluster stored any"}
  a deletion frees a disk that is short of space, but no chunk that is needed: {status: done, proof: [tests/cluster/storage/objects/test_space.py, tests/simulation/test_replaced_members.py]}
  every deletion frees a disk that is short of space: {status: todo, kind: defect, why: "the usual delay applies in S3, to chunks that were uploaded or exchanged with another site in the last day without a commit at the same gateway, and after a rebuild of the index"}
  1 GB over a connection that breaks ten times, with a member killed: {status: done, proof: [tests/cluster/storage/objects/test_object_processes.py]}
  a lock that is set concurrently aborts either branch of a transaction: {status: done, proof: *service}
  a gateway backup optionally includes objects, and restores them: {status: done, proof: [tests/features/backup/test_objects.py]}

watches:
  each revision is delivered once and complete; a stalled client does not increase memory use: {status: done, proof: [tests/cluster/storage/test_store_copy.py]}
  watches end when the member loses contact with the store: {status: done, proof: &server [tests/cluster/storage/test_storage_server.py]}
  a revision with more than 4 MB of changes, such as deleting 4,000 long keys at once, is sent in parts: {status: done, proof: [tests/cluster/storage/rpc/test_storage_service.py, tests/clients/test_failures.py]}

clients:
  a lease expires by the holder's clock, and survives a frozen gateway: {status: done, proof: [tests/clients/test_conformance_faults.py, tests/clients/test_leases_and_limits.py]}
  logins, streams, uploads and downloads honour the timeout: {status: done, proof: [tests/clients/test_conformance_faults.py, tests/clients/test_leases_and_limits.py]}
  exact 64-bit integers; a watch after a list misses nothing: {status: done, proof: [tests/clients/test_conformance.py]}
  slow transfers, large labels and revoked leases in Go and Rust; Rust's `Stream`; exact numbers in C: {status: done, proof: [tests/clients/test_compiled_sdks.py, tests/clients/test_c.py]}
  all clients upload at 40 kB/s through 2 s of buffering, and leave a frozen gateway: {status: done, proof: [tests/clients/test_slow_uploads.py]}
  a JavaScript program exits by itself after an upload has left a frozen gateway: {status: done, proof: [tests/clients/test_slow_uploads.py]}
  the Go and Rust lease clocks on systems other than Linux: {status: todo, kind: missing-test, why: "implemented, but never built or run on those systems"}
  a single request or response that takes more than half of the timeout on a slow line: {status: todo, kind: defect, why: "with the default timeout, the attempts get 5, 10 and 15 s, so that the client fails over early from a stalled gateway"}
  no client retries a transaction while another site is down: {status: done, proof: [tests/clients/test_site_down.py]}
  a lease across a real suspend of the machine: {status: todo, kind: missing-test, why: "tested only with a clock that the test advances"}

the server:
  a quota limits the chunks of commits that the store itself rejects: {status: todo, kind: defect, why: "if a concurrent write or a site rule rejects a commit, the chunks that it had already claimed are kept for a day"}
  health distinguishes reading from writing: {status: done, proof: *server}
  reflection, deadlines, graceful shutdown: {status: done, proof: *server}
  TLS with a dedicated certificate or the site's certificate: {status: done, proof: [tests/cluster/storage/test_storage_tls.py]}
  one CA file verifies every gateway, also after an upgrade or a rollback; its key stays with the members: {status: done, proof: [tests/cluster/storage/authority/test_record.py, tests/cluster/storage/authority/test_gateways.py]}
  the procedure for a stolen gateway: {status: done, proof: [tests/cluster/storage/authority/test_gateways.py::test_failover_and_the_procedure_for_a_stolen_gateway]}
  a new certificate without closing connections: {status: done, proof: [tests/cluster/storage/test_storage_tls.py]}
  a new certificate while handshakes overlap: {status: todo, kind: missing-test, why: "not tested here. With overlapping handshakes, grpcio's dynamic credentials crashed the fleet's notification stream, which no longer uses them"}

applications:
  a restore keeps withdrawn access withdrawn, or names it: {status: done, proof: [tests/cluster/storage/applications/test_restoring.py]}
  a form that was left open restores no permission: {status: done, proof: [tests/console/pages/test_applications_page.py]}
  a quota counts keys, labels, older versions and pending uploads: {status: done, proof: [tests/cluster/storage/objects/test_quotas_and_retries.py]}
  a quota limits all chunks: {status: todo, kind: defect, why: "chunks of deleted objects, of abandoned uploads in S3, and of uploads from before a restart are kept for a day"}
  paged ListVersions: {status: todo, kind: defect, why: "with `versions` above 55 and labels of the maximum size, the response does not fit in one message and is rejected"}
  a token with a scope has fewer permissions, never more: {status: done, proof: [tests/cluster/storage/applications/test_scopes.py, tests/cluster/storage/applications/test_token_endpoint.py]}
  each permission and each call in the schema: {status: done, proof: [tests/cluster/storage/applications/test_each_right.py]}
  lists, watches and queries return only readable keys; leases belong to the application that acquired them; quotas: {status: done, proof: &rights [tests/cluster/storage/applications/test_rights_in_the_store.py]}
  revocation during a call or a stream denies access within 2 s on all gateways: {status: done, proof: [tests/cluster/storage/applications/test_authorized_calls.py, tests/cluster/storage/applications/test_all_members.py]}
  valid and forged tokens from PyJWT and jose: {status: done, proof: [tests/cluster/storage/applications/test_tokens.py]}
  OAuth 2.0 client credentials, with a third-party client: {status: done, proof: [tests/cluster/storage/applications/test_token_endpoint.py]}
  adding, changing, revoking and removing on the command line and in the console, all audited: {status: done, proof: [tests/cluster/storage/applications/test_app_command.py, tests/console/pages/test_applications_page.py]}
  MessagePack over HTTP: {status: done, proof: [tests/cluster/storage/applications/test_message_pack.py]}
  uploads in MessagePack over HTTP: {status: done, proof: [tests/cluster/storage/objects/test_uploads_over_http.py]}
  application logins and rejections in the audit log: {status: done, proof: [tests/cluster/storage/applications/test_access_notes.py, tests/cluster/storage/applications/test_app_command.py]}

engines:
  each change is applied once; transactions, leases and watches, on etcd and NATS: {status: done, proof: [tests/cluster/storage/engines/test_engines.py]}
  clients see linearizable results while servers are killed or paused: {status: done, proof: [tests/cluster/storage/engines/test_engine_members.py]}
  etcd, with all its addresses, TLS and users: {status: done, proof: [tests/cluster/storage/engines/test_etcd_engine.py]}
  NATS JetStream, with snapshots, TLS and users: {status: done, proof: &nats [tests/cluster/storage/engines/test_nats_engine.py]}
  NATS servers that may lose acknowledged writes are rejected: {status: done, proof: *nats}
  a restored etcd or NATS is detected; changes to etcd users; rejected writes are reported in health: {status: done, proof: [tests/cluster/storage/engines/test_engine_recovery.py]}
  a query after a restore waits for the new index: {status: done, proof: [tests/cluster/storage/search/test_query_after_restore.py]}
  a lease expires while it holds a key that only the site agent writes: {status: done, proof: [tests/cluster/storage/sites/agreement/test_ended_leases.py]}
  a watch that resumes with a revision from before a restore gets COMPACTED: {status: done, proof: [tests/cluster/storage/test_resume_after_restore.py]}
  the same if the storage process started after the restore: {status: done, how: "its index contradicts the store", proof: [tests/cluster/storage/test_resume_after_restore.py]}
  the same after further restarts of that process: {status: done, proof: [tests/cluster/storage/test_resume_after_restore.py]}
  the same immediately for a reused revision, and after every restore:
    status: exempt
    risk: wrong
    when: "NATS, an etcd that is restored without `--bump-revision`, and [disk images](#cluster-and-caches) reuse revisions. A storage client's watch that resumes from such a revision notices the restore late. It never does if the storage process's index holds no trace of the lost writes: if its gateway was restored too, or was down while they were made."
    remedy: "Have programs list their keys again, or restore etcd with `--bump-revision` and `--mark-compacted`."
    why: "the gateway takes no part in these restores, and a program that has just listed the restored store sends the same revision; etcd's guide to disaster recovery prescribes the two options for this reason"
  start-up with etcd reads only the stored data: {status: todo, kind: defect, why: "at startup the gateway streams up to 20,000 revisions and keeps 8 MB; resident memory is 126 MB with 200 MB of history, and 71 MB with an empty store"}
  a full etcd allows reads and deletions, and a full NATS reads; lost redundancy; replicas are never reduced: {status: done, proof: [tests/cluster/storage/engines/test_full_engines.py]}
  a retried deletion in a full etcd deletes no later value: {status: done, proof: [tests/cluster/storage/engines/test_full_engines.py]}
  a retry of such a deletion at another gateway reports its result:
    status: exempt
    risk: wrong
    when: "While etcd is full, a deletion that a client repeats at another gateway, or after a restart, may report `Changed` or that the key was not there, although the first attempt has deleted it."
    remedy: "Read the key after `Changed`."
    why: "a full etcd cannot store the record that identifies a retry, so only the process that sent the deletion knows it"
  loading and moving at 10 Mbit/s: {status: done, proof: [tests/cluster/storage/move/test_slow_line.py]}
  deletions in a full NATS: {status: todo, kind: not-planned, why: "a deletion is a message in the log, and frees space only after two more snapshots"}
  status, health, commands, caches and backups name the store that programs use: {status: done, proof: [tests/cluster/storage/test_programs_store.py]}
  no reader gets the old copy of a moved store: {status: todo, kind: defect, why: "only with 0.5.0 or earlier; see docs/operate/upgrading.md"}
  the move to S3 survives a rollback, and shows its progress: {status: done, proof: [tests/cluster/storage/objects/test_s3_move.py]}
  members with different buckets are reported, and so is a chunk that a download does not find: {status: done, proof: [tests/cluster/storage/objects/test_s3_losses.py]}
  an emptied or replaced S3 bucket is reported before its content is needed: {status: done, how: "by a sample of chunks", proof: [tests/cluster/storage/objects/test_s3_losses.py]}
  single chunks that are missing from S3 are reported before they are needed: {status: done, how: "after a move, after a start and every hour", proof: [tests/cluster/storage/objects/test_s3_losses.py]}
  a wrong or half-working S3 server loses no chunk: {status: done, proof: [tests/cluster/storage/objects/test_s3_bucket.py, tests/simulation/test_replaced_members.py]}
  S3 with session tokens or several addresses: {status: todo, kind: not-planned, why: "a gateway cannot renew temporary keys, and a load balancer provides one address"}
  chunks in a real S3 store are deleted only by their owner: {status: done, proof: [tests/cluster/storage/objects/test_ownership.py]}
  NATS with credentials files (JWT), keys or JetStream domains: {status: todo, kind: not-planned, why: "users authenticate with passwords or certificates"}
  S3 for objects, with SeaweedFS and Garage: {status: done, proof: [tests/cluster/storage/engines/test_s3_chunks.py]}

moving the store:
  a program continues on etcd or NATS and S3, although the command was killed and a gateway was off: {status: done, proof: &move [tests/cluster/storage/move/test_move_job.py]}
  the return to the old copy, and its deletion: {status: done, proof: *move}
  a kill after any write; a target that is not empty, too small or misconfigured; a change during the copy: {status: done, proof: [tests/cluster/storage/move/test_procedure.py]}
  old revisions, sessions and leases match nothing; the old copy keeps its chunks: {status: done, proof: [tests/cluster/storage/move/test_moved_store.py]}
  no move during a probation; the procedure for a site with `sites`: {status: done, proof: [tests/cluster/storage/move/test_refused_moves.py]}
  files of `gateway cluster put --file` are moved: {status: todo, kind: not-planned, why: "etcd and NATS hold no files; the command names them and moves nothing"}
  shadows that are shared in the cluster stay in the embedded store, and stay writable: {status: done, proof: *move}
  such a shadow above 1 MiB: {status: todo, kind: defect, why: "it is stored as a file, so it prevents a move; if it grows that large afterwards, its writes are rejected and the status of `sync` says so"}
  a gateway with 0.5.0 or earlier refuses the old copy: {status: exempt, why: "only with 0.5.0 or earlier; see docs/operate/upgrading.md"}

the gateway:
  tags, subscriptions, history, commands with the application named in the audit log: {status: done, proof: [tests/cluster/storage/rpc/test_gateway_service.py]}

costs:
  writes by 64 clients are as fast as with the native client: {status: todo, kind: defect, why: "the rate is 0.47 × that of the native client for tasks in one program, and 0.23 × for separate programs; see docs/performance.md"}

policies between sites:
  overdue deletions wait for the grace period of an upgrade: {status: done, proof: [tests/cluster/storage/sites/changes/test_retention.py, tests/runtime/test_clock_upgrade.py]}
  one grace period for all members and sites: {status: todo, kind: defect, why: "only after an upgrade from 0.3.0 or earlier; see docs/operate/upgrading.md"}
  the grace period always lasts seven days: {status: todo, kind: defect, why: "only after an upgrade from 0.3.0 or earlier; see docs/operate/upgrading.md"}
  data is stored where and for as long as the rules specify, and the report proves it: {status: done, proof: [tests/cluster/storage/sites/changes/test_retention.py]}
  the stream follows the decisions of the policies, and `explain` gives the reason: {status: done, proof: [tests/cluster/storage/sites/policies/test_policies.py]}
  policies outperform fixed choices, and are only slightly worse on other workloads: {status: done, proof: [tests/cluster/replication/test_policies_simulated.py]}
  a key's label selects synchronous, asynchronous or no replication to another site: {status: done, proof: [tests/cluster/storage/sites/changes/test_labels.py]}
  batching within a factor of 1.05 of the best fixed choice on each seed: {status: todo, kind: defect, why: "met on seven of ten seeds; the others reach up to 1.06"}
  patterns or a remote analyst classify unlabelled values before they are confirmed: {status: done, proof: [tests/cluster/storage/sites/policies/test_classification.py, tests/cluster/storage/sites/policies/test_real_policies.py]}
  a cache writes keys under a rule with classify: {status: todo, kind: not-planned, why: "only the site agent writes them, so the store rejects the change and the cache sets it aside"}
  a file stores its class: {status: todo, kind: not-planned, why: "files have no metadata, so one whose class selects a mode other than `send` is rejected"}
  the lag is the age of the oldest unsent change, and busy keys arrive: {status: done, proof: [tests/cluster/storage/sites/policies/test_lag.py]}
  a plain write to a paused copy keeps both values, marked, and becomes a conflict once they are sent: {status: done, proof: &commands [tests/cluster/storage/sites/test_operator_commands.py]}
  "`get`, `objects` and `ListVersions` mark a paused or restored copy": {status: done, proof: *commands}
  "`resolve` decides only the keys that it is given": {status: done, proof: *commands}
  reads of a paused copy are marked, and missing keys are fetched: {status: done, proof: [tests/cluster/storage/sites/policies/test_paused_reads.py]}
  auto_tune and predictive are measured on the real change stream: {status: done, proof: [tests/cluster/storage/sites/policies/test_learning_policies.py]}
  lists, watches, caches and direct clients never take a paused copy for current: {status: done, proof: [tests/cluster/storage/sites/policies/test_paused_reads.py, tests/cluster/cache/test_incomplete_copies.py]}
  signed reads and watches under pbft notice a paused or evicted copy: {status: done, proof: [tests/cluster/test_signed_reads.py]}
  a file that a cache has queued is rejected if programs use another store:
    status: todo
    kind: defect
    why: "a member cannot tell a file from a large shadow, so it accepts one that was queued before the cache knew the engine, or that a direct client writes"
  a budget pays for all bytes of its line: {status: done, proof: [tests/cluster/storage/sites/policies/test_lag_and_budget.py, tests/cluster/storage/sites/policies/test_lines.py]}
  a change that costs more than a whole budget is sent: {status: todo, kind: not-planned, why: "it waits, with a warning, for a larger budget or a free line"}
  an analyst advises the policies: {status: done, proof: [tests/cluster/storage/sites/policies/test_advice.py, tests/cluster/storage/sites/policies/test_real_policies.py]}
  a site that never reads a key evicts its copy: {status: done, proof: [tests/cluster/storage/sites/changes/test_evicted_copies.py, tests/cluster/storage/sites/policies/test_real_policies.py]}
  clients of the native cluster protocol wait for an evicted copy: {status: done, proof: [tests/cluster/cache/test_incomplete_copies.py]}
  an RPO that no line can meet is an error when the configuration is loaded: {status: done, proof: [tests/cluster/storage/sites/test_sites_config.py]}

what sites agree on:
  writes apply at all sites or none, resolved manually if a site is lost: {status: done, proof: [tests/cluster/storage/sites/agreement/test_both_or_neither.py, tests/cluster/storage/sites/agreement/test_agreement_simulated.py]}
  steps that are rolled back in reverse order: {status: done, proof: [tests/cluster/storage/sites/agreement/test_agreement_simulated.py]}
  writes that wait until another site has stored them: {status: done, proof: [tests/cluster/storage/sites/agreement/test_waiting.py]}
  one site is the leader, with failover to another, manually or with a witness: {status: done, proof: [tests/cluster/storage/sites/agreement/test_leading.py, tests/cluster/storage/sites/test_site_processes.py]}
  writes at a non-leader site are forwarded to the leader: {status: done, proof: [tests/cluster/storage/sites/agreement/test_forwarding.py]}
  an empty or restored leader recovers its keys; a deposed leader's writes are recovered or dismissed: {status: done, proof: [tests/cluster/storage/sites/agreement/test_leader_losses.py, tests/cluster/storage/sites/test_recover_and_dismiss.py]}
  a restored site that becomes the leader recovers confirmed writes; a changed `lead` takes effect or causes a warning: {status: done, proof: [tests/cluster/storage/sites/agreement/test_leader_changes.py]}
  a deposed leader's writes under `keep` are quarantined:
    status: todo
    kind: defect
    risk: lost
    when: "Under `keep`, the writes of a former leading site that the new leader never received stay at that site until their retention ends. They are listed as stuck."
    remedy: "Use `send: wait`, so that a failover loses no confirmed write."
    why: "their retention lock forbids replacing them, and `dismiss` would discard them too early"
  a write at a restored leader that loses is set aside: {status: done, proof: [tests/cluster/storage/sites/changes/test_writes_without_an_agent.py]}
  leaders and quarantined writes on a console page: {status: todo, kind: not-planned, why: "the console shows only a warning; use the commands or the API to list and resolve them"}
  objects are also forwarded to the leader site: {status: todo, kind: not-planned, why: "objects are not forwarded; the write is rejected with the name of the leading site"}
  atomic writes and a single leader, over 10,000 seeds: {status: done, proof: [tests/cluster/storage/sites/agreement/test_agreement_simulated.py]}
  a new, empty or restored site receives the all_or_none keys: {status: done, proof: [tests/cluster/storage/sites/agreement/test_agreed_keys.py]}
  a waiting write is confirmed only if another site stored its content: {status: done, proof: [tests/cluster/storage/sites/agreement/test_confirmations.py]}
  keep applies from the moment of the write; a site outside the rule rejects writes: {status: done, proof: [tests/cluster/storage/sites/agreement/test_write_rules.py]}
  keep and at for signed requests under PBFT: {status: exempt, why: "`sites` needs `storage`, which is rejected with pbft"}
  a write that was in flight during a backup is not repeated after the restore: {status: done, proof: [tests/cluster/storage/sites/agreement/test_restored_sites.py]}
  a step that was open during a backup is not rolled back after the restore: {status: done, proof: [tests/cluster/storage/sites/agreement/test_restored_sites.py]}
  a confirmed all_or_none write survives a restore of its coordinator before any other site has the decision: {status: done, proof: [tests/cluster/storage/sites/changes/test_restores.py]}
  a restored or empty site does not confirm an all_or_none write whose condition its lost write would fail: {status: done, proof: [tests/cluster/storage/sites/agreement/test_stale_coordinator.py]}
  a restored site's write conflicts with its lost write even if it first reaches only a third site that has neither: {status: done, proof: [tests/cluster/storage/sites/changes/test_restores.py]}
  a member accepts a write only after its origin marker is stored: {status: done, proof: [tests/cluster/test_origin_markers.py]}
  a restored site fetches the content that its backup lacks; a backup that is too old is not merged: {status: done, proof: [tests/cluster/storage/sites/changes/test_restores.py]}
  a restored site always gets back the changes that it had sent or stored: {status: done, proof: [tests/cluster/storage/sites/changes/test_restored_streams.py]}
  a write or deletion reaches other sites even if a `never` value replaces it before it is sent:
    status: todo
    kind: defect
    risk: wrong
    when: "If a value marked `never` replaces a write or deletion that was not sent yet, the other sites keep the value from before it."
    remedy: "Use separate keys for private values, or delete the key again."
  an overwritten addition in a backup is counted once: {status: done, proof: [tests/cluster/storage/sites/changes/test_writes_without_an_agent.py]}
  a sum that may count an addition from a backup twice is reported: {status: done, how: "the total without it is set aside", proof: [tests/cluster/storage/sites/changes/test_writes_without_an_agent.py::test_sum_that_may_count_an_addition_twice_is_reported_and_can_be_recovered]}
  the list of sites shows each site's version: {status: done, proof: [tests/cluster/storage/sites/test_site_processes.py::test_manual_failover_and_give_back]}
  a site that is too old is named and rejected, and no change is lost: {status: done, proof: [tests/cluster/storage/sites/test_upgrade.py]}
  a write that keeps the origin of the backup is set aside if it loses: {status: done, proof: [tests/cluster/storage/sites/changes/test_writes_without_an_agent.py]}
  the same for a write without a time under fields, set or sum: {status: done, proof: [tests/cluster/storage/sites/changes/test_writes_without_an_agent.py]}
  many keys under `keep` on etcd: {status: todo, kind: defect, why: "after each new lock, the next write reads all locks again"}
  a new rule applies from the first write after start-up: {status: done, proof: [tests/cluster/storage/sites/agreement/test_new_rules.py]}
  10,000 seeds with stores that have write latency: {status: todo, kind: missing-test, why: "only a few hundred seeds have run; the run of 10,000 used stores that respond immediately"}
  histories are linearizable, as checked by porcupine: {status: done, proof: [tests/cluster/storage/sites/agreement/test_linearizable_histories.py]}
  three real clusters, one on etcd, meet RPO and RTO under load, and drain without a failed call: {status: done, proof: [tests/cluster/storage/sites/test_namespaces.py]}
  a gateway is taken out of service without a failed call: {status: done, proof: [tests/clients/test_drained_gateway.py]}
  a gateway that leaves redirects Go, Rust and C clients: {status: todo, kind: not-planned, why: "they fail over only to the addresses that they were configured with"}
  a key that only the backup has is set aside: {status: done, proof: [tests/cluster/storage/sites/changes/test_old_deletions.py, tests/cluster/storage/sites/changes/test_changes_simulated.py::test_no_restore_changes_what_the_keys_hold]}
  the same if no site that knows of the deletion is reachable:
    status: exempt
    risk: wrong
    when: "If you restore a site while another is empty or restored too, and no other site is reachable, keys that were deleted after the backup can reappear. So can keys whose deletion 0.6.0 has purged."
    remedy: "Restore one site at a time, from a recent backup."
  a restored site's reads are marked until it has reached another: {status: done, proof: [tests/cluster/storage/sites/policies/test_paused_reads.py::test_a_restored_site_is_marked_until_it_has_reached_another]}
  the same if two sites are restored in turn: {status: done, proof: [tests/cluster/storage/sites/changes/test_old_deletions.py::test_key_stays_deleted_if_two_sites_are_restored_in_turn]}

what changed goes to other sites:
  changes, removals, labels, sets and objects, after any outage: {status: done, proof: [tests/cluster/storage/sites/changes/test_changes.py, tests/cluster/storage/sites/changes/test_changes_simulated.py]}
  streams with gaps, replays or a foreign identity change nothing, and operators are notified: {status: done, proof: [tests/cluster/storage/sites/test_bad_input.py]}
  all sites converge once operators have resolved the conflicts, over 10,000 seeds: {status: done, proof: [tests/cluster/storage/sites/changes/test_changes_simulated.py]}
  six invariants for every combination of rule, value kind, merge rule and event: {status: done, proof: [tests/cluster/storage/sites/test_combinations.py, tests/cluster/storage/sites/test_invariants.py]}
  sites with state from the previous release are upgraded one at a time: {status: done, proof: [tests/cluster/storage/sites/test_upgrade.py]}
  a forwarded file keeps its content if the leader is restored during the call: {status: done, proof: [tests/cluster/storage/sites/agreement/test_restored_sites.py]}
  keys written separately and deleted together while no agent ran are deleted together at other sites: {status: done, proof: [tests/cluster/storage/sites/changes/test_writes_without_an_agent.py]}
  the same for more than 170 keys whose transactions the store no longer has:
    status: exempt
    risk: wrong
    when: "If more than 170 keys are deleted while replication is not running, and the store no longer has these changes when it starts, other sites delete the keys one at a time. Programs there can see a partial set."
    remedy: "Delete such keys while the site's storage platform is running."
  a key that cannot be applied is retried and listed, and delays no other key; files arrive with their content: {status: done, proof: [tests/cluster/storage/sites/changes/test_stuck_keys.py]}
  private content stays local, only a deletion removes data, and a field that lost a conflict is listed: {status: done, proof: [tests/cluster/storage/sites/changes/test_merging.py]}
  files from `cluster put` at a site on etcd or NATS: {status: todo, kind: not-planned, why: "these stores cannot hold files, so the key is listed as stuck"}
  a file whose content is lost never delays another key: {status: todo, kind: defect, why: "the first attempt blocks its priority class for up to 10 s; retries do not"}
  keys deleted while a site had no `sites` section: {status: done, proof: [tests/cluster/storage/sites/changes/test_merging.py]}
  a deletion through a member without `storage` while no agent runs is set aside: {status: done, proof: [tests/cluster/storage/sites/changes/test_writes_without_an_agent.py]}
  values near 1 MB under fields, set or sum, and keys near 1,024 bytes: {status: todo, kind: defect, why: "their record exceeds the store's limits, so they are listed as stuck"}
  a write that is in a backup without a record does not override its successor: {status: done, proof: [tests/cluster/storage/sites/changes/test_merge_losses.py]}
  the same under sum: {status: done, proof: [tests/cluster/storage/sites/changes/test_writes_without_an_agent.py::test_addition_that_directly_follows_the_election_is_counted_once, tests/cluster/storage/sites/test_agent.py]}
  no field is lost while sites change both_changed one at a time: {status: done, proof: [tests/cluster/storage/sites/changes/test_merge_rule_changes.py]}
  concurrent writes while only some sites have sum:
    status: todo
    kind: defect
    risk: wrong
    when: "While only some sites have `both_changed: sum`, a value from another site counts in full, as if it were an addition."
    remedy: "Write these keys at only one site until all sites have the rule."
  resolve is rejected if the losing site has locked its object: {status: todo, kind: defect, why: "only `keep` is checked; the key is listed as stuck until the lock expires"}
  older versions of objects at other sites: {status: todo, kind: not-planned, why: "see docs/start/unsupported.md"}

large stores:
  keys are packed, and snapshots keep their format: {status: done, proof: [tests/cluster/keyvalue/test_item_map.py, tests/simulation/test_store_order.py]}
  the index tracks bulk writes without rereading the store: {status: done, proof: [tests/cluster/storage/search/test_index_bulk.py]}
  no long event loop pause with a million keys: {status: todo, kind: defect, why: "a range deletion, computing the checksum of a received snapshot, and loading a NATS snapshot each run without yielding"}
  a million keys that are shared between sites, or with PBFT: {status: todo, kind: missing-test, why: "their tables hold Python objects for each key; the sizes in the manual are estimates"}

proof that copies agree:
  verify finds differences that the stream has missed, and repairs missing data: {status: done, proof: [tests/cluster/storage/sites/changes/test_verification.py, tests/cluster/storage/sites/test_site_setup.py, tests/console/test_verification_api.py]}
  stuck and stale copies are warnings without an rpo, and objects count against budgets: {status: done, proof: [tests/cluster/storage/sites/policies/test_lag_and_budget.py]}
  a command creates and renews site certificates, and a reload applies them: {status: done, proof: [tests/cluster/storage/sites/test_site_setup.py]}
  a site's certificate is renewed without closing client connections: {status: todo, kind: defect, why: "the storage platform on that gateway restarts"}
  verify checks every member's copy of a chunk, and older versions of objects: {status: todo, kind: defect, why: "it reads one good copy of the newest version at each site"}
  every upload at a site that `at` forbids is rejected before its content is stored: {status: done, proof: [tests/clients/test_slow_uploads.py, tests/cluster/cache/test_file_copies.py, tests/cluster/storage/sites/changes/test_forbidden_content.py]}
  health reports an object immediately when its last good chunk is corrupted: {status: done, proof: [tests/cluster/storage/objects/test_members.py::test_health_names_an_object_whose_last_copy_is_found_damaged]}
  a damaged chunk that could not be replaced stays known after a restart: {status: done, proof: [tests/simulation/test_replaced_members.py::test_a_damaged_copy_that_could_not_be_replaced_is_not_counted_after_a_restart, tests/cluster/storage/objects/test_members.py::test_damage_is_known_after_a_restart_until_the_chunk_is_intact]}
  health and `leads` report that writes are rejected because no second site is available: {status: todo, kind: defect, why: "only the error of the rejected write reports this"}
  verification in the console: {status: todo, kind: not-planned, why: "only the command and the API exist"}
