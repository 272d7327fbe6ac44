"""The keys that only the gateways themselves may change, and no client of the store."""

from __future__ import annotations

from typing import Final

from gateway.cluster.keyvalue.guards import guard_of_prefix
from gateway.cluster.keyvalue.store import Store
from gateway.cluster.wire.changes import end_of
from gateway.cluster.wire.commands import Delete, Operation, Put, Renew, Revoke, Transaction

RESERVED: Final = b"\x00gateways/"
RESERVED_ERROR: Final = "the state that the gateways share is reserved: a client cannot change it"
STORAGE_AUTHORITY: Final = RESERVED + b"storage-authority"  # the gateway's storage process may change it
STORAGE_MOVE: Final = RESERVED + b"storage-move"  # `gateway cluster move` may change it
MOVE_GUARD: Final = guard_of_prefix(b"")  # locks the programs' keys during and after a move
STORAGE_ENGINES: Final = RESERVED + b"storage-engines/"  # followed by a member that uses etcd or NATS
STORAGE_S3: Final = RESERVED + b"storage-s3/"  # followed by a member that keeps objects in S3
_END: Final = end_of(RESERVED)


def changes_reserved_keys(operation: Operation, store: Store) -> bool:
    """Return whether an operation affects a reserved key, or the lease of one."""
    if isinstance(operation, Put):
        return operation.key.startswith(RESERVED) or _is_reserved_lease(operation.lease, store)
    if isinstance(operation, Delete):
        spans_prefix = operation.key < RESERVED < operation.end
        return operation.key.startswith(RESERVED) or (
            spans_prefix and bool(store.range(RESERVED, _END, limit=1))
        )
    if isinstance(operation, Transaction):
        return any(changes_reserved_keys(step, store) for step in (*operation.then, *operation.otherwise))
    return isinstance(operation, Renew | Revoke) and _is_reserved_lease(operation.lease, store)


def is_authority_update(operation: Operation) -> bool:
    """Return whether an operation does nothing but write `STORAGE_AUTHORITY`."""
    if not isinstance(operation, Transaction) or operation.otherwise or len(operation.then) != 1:
        return False
    (step,) = operation.then
    return isinstance(step, Put) and step.key == STORAGE_AUTHORITY and not step.lease


def is_move_update(operation: Operation) -> bool:
    """Return whether an operation does nothing but change `STORAGE_MOVE` and `MOVE_GUARD`."""
    if not isinstance(operation, Transaction) or operation.otherwise or len(operation.then) != 2:
        return False
    is_plain = not any(step.lease if isinstance(step, Put) else step.end for step in operation.then)
    return is_plain and [step.key for step in operation.then] == [STORAGE_MOVE, MOVE_GUARD]


def needs_current_copy(operation: Operation, store: Store) -> bool:
    """Return whether an operation revokes a lease that a later state of the store may show as reserved."""
    if not isinstance(operation, Revoke):
        return False
    if (lease := store.leases().get(operation.lease)) is None:
        return operation.lease > store.revision
    return not lease.keys and bool(store.range(RESERVED, _END, limit=1))


def _is_reserved_lease(number: int, store: Store) -> bool:
    lease = store.leases().get(number)
    return lease is not None and next(iter(lease.keys), b"").startswith(RESERVED)
