"""Which store programs use, and what that means for a reader of the embedded one.

After `gateway cluster move`, its record decides. Without a move, each member that is configured for etcd or
NATS says so under `STORAGE_ENGINES`, so that the other members and the caches know it.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING, Final

from gateway.cluster.keyvalue.reserved_keys import STORAGE_ENGINES, STORAGE_MOVE
from gateway.cluster.storage.entries import DETAILS
from gateway.cluster.wire.caching import ProgramsStore
from gateway.cluster.wire.changes import end_of
from gateway.cluster.wire.commands import Delete, Put

if TYPE_CHECKING:
    from collections.abc import Collection

    from gateway.cluster.keyvalue.store import Store

EMBEDDED: Final = "embedded"
_MEMBERS_MAX: Final = 100
_SAMPLED_KEYS: Final = 100


def programs_store(store: Store) -> ProgramsStore | None:
    """Return the external engine that programs use, or None if they use `store`."""
    engines = _engines(store)
    if not engines and store.get(STORAGE_MOVE) is None:
        return None
    from gateway.cluster.storage.move.record import Stage, current_move, engine_title  # few sites need it

    if (move := current_move(store.get)) is not None:
        return ProgramsStore(engine_title(move.engine), move.stage is not Stage.DELETED, has_moved=True)
    return ProgramsStore(engine_title(min(engines.values())), _has_programs_keys(store)) if engines else None


def _engines(store: Store) -> dict[int, str]:
    items = store.range(STORAGE_ENGINES, end_of(STORAGE_ENGINES), limit=_MEMBERS_MAX)
    return {int(key[len(STORAGE_ENGINES) :]): item.value.decode() for key, item in items}


def _has_programs_keys(store: Store) -> bool:
    """`gateway cluster delete` and `put` leave a key's metadata behind, with an earlier revision."""
    return any(
        (item := store.get(key[len(DETAILS) :])) is not None and item.changed == details.changed
        for key, details in store.range(DETAILS, end_of(DETAILS), limit=_SAMPLED_KEYS)
    )


def engine_update(
    store: Store, member: int, engine: str | None, members: Collection[int]
) -> Put | Delete | None:
    """Return the next change that makes the store state a member's engine, and forget removed members.

    `engine` is None without a `storage` section.
    """
    engines, wanted = _engines(store), None if engine == EMBEDDED else engine
    if engines.get(member) != wanted:
        key = STORAGE_ENGINES + b"%d" % member
        return Delete(key) if wanted is None else Put(key, wanted.encode())
    return next((Delete(STORAGE_ENGINES + b"%d" % other) for other in engines if other not in members), None)


def engine_warnings(store: Store, member: int, engine: str | None) -> Iterator[str]:
    """Yield a member's warnings about a change of the engine without a move."""
    programs = None if engine is None else programs_store(store)
    if programs is None or programs.has_moved:  # after a move, the platform rejects a wrong engine
        return
    for other, theirs in _engines(store).items():
        if other != member and theirs != engine:
            yield (
                f"this gateway has `storage.engine: {engine}`, and member {other} has `{theirs}`: their "
                "programs see different keys. Use the same engine on all"
            )
            return
    if engine != EMBEDDED and programs.has_old_copy:
        yield (
            f"programs use {programs.engine}, but their earlier keys were not moved there, and "
            "`gateway cluster get` and caches still show them: move them (`gateway cluster move --help`), "
            "or delete them"
        )
