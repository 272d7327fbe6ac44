"""The embedded store's side of a move: its record, the lock on programs' keys, and their deletion."""

from __future__ import annotations

from itertools import groupby
from typing import Final

from gateway.cluster.keyvalue.reserved_keys import MOVE_GUARD, STORAGE_MOVE
from gateway.cluster.keyvalue.shadow_keys import is_shadow_state
from gateway.cluster.storage.engine import Engine, WriteIdentity
from gateway.cluster.storage.entries import APPLICATIONS, DETAILS, IDENTITY, KEYS, LEASES
from gateway.cluster.storage.move.content import FIRST_KEY, LAST_KEY, MOVED_PREFIXES, read_range
from gateway.cluster.storage.move_record import MoveRecord, Stage, decode_move
from gateway.cluster.storage.sites.ports import SITES
from gateway.cluster.wire.changes import end_of
from gateway.cluster.wire.commands import Check, Delete, Transaction
from gateway.core.errors import GatewayError

_NO_SESSION: Final = WriteIdentity(0, 0)  # opening one would change the revision; every write is conditional


class OldCopy:
    """The programs' data in the embedded store. Call `read` first. Methods raise `GatewayError`."""

    def __init__(self, engine: Engine) -> None:
        self.engine: Final = engine
        self.record: MoveRecord | None = None
        self.revision = 0  # of the record

    async def read(self) -> None:
        """Read the record."""
        for item in (await self.engine.look(STORAGE_MOVE)).held:
            self.record, self.revision = decode_move(item.value), item.revision

    async def write(self, record: MoveRecord) -> None:
        """Replace the record, and lock or unlock the programs' keys in the same step."""
        outcome = await self.engine.change(record.update(self.revision), _NO_SESSION)
        if not outcome.is_done:
            raise GatewayError("the record of the move has changed: is the command running twice? Repeat it")
        self.record, self.revision = record, outcome.revision

    async def is_source_of(self, target: Engine, mark: MoveRecord) -> bool:
        """Return whether a target has a complete move of this store that the record lacks or has left.

        A state from before the move is recognised by a random value that the target has too. A store
        without any has never served programs, so the cluster's name is enough.
        """
        record = self.record
        if mark.stage is not Stage.MOVED:
            return False
        if record is not None and record.stage is not Stage.RETURNED:
            return False
        if record is not None and mark.base <= record.base:
            return mark.id == record.id
        own = await _random_values(self.engine)
        return not own or not own.isdisjoint(await _random_values(target))

    async def has_changed(self, applications: dict[bytes, bytes]) -> bool:
        """Return whether the data may have changed since `write`. The lock does not cover `applications`."""
        if [item.revision for item in (await self.engine.look(MOVE_GUARD)).held] != [self.revision]:
            return True
        stored = await read_range(self.engine, APPLICATIONS, end_of(APPLICATIONS))
        return {key: item.value for key, item in stored.items()} != applications

    async def delete(self) -> None:
        """Delete the programs' data but no shadows, in steps that are too small to block a gateway."""
        guard = (await self.engine.look(MOVE_GUARD)).held
        checks = (
            Check(STORAGE_MOVE, revision=self.revision),
            *(Check(item.key, revision=item.revision) for item in guard),
        )
        ranges = [(prefix, end_of(prefix)) for prefix in (*MOVED_PREFIXES, DETAILS, LEASES)]
        ranges += (SITES, MOVE_GUARD), (MOVE_GUARD + b"\0", end_of(SITES))  # left from a time with `sites`
        for first, end in (*ranges, (FIRST_KEY, LAST_KEY)):
            await self._delete_range(first, end, checks)

    async def _delete_range(self, first: bytes, end: bytes, checks: tuple[Check, ...]) -> None:
        while held := (await self.engine.look(first, end)).held:
            for is_shadow, run in groupby(held, lambda item: is_shadow_state(item.value)):
                if not is_shadow:
                    keys = [item.key for item in run]
                    deletion = Transaction(checks, (Delete(keys[0], keys[-1] + b"\0"),))
                    if not (await self.engine.change(deletion, _NO_SESSION)).is_done:
                        raise GatewayError("the record of the move has changed during the deletion")
            first = held[-1].key + b"\0"


async def _random_values(engine: Engine) -> set[bytes]:
    """Return the store's identity, its secret keys, and the applications with their secrets' digests."""
    return {
        item.value
        for prefix in (IDENTITY, KEYS, APPLICATIONS)
        for item in (await read_range(engine, prefix, end_of(prefix))).values()
    }
