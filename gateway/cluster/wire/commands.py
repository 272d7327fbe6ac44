"""The operations of the replicated store and their results.

All of them are transmitted and stored as MessagePack.
"""

from __future__ import annotations

from typing import Final, TypeAlias

import msgspec

# Limit (Cluster): One key in the cluster's store. The storage platform has a lower limit.
# Beyond: The request is rejected.
KEY_BYTES_MAX: Final = 1024
# Limit (Cluster): The values of one write or transaction.
# Beyond: The request is rejected. Store larger values as files.
VALUE_BYTES_MAX: Final = 1 << 20
# Limit (Cluster): Operations in one transaction.
# Beyond: The transaction is rejected.
OPERATIONS_MAX: Final = 512  # per transaction
_OPERATIONS_OF_1_MAX: Final = 128  # the limit in version 1 of the format `store`


class Put(msgspec.Struct, frozen=True, array_like=True, tag=1):
    """Set a key. With a non-zero `lease`, the key is deleted when that lease ends."""

    key: bytes
    value: bytes
    lease: int = 0


class Delete(msgspec.Struct, frozen=True, array_like=True, tag=2):
    """Delete a key or, with `end`, all keys from `key` up to but excluding `end`."""

    key: bytes
    end: bytes = b""


class Check(msgspec.Struct, frozen=True, array_like=True):
    """A condition on a key: the revision of its last change (0 if the key must not exist), or its value."""

    key: bytes
    revision: int | None = None
    value: bytes | None = None


class Transaction(msgspec.Struct, frozen=True, array_like=True, tag=3):
    """Apply `then` if every check is true, otherwise `otherwise`, atomically at one revision.

    Each branch may have its own preconditions (`then_needs`, `otherwise_needs`). If one is false, nothing is
    applied and the outcome is an error.
    """

    checks: tuple[Check, ...]
    then: tuple[Put | Delete, ...]
    otherwise: tuple[Put | Delete, ...] = ()
    then_needs: tuple[Check, ...] = ()
    otherwise_needs: tuple[Check, ...] = ()


class Grant(msgspec.Struct, frozen=True, array_like=True, tag=4):
    """Create a lease that ends `ttl_ms` after its last renewal. Its ID is the outcome's revision."""

    ttl_ms: int


class Renew(msgspec.Struct, frozen=True, array_like=True, tag=5):
    """Renew a lease for its full time to live."""

    lease: int


class Revoke(msgspec.Struct, frozen=True, array_like=True, tag=6):
    """End a lease and delete its keys.

    With `renewals`, only if its renewal count matches; expiry uses this.
    """

    lease: int
    renewals: int | None = None


class Open(msgspec.Struct, frozen=True, array_like=True, tag=7):
    """Open a client session. Its ID is the outcome's revision."""


class Close(msgspec.Struct, frozen=True, array_like=True, tag=8):
    """Close a client session."""

    session: int


Operation: TypeAlias = Put | Delete | Transaction | Grant | Renew | Revoke | Open | Close


class Skip(msgspec.Struct, frozen=True, array_like=True, tag=9):
    """If the revision is less than `below`, raise it by `RESTORE_SKIP` and `extra`, and forget all changes.

    Only restored members propose this, never clients: see `gateway.cluster.server.restore_skip`.
    """

    below: int
    extra: int


class Request(msgspec.Struct, frozen=True, array_like=True):
    """One entry of the log. The proposing member assigns `id`, to match the outcome to the waiting caller.

    Within a session, a repeated `serial` is executed once and gets the same outcome. The client has received
    the outcomes up to the serial `settled`, so those can be discarded.
    """

    id: int
    operation: Operation | Skip
    session: int = 0
    serial: int = 0
    settled: int = 0


class Outcome(msgspec.Struct, frozen=True, array_like=True):
    """The result of a request.

    `revision` is the store's revision afterwards. `error` is a human-readable message, empty on success.
    """

    revision: int
    is_done: bool = True  # for a transaction: whether its checks were true
    count: int = 0  # number of keys deleted or set
    error: str = ""


_ENCODER: Final = msgspec.msgpack.Encoder()
_REQUEST: Final = msgspec.msgpack.Decoder(Request)


def encode_request(request: Request) -> bytes:
    """Encode a request as the data of a log entry."""
    return _ENCODER.encode(request)


def decode_request(data: bytes) -> Request:
    """Decode the data of a log entry. Raises one of `DECODE_ERRORS`."""
    return _REQUEST.decode(data)


def min_format_version(operation: Operation | Skip) -> int:
    """Return the oldest version of the format `store` that supports this operation.

    A new operation needs a new version here. Members reject it until all of them have announced that version.
    Deletions and revocations must stay at version 1, so that they never wait for a member.
    """
    if not isinstance(operation, Transaction):
        return 1
    count = max(len(operation.checks), len(operation.then), len(operation.otherwise))
    return 2 if operation.then_needs or operation.otherwise_needs or count > _OPERATIONS_OF_1_MAX else 1


def operation_error(operation: Operation | Skip) -> str:
    """Return a message that says why an operation is invalid, or an empty string if it is valid."""
    if isinstance(operation, Put):  # the most common case
        keys, size = [operation.key], len(operation.value)
    elif isinstance(operation, Transaction):
        checks = (*operation.checks, *operation.then_needs, *operation.otherwise_needs)
        count = max(len(checks), len(operation.then), len(operation.otherwise))
        if count > OPERATIONS_MAX:
            return f"found {count} operations, expected at most {OPERATIONS_MAX}"
        keys = [step.key for step in (*checks, *operation.then, *operation.otherwise)]
        puts = [step for step in (*operation.then, *operation.otherwise) if isinstance(step, Put)]
        size = sum(len(put.value) for put in puts)
    elif isinstance(operation, Delete):
        keys, size = [operation.key], 0
    elif isinstance(operation, Grant):
        return "" if operation.ttl_ms > 0 else f"found a lease of {operation.ttl_ms} ms, expected above 0"
    else:
        return ""
    for key in keys:
        if not 0 < len(key) <= KEY_BYTES_MAX:
            return f"found a key of {len(key)} bytes, expected 1 to {KEY_BYTES_MAX}"
    return (
        f"found values of {size} bytes, expected at most {VALUE_BYTES_MAX}" if size > VALUE_BYTES_MAX else ""
    )
