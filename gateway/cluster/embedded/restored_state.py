"""The changes that tell a restored store from the one that it replaces."""

from __future__ import annotations

import secrets

from gateway.cluster.keyvalue.paused_rules import RESTORED
from gateway.cluster.keyvalue.store import RESTORE_SKIP, Store, skip_revisions
from gateway.cluster.storage.sites.ports import SITES
from gateway.cluster.wire.changes import end_of
from gateway.cluster.wire.commands import Put, Request


def as_restored(store: Store, *, is_alone: bool) -> bytes:
    """Return the state with which a store continues after a restore. This changes `store`.

    Its revisions continue above those of the lost writes, so that no watch, condition or lease from that time
    matches a new one. The same state may be restored again, so a member that `is_alone` adds a random number;
    several agree on it in the log. A site's keys count as outdated until it has reached another site.
    """
    if store.range(SITES, end_of(SITES), limit=1):
        store.apply(store.applied_index, Request(0, Put(RESTORED, b"")))
    more = secrets.randbelow(RESTORE_SKIP) if is_alone else 0
    return skip_revisions(store.encode(), RESTORE_SKIP + more)
