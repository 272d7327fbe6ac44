"""Compute the result of merging each received key at this site, or why it cannot be applied.

Writes nothing.
"""

from __future__ import annotations

import logging
from collections.abc import Collection, Iterable, Sequence
from typing import Final

import msgspec

from gateway.cluster.keyvalue.guards import guard_key
from gateway.cluster.keyvalue.rejections import KEPT
from gateway.cluster.storage import conflicting_values
from gateway.cluster.storage.entries import decode_details
from gateway.cluster.storage.objects.set_aside import SetAside, set_aside_operations
from gateway.cluster.storage.sites.changes.arbiter import Arrival, Merged, PostponedError
from gateway.cluster.storage.sites.changes.chunks import locked_until_ms
from gateway.cluster.storage.sites.changes.messages import Changed, SentKey, Unit
from gateway.cluster.storage.sites.changes.recorder import SETS_MAX, ChangeRecorder
from gateway.cluster.storage.sites.changes.records import Content, Record, Version, digest_of, site_of
from gateway.cluster.storage.sites.changes.rules import PLAIN, KeyRule, KeyRules
from gateway.cluster.storage.sites.changes.stuck import blocked_reason
from gateway.cluster.storage.sites.changes.transactions import Pending
from gateway.cluster.storage.sites.changes.twins import are_twins
from gateway.cluster.storage.sites.changes.versioning import vectors, versions
from gateway.cluster.storage.sites.changes.versioning.versions import Side
from gateway.cluster.storage.sites.ports import SiteLines
from gateway.cluster.wire.commands import Check, Put
from gateway.core.clock import Clock, undetermined_reason
from gateway.core.crdt.conflict_resolution import SPLITTING_RULES
from gateway.core.errors import GatewayError

_log = logging.getLogger("gateway.sites")

CLOCK_SKEW_MAX_S: Final = 5.0  # maximum clock difference at which `newest` still applies
OTHER_VALUE_BYTES_MAX: Final = 1000  # length of a conflicting value's preview in the record


class Merger:
    """Merges received keys with the local ones.

    Hold the keeper's lock from a call until its result is committed.
    """

    def __init__(
        self, lines: SiteLines, record_keeper: ChangeRecorder, rules: KeyRules, *, clock: Clock
    ) -> None:
        self._lines: Final = lines
        self._keeper: Final = record_keeper
        self._rules: Final = rules
        self._clock: Final = clock
        # by site: why the clocks cannot determine the newest change
        self.clock_problems: Final[dict[str, str]] = {}

    def keys_needing_content(self, units: Iterable[Unit]) -> tuple[bytes, ...]:
        """Return the keys that were offered without content and whose content is needed."""
        offers = [sent for unit in units for sent in unit if sent.content is None]
        return tuple(
            [
                sent.key
                for sent in offers
                if (self._is_new(sent) or self._has_conflicting_value(sent) is False)
                and not self._hold(sent.key)
            ]
        )

    def _has_conflicting_value(self, sent: SentKey) -> bool | None:
        """Return whether the sender's value is stored here, or None if it is not part of a conflict."""
        entry = self._keeper.table.get(sent.key)
        if entry is None or not entry.record.version.is_in_conflict:
            return None
        digests = [change.value for change in entry.record.version.changes]
        for change in sent.version.changes:
            if sent.version.shown in {"", change.site} and change.value in digests:
                stored = conflicting_values.read(self._keeper.store.copy, sent.key, change)
                return stored is not None or change.value == entry.record.digest
        return None

    def _is_new(self, sent: SentKey) -> bool:
        record = self._keeper.record(sent.key)
        local_version = Version() if record is None else record.version
        # a conflict was resolved at one of the sites
        is_settled = local_version.seen == sent.version.seen and local_version.paths != sent.version.paths
        return (
            is_settled
            or sent.version.epoch > local_version.epoch
            or not versions.covers(local_version, sent.version)
        )

    def _hold(self, key: bytes) -> str:
        rule = self._rules.replicated_rule(key)
        return "" if rule is None else self._keeper.arbiters[rule.kind].hold(key)

    def merge(self, site: str, changed: Changed, unit: Unit) -> tuple[Sequence[Pending], dict[bytes, str]]:
        """Merge the keys of a unit, and return the pending changes and the rejected keys with their reasons.

        If one key cannot be applied, the whole unit is rejected.
        """
        changes, rejected = self._merge_all(site, changed, unit, is_kept=False)
        if len(unit) > 1 and any(key.record.version.is_in_conflict and not key.is_new for key in changes):
            changes, rejected = self._merge_all(site, changed, unit, is_kept=True)
        if not rejected:
            return changes, rejected
        reason = blocked_reason(next(iter(rejected)))
        return (), {sent.key: rejected.get(sent.key, reason) for sent in unit}

    def superseded_keys(
        self, units: Sequence[Unit], pending: Sequence[Sequence[Pending]], rejected: Collection[bytes]
    ) -> tuple[bytes, ...]:
        """Return the keys whose received content lost the merge, so that this site holds no part of it."""
        contents = {key.key: key.content for unit in pending for key in unit}
        return tuple(
            sent.key
            for unit in units
            for sent in unit
            if sent.content is not None
            and sent.key not in rejected
            and sent.content != (contents.get(sent.key) or self._keeper.content(sent.key)[0])
            and not self._joins_parts(sent.key)
        )

    def conflicting_keys(self, units: Iterable[Unit]) -> tuple[bytes, ...]:
        """Return the received keys that are in conflict here, and whose received value is stored in full."""
        conflicts = self._keeper.table.conflicts
        return tuple(
            sent.key
            for unit in units
            for sent in unit
            if sent.key in conflicts and self._has_conflicting_value(sent)
        )

    def _joins_parts(self, key: bytes) -> bool:
        rule = self._rules.replicated_rule(key)
        return rule is not None and rule.kind == PLAIN and rule.both_changed in SPLITTING_RULES

    def _merge_all(
        self, site: str, changed: Changed, unit: Unit, *, is_kept: bool
    ) -> tuple[list[Pending], dict[bytes, str]]:
        changes, rejected = list[Pending](), dict[bytes, str]()
        for sent in unit:
            try:
                if (pending := self._merge_key(site, changed, sent, is_kept=is_kept)) is not None:
                    changes.append(pending)
            except GatewayError as error:
                rejected[sent.key] = str(error)
        return changes, rejected

    def _merge_key(self, site: str, changed: Changed, sent: SentKey, *, is_kept: bool) -> Pending | None:
        """Return the merge result for a key, or None if nothing changes.

        Raises `GatewayError` if it cannot be applied.

        `is_kept` means that another key of the unit has a conflict, so this site keeps its own value of this
        key too.
        """
        record_keeper, key, own_site = self._keeper, sent.key, self._lines.local_site
        rule = self._rules.replicated_rule(key)
        if rule is None or site not in rule.at:
            raise PostponedError(f"no rule at {own_site} shares it with {site}")
        arbiter = record_keeper.arbiters[rule.kind]
        reason = arbiter.hold(key)
        if not reason and self._is_private(key, rule):
            reason = f"its value at {own_site} has a label or class that keeps it there; replace or delete it"
        if reason and self._is_new(sent):
            raise PostponedError(reason)
        if reason or sent.content is None:
            return None
        local, record, revision = record_keeper.side(key, rule)
        has_time = rule.both_changed == versions.NEWEST and self._are_clocks_reliable(site, sent.version)
        if rule.kind == PLAIN and rule.both_changed != versions.ASK:
            self._check_age(site, local.version, sent.version)
        retired, unaligned = record_keeper.retired.read(), (local, Side(sent.version, sent.content))
        local_version, remote_version = vectors.align(local.version, sent.version, retired)
        if record and self._is_purged(key, changed) and not versions.covers(local_version, remote_version):
            local_version = msgspec.structs.replace(local_version, is_expiry=True)  # it was written anew
        local, remote = Side(local_version, local.content), Side(remote_version, sent.content)
        arrival = Arrival(
            key=key, rule=rule, site=site, mine=local, theirs=remote, revision=revision, has_time=has_time
        )
        merged = arbiter.merge(arrival)
        if is_kept and merged.side.content != local.content:
            position = record_keeper.reserve_position()
            rewritten = versions.write(
                local, local.content, rule.both_changed, origin=record_keeper.origins.agent, now_ms=position
            )
            merged = arbiter.merge(msgspec.structs.replace(arrival, mine=Side(rewritten, local.content)))
        side = Side(vectors.trim(merged.side.version, retired), merged.side.content)
        also = (*merged.also, *self._keep_conflicting_value(key, side, sent.content))
        kept = self._keep_unseen_write(key, side, record, *unaligned)
        if not kept and rule.kind == PLAIN and rule.both_changed == "sum":
            kept = self._keep_total(key, side, local, remote)
        also += kept
        merged = msgspec.structs.replace(merged, side=side, also=also)
        content, is_new = merged.side.content, merged.side.content != local.content
        is_same = record is not None and merged.side.version == record.version
        if is_same and not (is_new or merged.also or merged.send_back):
            return None
        new = self._record(sent, rule, merged, record, changed.origin)
        if is_new and rule.keep_ms and are_twins(local.content, content):
            merged = self._bypass_keep(key, merged)
        if is_new:
            self._check_locks(key, local.content, content, merged)
        return Pending(key, new, content, revision, is_new, merged.also, merged.checks, bool(rule.keep_ms))

    def _is_purged(self, key: bytes, changed: Changed) -> bool:
        """Return whether the sender had the local deletion of a key, and may have purged it."""
        entry = self._keeper.table.get(key) if key in self._keeper.table.removed else None
        is_old = entry is not None and entry.record.version.last.number <= changed.forgotten_ms
        return entry is not None and is_old and self._keeper.is_known(entry)

    def _check_age(self, site: str, local: Version, remote: Version) -> None:
        """Raise `PostponedError` if a merge could apply a change from a very old backup a second time."""
        retired = self._keeper.retired
        if not (forgotten_upto := retired.forgotten_upto()):
            return
        for holder, version, other in ((self._lines.local_site, local, remote), (site, remote, local)):
            if vectors.may_be_forgotten(version, other, retired.read(), forgotten_upto):
                raise PostponedError(
                    f"its value at {holder} is from a backup that is too old to merge: "
                    f"start {holder} with a newer backup or an empty store"
                )

    def _keep_conflicting_value(self, key: bytes, merged: Side, received: Content) -> tuple[Put, ...]:
        """Return the operations that store received content which conflicts with the value at this site."""
        if not merged.version.is_in_conflict or received == merged.content:
            return ()
        copy, digest = self._keeper.store.copy, digest_of(received)
        is_missing = any(
            change.value == digest and conflicting_values.read(copy, key, change) is None
            for change in merged.version.changes
        )
        return conflicting_values.store_operations(key, received) if is_missing else ()

    def _keep_unseen_write(
        self, key: bytes, merged: Side, record: Record | None, local: Side, remote: Side
    ) -> tuple[Put, ...]:
        """Return the operations that set a write aside if it lost to a version that may not have seen it."""
        for side, other in ((local, remote), (remote, local)):
            if side.content != merged.content and (
                vectors.is_wrongly_covered(side.version, other.version)
                or (side is local and self._may_follow_restore(local, record, remote.version))
            ):
                return self._set_aside(key, side)
        return ()

    def _keep_total(self, key: bytes, merged: Side, local: Side, remote: Side) -> tuple[Put, ...]:
        """Return the operations that set a total aside if the merge may count part of it a second time."""
        for side, other in ((local, remote), (remote, local)):
            if side.content.value != merged.content.value and vectors.may_include(
                side.version, other.version
            ):
                return self._set_aside(key, side)
        return ()

    def _set_aside(self, key: bytes, side: Side) -> tuple[Put, ...]:
        content, site = side.content, site_of(side.version.last.site)
        return set_aside_operations(SetAside(key, content.value, content.details, site, self._now_ms()))

    def _may_follow_restore(self, local: Side, record: Record | None, remote: Version) -> bool:
        """Return whether an undated write in parts was recorded after the writes that seem to replace it.

        Its number is early, so that it is not counted twice if the backup held it.
        """
        version, content = local.version, local.content
        if not version.paths.get(versions.WHOLE) or version.is_expiry or (record and record.source):
            return False
        last = version.paths[versions.WHOLE][-1]
        is_own = site_of(last.site) == self._lines.local_site and last.value == digest_of(content)
        recorded_ms = self._now_ms() if record is None else record.place
        return (
            is_own
            and vectors.has_lost_writes(version, remote, before_ms=recorded_ms)
            and not (content.details and decode_details(content.details).written_ms)
        )

    def _is_private(self, key: bytes, rule: KeyRule) -> bool:
        """Return whether a key holds a value that was written at this site and must not leave it."""
        content = self._keeper.content(key)[0]
        if not rule.is_local_only(content):
            return False
        record = self._keeper.record(key)
        return record is None or not record.source or record.digest != digest_of(content)

    def _bypass_keep(self, key: bytes, merged: Merged) -> Merged:
        """Add the check that lets a write bypass the `keep` lock. The lock itself stays."""
        guard = self._keeper.store.copy.get(guard_key(key))
        if guard is None or not guard.value.startswith(KEPT):
            return merged
        check = Check(guard_key(key), revision=guard.changed)
        return msgspec.structs.replace(merged, checks=(*merged.checks, check))

    def _check_locks(self, key: bytes, local: Content, new: Content, merged: Merged) -> None:
        """Raise `PostponedError` if the value at this site must not be replaced."""
        guard = self._keeper.store.copy.get(guard_key(key))
        if guard is not None and not any(check.key == guard_key(key) for check in merged.checks):
            raise PostponedError(
                f"it is locked at {self._lines.local_site}: {guard.value.decode(errors='replace')}"
            )
        if new.value != local.value and locked_until_ms(local) > self._now_ms():
            raise PostponedError(f"the object is locked at {self._lines.local_site}")

    def _record(
        self, sent: SentKey, rule: KeyRule, merged: Merged, before: Record | None, origin: str
    ) -> Record:
        assert sent.content is not None
        version, content = merged.side.version, merged.side.content
        rivals = {change.site for change in version.changes} if len(version.changes) > 1 else set()
        other_values = (
            {} if before is None else {name: text for name, text in before.beside.items() if name in rivals}
        )
        if rivals and sent.content != content:
            other_values[sent.version.shown or sent.version.last.site] = (sent.content.value or b"")[
                :OTHER_VALUE_BYTES_MAX
            ]
        sets = sent.sets
        if version.is_in_conflict:
            # resolving a conflict covers the keys that belong with this one at any site
            stored = self._keeper.record(sent.key)
            sets = tuple(sorted({*sets, *(stored.sets if stored else ())}))[-SETS_MAX:]
        item = self._keeper.store.copy.get(sent.key)
        return Record(
            self._keeper.reserve_position(),
            version,
            digest_of(content),
            urgency=min(sent.urgency, rule.urgency),
            source=origin if version.is_same(sent.version) and not merged.send_back else "",
            sets=sets,
            beside=other_values,
            is_leased=item is not None and bool(item.lease) and item.value == content.value,
        )

    def _now_ms(self) -> int:
        return self._clock.wall_ns() // 1_000_000

    def _are_clocks_reliable(self, site: str, version: Version) -> bool:
        """Return whether the clocks of both sites are accurate enough to determine the newest change."""
        figures = self._lines.metrics(site)
        ahead_s = 0.0 if figures is None else figures.clock_ahead_s
        had_time = site not in self.clock_problems
        if not self._clock.is_synchronised():
            self.clock_problems[site] = (
                undetermined_reason(self._clock) or "the clock of this site is not synchronised"
            )
        elif abs(ahead_s) > CLOCK_SKEW_MAX_S:
            self.clock_problems[site] = (
                f"its clock is {abs(ahead_s):.0f} s {'ahead' if ahead_s > 0 else 'behind'}"
            )
        elif version.last.number > self._now_ms() + 1000 * CLOCK_SKEW_MAX_S:
            self.clock_problems[site] = "it sent a change with a timestamp in the future"
        else:
            self.clock_problems.pop(site, None)
        if had_time and site in self.clock_problems:
            facts = {"site": site, "reason": self.clock_problems[site]}
            _log.warning("clocks are too inaccurate to determine the newest change", extra=facts)
        return site not in self.clock_problems
