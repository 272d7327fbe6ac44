"""Create the records for writes that every site applies itself, so that the stream need not send them."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from gateway.cluster.storage.engine import NoAnswer
from gateway.cluster.storage.entries import DETAILS
from gateway.cluster.storage.sites.agent_store import NotAgent
from gateway.cluster.storage.sites.changes import versions
from gateway.cluster.storage.sites.changes.keeper import FIRST, RecordKeeper
from gateway.cluster.storage.sites.changes.records import Content, Record, Version, digest_of
from gateway.cluster.storage.sites.changes.rules import KeyRules
from gateway.cluster.storage.sites.changes.transactions import (
    BYTES_AT_ONCE,
    OPERATIONS_AT_ONCE,
    Pending,
    bytes_of,
    packed,
)
from gateway.cluster.storage.sites.changes.versions import Side
from gateway.cluster.wire.commands import Check, Delete, Outcome, Put
from gateway.core.errors import GatewayError


def contents_of(changes: Sequence[Put | Delete]) -> dict[bytes, Content]:
    """Return the content of each key after the changes."""
    last = {change.key: change.value if isinstance(change, Put) else None for change in changes}
    return {
        key: Content() if value is None else Content(value, last.get(DETAILS + key) or b"")
        for key, value in last.items()
        if key >= FIRST
    }


def versions_for(
    record_keeper: RecordKeeper, rules: KeyRules, changes: Sequence[Put | Delete]
) -> dict[bytes, Version]:
    """Return, for each shared key, a version that replaces the recorded one."""
    return {
        key: versions.decide(
            _recorded(record_keeper, key),
            content,
            origin=record_keeper.origin,
            now_ms=record_keeper.next_place(),
        )
        for key, content in contents_of(changes).items()
        if rules.shared(key)
    }


def _recorded(record_keeper: RecordKeeper, key: bytes) -> Version:
    record = record_keeper.record(key)
    return Version() if record is None else record.version


async def commit(
    record_keeper: RecordKeeper,
    rules: KeyRules,
    operations: Sequence[Put | Delete],
    agreed: Mapping[bytes, Version],
    checks: Sequence[Check],
) -> Outcome | None:
    """Apply the changes, and record the agreed versions in the same transaction if they fit."""
    async with record_keeper.lock:
        written = contents_of(operations)  # the other keys were written by an earlier step
        contents = {key: written.get(key) or record_keeper.content(key)[0] for key in agreed}
        sets = (record_keeper.next_place(),) if len(contents) > 1 else ()
        pending = []
        for key, content in contents.items():
            if rule := rules.shared(key):
                # The write also replaces changes that only this site had.
                side = versions.overrule(
                    Side(agreed[key], content), Side(_recorded(record_keeper, key), Content())
                )
                position, digest = record_keeper.take_place(), digest_of(content)
                record = Record(position, side.version, digest, rule.urgency, sets=sets, is_agreed=True)
                pending.append(Pending(key, record, content, 0, is_new=False))
        everything = [*operations, *[key.record_operation() for key in pending]]
        locks = sum(bool(rule.keep_ms) for key in written if (rule := rules.of(key)))
        fits = len(everything) + locks <= OPERATIONS_AT_ONCE and bytes_of(everything) <= BYTES_AT_ONCE
        if fits and all(map(record_keeper.is_recordable, pending)):
            try:
                outcome = await record_keeper.store.change(everything, checks=checks)
            except NoAnswer:
                record_keeper.look_again(contents)
                raise
            record_keeper.enter(pending if outcome is not None else ())
            return outcome
        outcome = await record_keeper.store.change(operations, checks=checks)
        for part in packed([key] for key in pending) if outcome is not None else ():
            try:
                await record_keeper.commit(part)
            except NotAgent:
                raise
            except GatewayError:
                break  # the keeper records them as local changes, and equal content merges silently
            record_keeper.enter(part)
        return outcome
