"""Replays the newest changes of the store when a copy is loaded, in bounded memory.

Watches that ran before a restart of this process resume from these changes. An engine may keep far more
history than that: etcd keeps every value until it is compacted.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from contextlib import aclosing
from typing import Final

from gateway.cluster.storage.engine import Compacted, Engine, Update
from gateway.cluster.wire.changes import end_of

REPLAY_REVISIONS: Final = 20_000  # how far back the replay starts
REPLAY_BYTES: Final = 8 << 20  # size of the keys and values retained, as in the embedded store


async def replay(
    engine: Engine, *, begin: int, upto: int, apply: Callable[[Update], None]
) -> tuple[int, deque[Update]]:
    """Call `apply` for each update after revision `begin` up to `upto`, in order.

    Return the revision from which the newest updates up to `upto` are complete, and those updates.
    Raises `Compacted` if the engine no longer has the updates after `begin`.
    """
    oldest, applied = max(1, min(begin, upto - REPLAY_REVISIONS) + 1), begin
    while True:
        if oldest > applied + 1 and upto > applied:
            raise Compacted(applied + 1, oldest)
        retained: deque[Update] = deque()
        if oldest > upto:
            return upto + 1, retained
        size, start = 0, oldest
        try:
            async with aclosing(engine.watch(b"\x00", end_of(b""), from_revision=start)) as updates:
                async for update in updates:
                    if update.changes and update.revision <= upto:
                        if update.revision > applied:
                            apply(update)
                            applied = update.revision
                        retained.append(update)
                        size += _size_of(update)
                        while size > REPLAY_BYTES and len(retained) > 1:
                            dropped = retained.popleft()
                            size -= _size_of(dropped)
                            oldest = dropped.revision + 1
                    if update.revision >= upto:
                        return oldest, retained
        except Compacted as error:
            if error.oldest <= start:
                raise
            oldest = error.oldest


def _size_of(update: Update) -> int:
    return sum(len(change.key) + (len(change.item.value) if change.item else 0) for change in update.changes)
