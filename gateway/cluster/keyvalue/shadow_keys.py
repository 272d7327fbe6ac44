"""The keys in which gateways share shadows. They stay in the embedded store when programs' data is moved.

Users choose their names, so they are recognised by their value: see docs/reference/shadow-messages.md.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

import msgspec

from gateway.cluster.keyvalue.reserved_keys import MOVE_GUARD, STORAGE_MOVE
from gateway.cluster.keyvalue.store import Store
from gateway.cluster.wire.caching import ProgramsStore
from gateway.cluster.wire.commands import Check, Operation, Put, Transaction
from gateway.core.encoding.decoding import DECODE_ERRORS


class _ShadowState(msgspec.Struct, rename={"sender": "from"}):
    sender: str
    has: dict[str, int]
    everything: bool


_decode: Final = msgspec.json.Decoder(_ShadowState).decode


def is_shadow_state(value: bytes) -> bool:
    """Return whether a value is a participant's whole state of a shadow."""
    try:
        return b'"everything"' in value and _decode(value).everything
    except DECODE_ERRORS:
        return False


def unseen_write_error(programs: ProgramsStore | None, values: Iterable[bytes]) -> str:
    """Return an error if programs would not see these values, and no move has locked their keys, or ""."""
    if programs is None or programs.has_moved or all(map(is_shadow_state, values)):
        return ""
    return f"nothing was written: programs use {programs.engine}, not this store: use a storage client"


def past_move_guard(operation: Operation, store: Store) -> Operation:
    """Return an equivalent operation that the lock on the old copy admits, if it only writes shadows."""
    guard = store.get(MOVE_GUARD) if store.is_guarded else None
    record = None if guard is None else store.get(STORAGE_MOVE)
    if guard is None or record is None or record.changed != guard.changed:  # a site's rule has the same guard
        return operation
    write = Transaction((), (operation,)) if isinstance(operation, Put) else operation
    if not isinstance(write, Transaction) or not all(
        isinstance(step, Put) and is_shadow_state(step.value) for step in (*write.then, *write.otherwise)
    ):
        return operation
    needs = (*write.then_needs, Check(MOVE_GUARD, revision=guard.changed))
    return msgspec.structs.replace(write, then_needs=needs) if write.then else operation
