"""Which store programs use, and what that means for a reader of the embedded one.

After `gateway cluster move`, its record decides. Without a move, each member that is configured for etcd or
NATS says so under `STORAGE_ENGINES`, so that the other members and the caches know it. `STORAGE_S3` does
the same for objects.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING, Final

from gateway.cluster.keyvalue.reserved_keys import STORAGE_ENGINES, STORAGE_MOVE, STORAGE_S3
from gateway.cluster.storage.entries import DETAILS
from gateway.cluster.wire.caching import ProgramsStore
from gateway.cluster.wire.changes import end_of
from gateway.cluster.wire.commands import Delete, Put

if TYPE_CHECKING:
    from collections.abc import Collection, Sequence

    from gateway.api.management.wire import ExternalStore
    from gateway.cluster.keyvalue.store import Store

EMBEDDED: Final = "embedded"
BUCKET_GRACE_S: Final = 40.0  # time for a new member to probe S3, and for the others to find that probe
_MEMBERS_MAX: Final = 100
_SAMPLED_KEYS: Final = 100


def programs_store(store: Store) -> ProgramsStore | None:
    """Return the external engine that programs use, or None if they use `store`."""
    engines = _engines(store)
    if not engines and store.get(STORAGE_MOVE) is None:
        return None
    from gateway.cluster.storage.move_record import (  # few sites need it
        Stage,
        current_move,
        engine_title,
        finished_return,
    )

    if (move := current_move(store.get)) is not None:
        return ProgramsStore(
            engine_title(move.engine),
            has_old_copy=move.stage is not Stage.DELETED,
            has_moved=True,
            is_copying=move.stage is Stage.COPYING,
        )
    if (returned := finished_return(store.get)) is not None:  # no platform serves programs from that engine
        engines = {member: engine for member, engine in engines.items() if engine != returned.engine}
    return ProgramsStore(engine_title(min(engines.values())), _has_programs_keys(store)) if engines else None


def _engines(store: Store) -> dict[int, str]:
    return _stated(store, STORAGE_ENGINES)


def _stated(store: Store, prefix: bytes) -> dict[int, str]:
    items = store.range(prefix, end_of(prefix), limit=_MEMBERS_MAX)
    return {int(key[len(prefix) :]): item.value.decode() for key, item in items}


def snapshot_warning(engine: str) -> str:
    """Return the warning about a snapshot of the embedded store while programs use `engine`."""
    return (
        "warning: the snapshot omits the current keys and applications of programs, and has at most an old "
        f"copy: back up {engine} separately"
    )


def move_obstacle(store: Store, engine: str | None) -> str | None:
    """Return what to do about an incomplete move, or about an `engine` from which the site has returned."""
    if store.get(STORAGE_MOVE) is None:
        return None
    from gateway.cluster.storage.move_record import RETURN_REMEDY, current_move, finished_return

    if (move := current_move(store.get)) is not None:
        return None if move.is_complete else move.refusal("")
    returned = finished_return(store.get)
    return f"{returned.summary}: {RETURN_REMEDY}" if returned and returned.engine == engine else None


def move_target(store: Store) -> str:
    """Return the engine of the latest move as it is written in messages, or an empty string."""
    from gateway.cluster.storage.move_record import decode_move, engine_title

    item = store.get(STORAGE_MOVE)
    return "" if item is None else engine_title(decode_move(item.value).engine)


def _has_programs_keys(store: Store) -> bool:
    """`gateway cluster delete` and `put` leave a key's metadata behind, with an earlier revision."""
    return any(
        (item := store.get(key[len(DETAILS) :])) is not None and item.changed == details.changed
        for key, details in store.range(DETAILS, end_of(DETAILS), limit=_SAMPLED_KEYS)
    )


def engine_update(
    store: Store, member: int, engine: str | None, members: Collection[int], *, uses_s3: bool = False
) -> Put | Delete | None:
    """Return the next change that makes the store state a member's stores, and forget removed members.

    `engine` is None without a `storage` section.
    """
    for prefix, wanted in (
        (STORAGE_ENGINES, None if engine == EMBEDDED else engine),
        (STORAGE_S3, "s3" if uses_s3 else None),
    ):
        stated = _stated(store, prefix)
        if stated.get(member) != wanted:
            key = prefix + b"%d" % member
            return Delete(key) if wanted is None else Put(key, wanted.encode())
        for removed in stated.keys() - set(members):
            return Delete(prefix + b"%d" % removed)
    return None


def engine_warnings(store: Store, member: int, engine: str | None) -> Iterator[str]:
    """Yield a member's warnings about an incomplete move, or a change of the engine without a move."""
    if obstacle := move_obstacle(store, engine):
        yield obstacle
        return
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


def s3_warnings(store: Store, member: int, *, uses_s3: bool, without_s3: Sequence[str]) -> Iterator[str]:
    """Yield a warning if only some members with `storage` use S3.

    `without_s3` are the others, as the platform of a member with S3 knows them.
    """
    if uses_s3 and without_s3:
        difference = f"this gateway has `storage.objects: s3`, and {name_members(without_s3)} not"
    elif not uses_s3 and (others := sorted(_stated(store, STORAGE_S3).keys() - {member})):
        difference = f"member {others[0]} has `storage.objects: s3`, and this gateway does not"
    else:
        return
    yield f"{difference}: an object may be unreadable through the other gateway. Use the same setting on all"


def absent_from_bucket(store: Store, stores: Sequence[ExternalStore]) -> list[str]:
    """Return the members with S3 whose probes are not in this member's bucket.

    The settings cannot be compared, because members may reach one bucket by different addresses.
    """
    writers = {name for external in stores for name in external.writers}
    members = map(str, sorted(_stated(store, STORAGE_S3))) if writers else ()
    return [name for name in members if name not in writers]


def bucket_warning(absent: Sequence[str]) -> str:
    """Return the warning about the result of `absent_from_bucket`."""
    return (
        f"{name_members(absent)} not write to this gateway's S3 bucket: an object may be unreadable through "
        "the other gateway. Use the same bucket and server on all, and start their storage platforms"
    )


def name_members(names: Sequence[str]) -> str:
    """Return "member 2 does" or "members 2, 3 do"."""
    return f"member {names[0]} does" if len(names) == 1 else f"members {', '.join(names)} do"
