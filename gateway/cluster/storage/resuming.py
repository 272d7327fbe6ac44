"""Decides whether a watch may resume, given that a restored store repeats its revisions."""

from __future__ import annotations

from gateway.cluster.storage.copy import StoreCopy
from gateway.cluster.storage.errors import Failure
from gateway.cluster.storage.generated.error_pb2 import REASON_COMPACTED


def may_be_replaced(copy: StoreCopy, from_revision: int) -> bool:
    """Return whether the client's last revision may belong to a store that a restore has since replaced."""
    return 0 < from_revision - 1 <= copy.replaced_upto


def lacks_write(copy: StoreCopy, revision: int, key: bytes, value: bytes) -> bool:
    """Return whether the store's history is known to lack a write that an earlier process has seen."""
    values = [
        change.item.value for change in copy.changes_at(revision) or () if change.item and change.key == key
    ]
    return revision >= copy.oldest and value not in values


def check_resume(copy: StoreCopy, from_revision: int) -> None:
    """Raise a COMPACTED `Failure` if the client may hold keys from before a restore.

    Until the restored store passes the old revision, a client that has just listed the keys also sends a
    repeated revision. Rejecting it would make it list forever, so that range is accepted until then. Call
    this again for each update, so that such a watch ends as soon as a new listing is unambiguous.
    """
    if not may_be_replaced(copy, from_revision):
        return
    if not copy.loaded_at <= from_revision - 1 <= copy.revision <= copy.replaced_upto:
        raise Failure(
            REASON_COMPACTED,
            f"from_revision: found {from_revision}, which may be from before the store was restored or"
            " compacted. List the keys again, and watch from there",
            field="from_revision",
            found=from_revision,
            oldest_revision=min(copy.revision, copy.replaced_upto + 1) + 1,
        )
