"""The change stream's interface for the other components of the site agent."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from typing import Final

from gateway.cluster.storage.sites.changes import agreed, fields
from gateway.cluster.storage.sites.changes.arbiter import Arbiter, Merged
from gateway.cluster.storage.sites.changes.chunks import ChunkExchange
from gateway.cluster.storage.sites.changes.fields import LostField
from gateway.cluster.storage.sites.changes.receiver import TRIES_MAX, Receiver
from gateway.cluster.storage.sites.changes.recorder import ChangeRecorder
from gateway.cluster.storage.sites.changes.records import (
    Content,
    Record,
    Version,
    digest_of,
    name_choices,
)
from gateway.cluster.storage.sites.changes.rules import KeyRules
from gateway.cluster.storage.sites.changes.sending.sender import SiteSender
from gateway.cluster.storage.sites.changes.stuck import StuckKey
from gateway.cluster.storage.sites.changes.table import ChangeEntry
from gateway.cluster.storage.sites.changes.transactions import Pending
from gateway.cluster.storage.sites.changes.versioning.versions import Side
from gateway.cluster.storage.sites.ports import Backlog, Urgency
from gateway.cluster.wire.commands import Check, Delete, Outcome, Put
from gateway.core.errors import GatewayError


class ChangeStream:
    """The facade of the change stream.

    Methods that write wait until the records are loaded, and raise like `AgentStore.change`.
    """

    def __init__(
        self,
        record_keeper: ChangeRecorder,
        receiver: Receiver,
        rules: KeyRules,
        senders: Mapping[str, SiteSender],
        *,
        chunks: ChunkExchange | None,
    ) -> None:
        self._chunks: Final = chunks
        self._keeper: Final = record_keeper
        self._table: Final = record_keeper.table
        self._receiver: Final = receiver
        self._rules: Final = rules
        self._senders: Final = senders
        self._ready: Final[asyncio.Event] = receiver.ready

    def register(self, kind: str, arbiter: Arbiter) -> None:
        """Register the arbiter for a kind of rule and enable its replication.

        Call this before the agent runs.
        """
        self._keeper.arbiters[kind] = arbiter
        self._rules.enable(kind)

    # This site

    @property
    def origin(self) -> str:
        """The name of this site's store. It changes when a restore is detected."""
        return self._keeper.origin

    @property
    def agent_origin(self) -> str:
        """The origin of the versions that this agent creates itself."""
        return self._keeper.origins.agent

    async def wait_until_loaded(self) -> None:
        """Wait until the changes from before this agent's start are recorded."""
        await self._ready.wait()

    @property
    def position(self) -> int:
        """The stream position of the newest record."""
        return self._table.position

    async def catch_up(self) -> int:
        """Record all local writes that the store copy has, and return the resulting stream position."""
        await self._ready.wait()
        await self._keeper.catch_up()
        return self._table.position

    def entry(self, key: bytes) -> ChangeEntry | None:
        """Return a key's record with the content that it describes, or None."""
        return self._table.get(key)

    def _belongs_to_rule(self, key: bytes, match: str) -> bool:
        rule = self._rules.for_key(key)
        return rule is not None and rule.match == match

    async def has_content(self, contents: Collection[Content]) -> bool:
        """Return whether this site has the chunks and files that `contents` refer to.

        Raises `GatewayError`.
        """
        return self._chunks is None or await self._chunks.is_here(contents)

    async def wait_for_change(self, timeout_s: float) -> None:
        """Wait until a record changes or a site acknowledges something, at most for `timeout_s`."""
        await self._table.wait_for_progress(timeout_s)

    async def rewrite(self, key: bytes, decide: Callable[[Side], Merged | None]) -> bool:
        """Replace a key and its version with the result of `decide`. Return False if that is None."""
        await self._ready.wait()
        record_keeper = self._keeper
        for _ in range(TRIES_MAX):
            async with record_keeper.lock:
                rule = self._rules.replicated_rule(key)
                if rule is None:
                    return False
                local, _, revision = record_keeper.side(key, rule)
                merged = decide(local)
                if merged is None:
                    return False
                content = merged.side.content
                record = Record(
                    record_keeper.reserve_position(), merged.side.version, digest_of(content), rule.urgency
                )
                is_new = content != local.content
                pending = Pending(key, record, content, revision, is_new, merged.also, merged.checks)
                if await record_keeper.commit([pending]):
                    record_keeper.add_to_table([pending])
                    return True
        raise GatewayError(
            f"cannot update {key.decode(errors='backslashreplace')}: it is constantly being written at "
            "this site"
        )

    def versions_for(self, changes: Sequence[Put | Delete]) -> dict[bytes, Version]:
        """Return the versions that all sites will record for the shared keys among these changes.

        See `commit`.
        """
        return agreed.versions_for(self._keeper, self._rules, changes)

    async def commit(
        self,
        operations: Sequence[Put | Delete],
        versions: Mapping[bytes, Version],
        *,
        checks: Sequence[Check] = (),
    ) -> Outcome | None:
        """Apply operations like `AgentStore.change`, and record the given versions of the written keys."""
        await self._ready.wait()
        return await agreed.commit(self._keeper, self._rules, operations, versions, checks)

    # Other sites

    def has_greeted(self, site: str) -> bool:
        """Return whether this agent has completed a handshake with a site."""
        return site in self._senders and self._senders[site].peer.has_greeted

    def origin_name_of(self, site: str) -> str:
        """Return the last known name of a site's store."""
        return self._receiver.progress_of(site).origin or site

    def is_compared(self, site: str) -> bool:
        """Return whether this agent knows which keys a site's current agent lacks."""
        return site in self._senders and self._senders[site].is_compared

    def accepts(self, site: str, key: bytes) -> bool | None:
        """Return whether a site's rules accept a key from this site, or None before the handshake."""
        return self._senders[site].peer.rule_for(key) is not None if self.has_greeted(site) else None

    def holds(self, site: str, key: bytes, position: int | None = None) -> bool:
        """Return whether a site has stored the key's current local content, including its chunks.

        If `position` is given, any record of the key at that position or a later one suffices.
        """
        entry, sender = self._table.get(key), self._senders.get(site)
        if entry is None or sender is None:
            return False
        if position is not None:
            return sender.has_stored(key, position) or (
                entry.record.place >= position and sender.holds(key, entry)
            )
        return sender.holds(key, entry) and entry.record.digest == digest_of(self._keeper.content(key)[0])

    def is_elsewhere(self, key: bytes) -> bool:
        """Return whether any other site `holds` a key."""
        return any(self.holds(site, key) for site in self._senders)

    def is_conflicting_elsewhere(self, key: bytes, position: int) -> bool:
        """Return whether another site stores a key's value at this position or later as a conflicting one."""
        return any(sender.holds_conflicting(key, position) for sender in self._senders.values())

    def is_unsent(self, key: bytes) -> bool:
        """Return whether other sites accept a key, but none is known to have its current record."""
        entry = self._table.get(key)
        senders = [sender for sender in self._senders.values() if sender.rule_for(key)]
        if entry is None or not senders:
            return False
        return all(not sender.is_compared or sender.lacks(key, entry) for sender in senders)

    def has_all(self, site: str, match: str, position: int) -> bool:
        """Return whether a site has every key of a rule whose current record is at or before
        this position.
        """
        return self._count_lacking(site, match, position) == 0

    def lacking(self, site: str, match: str) -> list[tuple[bytes, ChangeEntry]]:
        """Return the recorded keys of a rule that a site lacks.

        Complete only if the site is compared and not paused.
        """
        sender = self._senders.get(site)
        return (
            []
            if sender is None
            else [pair for pair in sender.lacking() if self._belongs_to_rule(pair[0], match)]
        )

    def why_paused(self, site: str, match: str) -> str:
        """Return why a rule's keys are not sent to a site, or an empty string."""
        return self._senders[site].peer.paused.get(match, "") if site in self._senders else ""

    def _count_lacking(self, site: str, match: str, position: int) -> int | None:
        sender, rule = self._senders.get(site), self._rules.find_by_match(match)
        if sender is None or rule is None or not sender.is_compared or match in sender.peer.paused:
            return None
        if site not in rule.at or not self._rules.is_shared(rule):
            return None
        missing = [key for key, entry in sender.lacking() if entry.record.place <= position]
        return sum(self._belongs_to_rule(key, match) for key in (*missing, *self._keeper.unrecorded))

    def backlogs(self) -> Sequence[Backlog]:
        """Return the changes that each other site lacks, by rule."""
        return [backlog for sender in self._senders.values() for backlog in sender.pace.backlogs()]

    async def send_now(self, site: str, key: bytes) -> None:
        """Send a key now if the site lacks it, bypassing the policies. Raises `GatewayError`."""
        if site in self._senders:
            await self._senders[site].send_now(key)

    async def send_requested(self, site: str, keys: Sequence[bytes]) -> None:
        """Send keys that a reader misses in a site's paused copy. Raises `GatewayError`."""
        await self._keeper.store.copy.catch_up()
        await self.catch_up()
        if site in self._senders:
            await self._senders[site].send_requested(keys)

    async def send_content(self, site: str, contents: Collection[Content]) -> None:
        """Send a site the chunks and files that `contents` refer to. Raises `GatewayError`."""
        if self._chunks is not None:
            await self._chunks.send_missing(site, contents, Urgency.NORMAL)

    def force_comparison(self, site: str) -> None:
        """Compare with a site again, and send the keys and chunks that it lacks."""
        if site in self._senders:
            self._senders[site].force_comparison()

    def resend(self, site: str, keys: Iterable[bytes]) -> None:
        """Send keys with their content, even if the site has acknowledged them."""
        if site in self._senders:
            self._senders[site].resend(keys)

    # Problems that need an operator

    def stuck(self) -> list[StuckKey]:
        """Return all keys that cannot be recorded, sent or applied, sorted by key."""
        lists = [self._keeper.unrecorded, *[sender.stuck for sender in self._senders.values()]]
        stuck_keys = [
            key for keys in (*lists, *self._receiver.unapplied.values()) for key in keys.list_reportable()
        ]
        return sorted(stuck_keys, key=lambda stuck: (stuck.key, stuck.site, stuck.is_incoming))

    def lost_fields(self) -> list[LostField]:
        """Return all fields in which one of several concurrent changes has won."""
        return [lost for key in sorted(self._table.lost_fields) for lost in self._table.lost_fields[key]]

    async def choose_fields(self, key: bytes, site: str) -> None:
        """Resolve the `lost_fields` of a key in favour of a site's values. Raises `GatewayError`."""
        lost, rule = self._table.lost_fields.get(key), self._rules.replicated_rule(key)
        if lost is None or rule is None:
            name = key.decode(errors="backslashreplace")
            raise GatewayError(f"{name}: no field of this key was changed at several sites")
        sites = sorted({name for field in lost for name in name_choices((*field.losers, field.winner))})
        if site not in sites:
            raise GatewayError(f"found the site {site}, expected one that changed it: {', '.join(sites)}")

        def decide(local: Side) -> Merged | None:
            if rule.is_local_only(local.content):
                raise GatewayError("the value of this key has a label or class that keeps it at this site")
            now_ms = self._keeper.next_position()
            return Merged(
                fields.choose(local, rule.both_changed, site, origin=self.agent_origin, now_ms=now_ms)
            )

        await self.rewrite(key, decide)
