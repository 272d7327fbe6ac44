"""Create the records for writes that every site applies itself, so that the stream need not send them."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from gateway.cluster.storage.engine import NoAnswer
from gateway.cluster.storage.entries import DETAILS
from gateway.cluster.storage.sites.agent_store import NotAgentError
from gateway.cluster.storage.sites.changes.recorder import FIRST, ChangeRecorder
from gateway.cluster.storage.sites.changes.records import Content, Record, Version, digest_of
from gateway.cluster.storage.sites.changes.rules import KeyRules
from gateway.cluster.storage.sites.changes.transactions import (
    BYTES_AT_ONCE,
    OPERATIONS_AT_ONCE,
    Pending,
    pack_batches,
    transaction_bytes,
)
from gateway.cluster.storage.sites.changes.versioning import vectors, versions
from gateway.cluster.storage.sites.changes.versioning.versions import Side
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
    record_keeper: ChangeRecorder, rules: KeyRules, changes: Sequence[Put | Delete]
) -> dict[bytes, Version]:
    """Return, for each shared key, a version that replaces the recorded one."""
    return {
        key: versions.decide(
            _recorded_version(record_keeper, key),
            content,
            origin=record_keeper.origins.agent,
            now_ms=record_keeper.next_position(),
        )
        for key, content in contents_of(changes).items()
        if rules.replicated_rule(key)
    }


def _recorded_version(record_keeper: ChangeRecorder, key: bytes) -> Version:
    record = record_keeper.record(key)
    return Version() if record is None else record.version


async def commit(
    record_keeper: ChangeRecorder,
    rules: KeyRules,
    operations: Sequence[Put | Delete],
    agreed: Mapping[bytes, Version],
    checks: Sequence[Check],
) -> Outcome | None:
    """Apply the changes, and record the agreed versions in the same transaction if they fit."""
    async with record_keeper.lock:
        written = contents_of(operations)  # the other keys were written by an earlier step
        contents = {key: written.get(key) or record_keeper.content(key)[0] for key in agreed}
        sets = (record_keeper.next_position(),) if len(contents) > 1 else ()
        pending = []
        for key, content in contents.items():
            if rule := rules.replicated_rule(key):
                # The write also replaces changes that only this site had.
                side = versions.overrule(
                    Side(agreed[key], content), Side(_recorded_version(record_keeper, key), Content())
                )
                position, digest = record_keeper.reserve_position(), digest_of(content)
                version = vectors.trim(side.version, record_keeper.retired.read())
                record = Record(position, version, digest, rule.urgency, sets=sets, is_agreed=True)
                pending.append(Pending(key, record, content, 0, is_new=False))
        everything = [*operations, *[key.record_operation() for key in pending]]
        locks = sum(bool(rule.keep_ms) for key in written if (rule := rules.for_key(key)))
        fits = (
            len(everything) + locks <= OPERATIONS_AT_ONCE and transaction_bytes(everything) <= BYTES_AT_ONCE
        )
        if fits and all(map(record_keeper.is_recordable, pending)):
            try:
                outcome = await record_keeper.store.change(everything, checks=checks)
            except NoAnswer:
                record_keeper.schedule_recheck(contents)
                raise
            record_keeper.add_to_table(pending if outcome is not None else ())
            return outcome
        outcome = await record_keeper.store.change(operations, checks=checks)
        for part in pack_batches([key] for key in pending) if outcome is not None else ():
            try:
                await record_keeper.commit(part)
            except NotAgentError:
                raise
            except GatewayError:
                break  # the keeper records them as local changes, and equal content merges silently
            record_keeper.add_to_table(part)
        return outcome
