"""What can be asked of the replicated store, and what it answers.

All of it travels and is kept as MessagePack.
"""

from __future__ import annotations

from typing import Final, TypeAlias

import msgspec

# Limit (Cluster): One key in the cluster's store. The storage platform has a lower limit.
# Beyond: The request is refused.
KEY_BYTES_MAX: Final = 1024
# Limit (Cluster): The values of one write or transaction.
# Beyond: The request is refused. Store larger values as files.
VALUE_BYTES_MAX: Final = 1 << 20
# Limit (Cluster): Operations in one transaction.
# Beyond: The transaction is refused.
OPERATIONS_MAX: Final = 512  # in one transaction
_OPERATIONS_OF_1_MAX: Final = 128  # in version 1 of the format `store`


class Put(msgspec.Struct, frozen=True, array_like=True, tag=1):
    """Set a key. `lease`: it goes with that lease; 0 for none."""

    key: bytes
    value: bytes
    lease: int = 0


class Delete(msgspec.Struct, frozen=True, array_like=True, tag=2):
    """Remove a key, or with `end` all from `key` up to and without `end`."""

    key: bytes
    end: bytes = b""


class Check(msgspec.Struct, frozen=True, array_like=True):
    """A condition on a key: the revision that changed it last (0: there is no such key), or its value."""

    key: bytes
    revision: int | None = None
    value: bytes | None = None


class Transaction(msgspec.Struct, frozen=True, array_like=True, tag=3):
    """`then` where every check holds, else `otherwise`; all at one revision.

    Each way may have needs of its own: where one of them does not hold, nothing is done, and the answer
    is an error.
    """

    checks: tuple[Check, ...]
    then: tuple[Put | Delete, ...]
    otherwise: tuple[Put | Delete, ...] = ()
    then_needs: tuple[Check, ...] = ()
    otherwise_needs: tuple[Check, ...] = ()


class Grant(msgspec.Struct, frozen=True, array_like=True, tag=4):
    """A lease; its number is the answer's revision. It ends `ttl_ms` after it was last renewed."""

    ttl_ms: int


class Renew(msgspec.Struct, frozen=True, array_like=True, tag=5):
    """Let a lease last again as long as it was granted."""

    lease: int


class Revoke(msgspec.Struct, frozen=True, array_like=True, tag=6):
    """End a lease and remove its keys. `renewals`: only if it was renewed so often; how one runs out."""

    lease: int
    renewals: int | None = None


class Open(msgspec.Struct, frozen=True, array_like=True, tag=7):
    """A client session; its number is the answer's revision."""


class Close(msgspec.Struct, frozen=True, array_like=True, tag=8):
    """Forget a session."""

    session: int


Operation: TypeAlias = Put | Delete | Transaction | Grant | Renew | Revoke | Open | Close


class Request(msgspec.Struct, frozen=True, array_like=True):
    """One entry of the log. `id` is the asking member's, to find who waits.

    With a session, the same `serial` is carried out once and answered again; `settled`: answers up to that
    serial have arrived and can be forgotten.
    """

    id: int
    operation: Operation
    session: int = 0
    serial: int = 0
    settled: int = 0


class Outcome(msgspec.Struct, frozen=True, array_like=True):
    """What became of a request.

    `revision` is the store's after it; `error` is for people, empty where none.
    """

    revision: int
    is_done: bool = True  # of a transaction: whether its checks held
    count: int = 0  # keys removed or set
    error: str = ""


_ENCODER: Final = msgspec.msgpack.Encoder()
_REQUEST: Final = msgspec.msgpack.Decoder(Request)


def encode_request(request: Request) -> bytes:
    """The data of an entry."""
    return _ENCODER.encode(request)


def decode_request(data: bytes) -> Request:
    """The other way. Raises one of `DECODE_ERRORS`."""
    return _REQUEST.decode(data)


def version_of(operation: Operation) -> int:
    """The oldest version of the format `store` that has this operation."""
    if not isinstance(operation, Transaction):
        return 1
    count = max(len(operation.checks), len(operation.then), len(operation.otherwise))
    return 2 if operation.then_needs or operation.otherwise_needs or count > _OPERATIONS_OF_1_MAX else 1


def problem_of(operation: Operation) -> str:
    """Why it is not taken, for people; empty where it is."""
    if isinstance(operation, Put):  # nearly always
        keys, size = [operation.key], len(operation.value)
    elif isinstance(operation, Transaction):
        checks = (*operation.checks, *operation.then_needs, *operation.otherwise_needs)
        count = max(len(checks), len(operation.then), len(operation.otherwise))
        if count > OPERATIONS_MAX:
            return f"found {count} operations, expected at most {OPERATIONS_MAX}"
        keys = [one.key for one in (*checks, *operation.then, *operation.otherwise)]
        puts = [one for one in (*operation.then, *operation.otherwise) if isinstance(one, Put)]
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
