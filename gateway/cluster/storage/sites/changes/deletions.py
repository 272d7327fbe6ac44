"""Determine why a recorded key is missing.

Only an explicit deletion of a shared key may remove changes elsewhere.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from itertools import chain
from typing import Final

import msgspec

from gateway.cluster.origin_markers import IN_DOUBT
from gateway.cluster.replication.rules import RuleFinder
from gateway.cluster.storage.copy import StoreCopy
from gateway.cluster.storage.entries import Details, decode_details
from gateway.cluster.storage.objects.set_aside import SetAside, set_aside_operations
from gateway.cluster.storage.sites.changes.records import RECORDS, SHARED, Content, Record
from gateway.cluster.storage.sites.changes.rules import LEAD, PLAIN, KeyRule, KeyRules, RuleSummary
from gateway.cluster.wire.commands import Delete, Put

_summaries: Final = msgspec.msgpack.Decoder(tuple[RuleSummary, ...]).decode


def is_expiry(rule: KeyRule, record: Record, content: Content | None, now_ms: int) -> bool:
    """Return whether a key may have been deleted because its lease or its lifetime ended.

    `content` is its last content, if that is still known. Doubtful cases count as an expiry, which only means
    that a concurrent change at another site survives.
    """
    if record.is_leased:
        return True
    details = decode_details(content.details) if content is not None and content.details else Details()
    if 0 < details.delete_at_ms <= now_ms:
        return True
    written_ms = min(record.place, details.written_ms or record.version.last.number)
    return bool(rule.delete_after_ms) and now_ms - written_ms >= rule.delete_after_ms // 2


def store_rules_operation(copy: StoreCopy, rules: KeyRules) -> Put | None:
    """Return the operation that stores which keys are now shared, or None if the store is up to date."""
    item, now = copy.get(SHARED), msgspec.msgpack.encode(rules.summaries())
    return Put(SHARED, now) if item is None or item.value != now else None


def missing_unshared_keys(copy: StoreCopy, rules: KeyRules, records: Mapping[bytes, Record]) -> list[bytes]:
    """Return the recorded keys that are missing and that the previous agent's rules did not share."""
    item = copy.get(SHARED)
    before = rules.summaries() if item is None else _summaries(item.value)
    finder = RuleFinder([rule.match for rule in before])

    def was_shared(key: bytes) -> bool:
        at = finder.find(key)
        if at is None:
            return False
        # A release that did not store its rules streamed the plain ones. It copied led keys without updating
        # their records, and a copy may still have the recorded version of a key that the leader deleted.
        return before[at].kind in {PLAIN, LEAD} if item is None else bool(before[at].kind)

    return [
        key
        for key, record in records.items()
        if not record.is_removed and copy.get(key) is None and not was_shared(key)
    ]


def drop_operations(copy: StoreCopy, keys: Sequence[bytes], site: str, now_ms: int) -> list[Put | Delete]:
    """Return the operations that drop the records of missing keys, and set doubtful deletions aside."""
    is_in_doubt = (item := copy.get(SHARED)) is not None and item.value == IN_DOUBT
    writes = [SetAside(key, None, site=site, since_ms=now_ms) for key in keys if is_in_doubt]
    return [*chain(*map(set_aside_operations, writes)), *[Delete(RECORDS + key) for key in keys]]
