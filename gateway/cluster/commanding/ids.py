"""Commits the id of each command before its write, and its result afterwards."""

from __future__ import annotations

import asyncio
import hashlib
from collections.abc import Sequence
from itertools import islice
from typing import Final, Protocol

import msgspec

from gateway.aio.environment import current_environment
from gateway.cluster.commanding.executor import BATCH, PREFIX, RETRY_S, Executor, NotExecutorError
from gateway.cluster.commanding.overrides import SharedOverrides
from gateway.cluster.embedded.shared_store import SharedStore, StoreUnavailableError
from gateway.cluster.wire.commands import VALUE_BYTES_MAX, Check, Delete, Put
from gateway.core.clock import NS_PER_S, Clock
from gateway.core.command import Arrival, Command, CommandResult, Outcome, PartResult, RejectionCause
from gateway.pipeline.commands.audit import Key, KnownCommand, request_target
from gateway.pipeline.commands.memory import ACCEPTED_MAX, REJECTED_MAX

IDS: Final = PREFIX + b"ids/"
_REJECTED: Final = PREFIX + b"rejected/"  # apart, so that a flood cannot displace executed commands
_CLAIM_NS: Final = 5 * NS_PER_S  # longer than an election
_PRUNE_EVERY: Final = 500  # results
_REASON_CHARACTERS: Final = 300


class _Result(msgspec.Struct, frozen=True, omit_defaults=True):
    id: str
    outcome: Outcome
    reason: str = ""
    value: bool | int | float | None = None  # other values may be large, or confidential
    cause: str = ""
    parts: tuple[tuple[str, _Result], ...] = ()


class IdRecord(msgspec.Struct, frozen=True, omit_defaults=True):
    """The claim of a command's id, and later its result."""

    member: int
    run: str  # identifies the process
    target: str
    request: str  # a digest
    result: _Result | None = None
    is_open_recipe: bool = False  # it has several values, and neither a result nor an alarm


class UncommittedIds(Protocol):
    """The ids that are known without the store, by their keys in it."""

    def get(self, key: bytes) -> IdRecord | None:
        """Return the record of an id, if there is one."""
        ...

    async def add(self, key: bytes, record: IdRecord) -> str:
        """Save a claim durably. Return why that failed, or an empty string."""
        ...


class SharedIds:
    """Implements `IdSharing`."""

    def __init__(
        self,
        store: SharedStore,
        executor: Executor,
        overrides: SharedOverrides,
        clock: Clock,
        uncommitted: UncommittedIds | None = None,
    ) -> None:
        self._uncommitted: Final = uncommitted
        self._store: Final = store
        self._executor: Final = executor
        self._overrides: Final = overrides
        self._clock: Final = clock
        self._run: Final = current_environment().random_bytes(8).hex()
        self._claims: Final[dict[Key, IdRecord]] = {}  # of the commands in progress
        self._unshared: Final[dict[bytes, IdRecord]] = {}  # results that the store does not have yet
        self._has_results: Final = asyncio.Event()
        self._until_pruning = 0

    def _read(self, key: bytes) -> IdRecord | None:
        item = self._store.get(key)
        return None if item is None else msgspec.json.decode(item.value, type=IdRecord)

    def find(self, key: Key, request: bytes, local: KnownCommand | None) -> KnownCommand | None:
        """As `IdSharing.find`."""
        record = self._read(_store_key(key))
        if record is None and self._uncommitted is not None:
            record = self._uncommitted.get(_store_key(key))
        if record is None and local is None:
            record = self._read(_store_key(key, _REJECTED))
        if record is None or (local is not None and record.member == self._executor.member):
            return local
        if record.request != _digest(request):
            request = msgspec.json.encode((record.target, "another value"))
        result = _unfinished(key, record) if record.result is None else _restore(record.result)
        return KnownCommand(key=key, request=request, result=result)

    async def claim(self, known: KnownCommand, command: Command, arrival: Arrival) -> CommandResult | None:
        """As `IdSharing.claim`. The transaction also proves that no committed override is missing here."""
        if not self._executor.shares_command(arrival):
            return None
        key = _store_key(known.key)
        record = IdRecord(
            self._executor.member,
            self._run,
            command.target,
            _digest(known.request),
            is_open_recipe=known.values > 1,
        )
        self._claims[known.key] = record
        if self._executor.is_forced and self._uncommitted is not None:
            if error := await self._uncommitted.add(key, record):
                reason = f"not sent, because its id cannot be saved: {error}"
                return command.result(Outcome.REJECTED, reason, cause=RejectionCause.STORAGE)
            return None
        until_ns = min(command.deadline_monotonic_ns, self._clock.monotonic_ns() + _CLAIM_NS)
        while True:
            reason = "the shared overrides keep changing"
            try:
                checks = [Check(key, 0), self._overrides.unchanged()]
                if await self._executor.commit([Put(key, _encode(record))], checks) is not None:
                    return None
                await self._overrides.catch_up()
                if (stored := self._read(key)) is not None:  # possibly of an attempt that timed out
                    return None if stored == record else _unfinished(known.key, stored)
            except NotExecutorError as error:
                return command.result(Outcome.REJECTED, f"not sent: {error}", cause=RejectionCause.STANDBY)
            except StoreUnavailableError as error:
                reason = str(error)
                await asyncio.sleep(RETRY_S)
            if self._clock.monotonic_ns() >= until_ns:
                reason = f"not sent, because the cluster has not stored its id: {reason}"
                return command.result(Outcome.REJECTED, reason, cause=RejectionCause.STORAGE)

    def reject(self, known: KnownCommand, command: Command, arrival: Arrival) -> None:
        """As `IdSharing.reject`."""
        if (
            arrival.has_own_id
            and self._executor.shares_command(arrival)
            and len(self._unshared) < REJECTED_MAX
        ):
            self._unshared[_store_key(known.key, _REJECTED)] = IdRecord(
                self._executor.member,
                self._run,
                command.target,
                _digest(known.request),
                _shorten(known.result),
            )
            self._has_results.set()

    def finish(self, known: KnownCommand) -> None:
        """As `IdSharing.finish`."""
        if (record := self._claims.pop(known.key, None)) is None:
            return
        self._unshared[_store_key(known.key)] = msgspec.structs.replace(
            record, result=_shorten(known.result), is_open_recipe=False
        )
        if len(self._unshared) > ACCEPTED_MAX:
            del self._unshared[next(iter(self._unshared))]
        self._has_results.set()

    def take_abandoned_recipes(self) -> dict[bytes, IdRecord]:
        """Return, once, the recipes that other gateways have left without a result, by their keys.

        The audit file reports those of this gateway's earlier runs.
        """
        abandoned = {}
        for key, item in self._store.items(IDS).items():
            record = msgspec.json.decode(item.value, type=IdRecord)
            if record.is_open_recipe and record.run != self._run and key not in self._unshared:
                self._unshared[key] = msgspec.structs.replace(record, is_open_recipe=False)
                self._has_results.set()
                if record.member != self._executor.member:
                    abandoned[key] = record
        return abandoned

    async def run(self) -> None:
        """Share results, and delete the oldest ids, until cancelled."""
        while True:
            await self._has_results.wait()
            try:
                await self.flush()
                self._has_results.clear()
                if self._until_pruning <= 0:
                    await self._prune()
            except StoreUnavailableError:  # the member's health reports it
                await asyncio.sleep(RETRY_S)

    async def share_earlier(self, commands: Sequence[KnownCommand]) -> None:
        """Commit the ids that the store lacks, as after a single gateway has become a pair. Oldest first.

        They displace no id in the store, so those that it has pruned do not return.
        """
        store = self._store
        earlier = {_store_key(known.key): known for known in commands}
        while earlier:
            try:
                await store.sync()
                free = max(0, ACCEPTED_MAX - len(store.items(IDS)))
                missing = [key for key in earlier if store.get(key) is None]
                earlier = {key: earlier[key] for key in missing[max(0, len(missing) - free) :]}
                keys = list(earlier)
                for start in range(0, len(keys), BATCH):
                    batch = keys[start : start + BATCH]
                    puts = [Put(key, _encode(self._earlier_record(earlier[key]))) for key in batch]
                    await store.commit(puts, [Check(key, 0) for key in batch])
            except StoreUnavailableError:  # the member's health reports it
                await asyncio.sleep(RETRY_S)

    def _earlier_record(self, known: KnownCommand) -> IdRecord:
        target = request_target(known.request)
        return IdRecord(self._executor.member, "", target, _digest(known.request), _shorten(known.result))

    async def flush(self) -> None:
        """Commit all final results. Raises `StoreUnavailableError`."""
        while batch := dict(islice(self._unshared.items(), BATCH)):
            await self._store.sync()
            puts = [Put(key, _encode(record)) for key, record in batch.items() if self._is_own(key, record)]
            checks = [
                Check(put.key, item.changed if (item := self._store.get(put.key)) else 0) for put in puts
            ]
            if not puts or await self._store.commit(puts, checks) is not None:
                self._until_pruning -= len(batch)
                for key in batch:
                    self._unshared.pop(key, None)

    def _is_own(self, key: bytes, record: IdRecord) -> bool:
        """Return whether a result belongs in the store. Without a claim, only that of a forced write does."""
        if key.startswith(_REJECTED):
            return True
        if (stored := self._read(key)) is not None:
            return stored.run == self._run or (stored.run == record.run and stored.is_open_recipe)
        return record.result is not None and not record.result.outcome.is_unexecuted

    async def _prune(self) -> None:
        oldest: list[bytes] = []
        for prefix, limit in ((IDS, ACCEPTED_MAX), (_REJECTED, REJECTED_MAX)):
            by_age = sorted((item.created, key) for key, item in self._store.items(prefix).items())
            oldest += [key for _, key in by_age[:-limit]]
        for start in range(0, len(oldest), BATCH):
            await self._store.commit([Delete(key) for key in oldest[start : start + BATCH]])
        self._until_pruning = _PRUNE_EVERY


def _digest(data: bytes) -> str:
    return hashlib.sha256(data).hexdigest()[:32]


def _store_key(key: Key, prefix: bytes = IDS) -> bytes:
    return prefix + _digest(msgspec.json.encode(key)).encode()


def _encode(record: IdRecord) -> bytes:
    """Encode a record, without the results of single values if a batch would become too large."""
    data = msgspec.json.encode(record)
    if record.result is None or len(data) < VALUE_BYTES_MAX // (2 * BATCH):
        return data
    summary = msgspec.structs.replace(record.result, parts=())
    return msgspec.json.encode(msgspec.structs.replace(record, result=summary))


def _unfinished(key: Key, record: IdRecord) -> CommandResult:
    reason = f"gateway {record.member} has accepted this id, and may have sent the command"
    return CommandResult(id=key[1], outcome=Outcome.UNKNOWN, reason=reason)


def _shorten(result: CommandResult) -> _Result:
    return _Result(
        result.id,
        result.outcome,
        result.reason[:_REASON_CHARACTERS],
        result.value if isinstance(result.value, int | float) else None,
        "" if result.cause is None else result.cause.value,
        tuple((part.target, _shorten(part.result)) for part in result.parts),
    )


def _restore(result: _Result) -> CommandResult:
    return CommandResult(
        id=result.id,
        outcome=result.outcome,
        reason=result.reason,
        value=result.value,
        cause=next((cause for cause in RejectionCause if cause.value == result.cause), None),
        parts=tuple(PartResult(target, _restore(part)) for target, part in result.parts),
    )
