"""The change stream's conflict resolution for keys that have a leading site.

A version replaces those that it has seen. Of two concurrent versions, the one from the later epoch wins
unchanged. A site can therefore detect that the winner's writer never saw its content, and sets that content
aside.
"""

from __future__ import annotations

from typing import Final

from msgspec.structs import replace

from gateway.cluster.rule_guards import decode_lead
from gateway.cluster.settings.sites import SiteRule
from gateway.cluster.storage.copy import StoreCopy
from gateway.cluster.storage.objects.set_aside import SetAside, set_aside_operations
from gateway.cluster.storage.sites.agreement.leadership_peers import may_wait
from gateway.cluster.storage.sites.agreement.leadership_records import DEPOSED, FOLLOWED
from gateway.cluster.storage.sites.agreement.leads import Leads
from gateway.cluster.storage.sites.changes.arbiter import (
    Arbiter,
    Arrival,
    LocalChange,
    Merged,
    PostponedError,
)
from gateway.cluster.storage.sites.changes.records import Version, digest_of, site_of
from gateway.cluster.storage.sites.changes.stream import ChangeStream
from gateway.cluster.storage.sites.changes.versioning import versions
from gateway.cluster.storage.sites.changes.versioning.versions import Side
from gateway.core.clock import Clock

COPIED_EPOCH: Final = -1  # epoch of content copied by the first 0.2.0; its number is the copy's cursor
# epoch of changes made without a leader: under another rule, or an expiry at a copy
NO_LEADER_EPOCH: Final = 0
COPY: Final = "~copy"  # origin suffix for content that had no version at a copy
OLD: Final = "~old"  # origin suffix for content that had no version at a leader


class LeaderArbiter(Arbiter):
    """The arbiter of all rules with `lead`."""

    def __init__(
        self, copy: StoreCopy, leads: Leads, stream: ChangeStream, *, own: str, clock: Clock
    ) -> None:
        self._copy: Final = copy
        self._leads: Final = leads
        self._stream: Final = stream
        self._own: Final = own
        self._clock: Final = clock
        self._undated: Final[dict[bytes, int]] = {}  # the numbers of the writes found at this agent's start

    def stamp(self, change: LocalChange) -> Version:
        """Return the version for a local change, with its leadership epoch. See `Arbiter.stamp`."""
        rule = self._leads.rule(change.rule.match)
        lead, match = self._leads.for_rule(rule), rule.match.encode()
        if lead.site == self._own:
            epoch = lead.epoch
            if not self._leads.is_loaded:
                version = self._stamp_undated(change, change.before, epoch, change.revision)
                self._undated[change.key] = version.last.number
                return version
        elif self._copy.get(FOLLOWED + match) is not None:
            return self._stamp_undated(
                change, Version(), COPIED_EPOCH, self._leads.standing(rule).unversioned_upto
            )
        else:
            deposed = self._copy.get(DEPOSED + match)
            if deposed is not None and change.revision <= decode_lead(deposed.value).after:
                return self._stamp_undated(change, Version(), COPIED_EPOCH, 1)
            epoch = NO_LEADER_EPOCH if change.is_expiry else self._leads.standing(rule).led_epoch
        version = versions.decide(change.before, change.content, origin=change.origin, now_ms=change.now_ms)
        return replace(version, epoch=epoch, is_expiry=change.is_expiry)

    def _stamp_undated(self, change: LocalChange, before: Version, epoch: int, revision: int) -> Version:
        """Stamp content that the agent finds at startup.

        It may be from a backup, so later writes must win over it.
        """
        origin = self._own + (COPY if epoch == COPIED_EPOCH else OLD)
        version = versions.decide(before, change.content, origin=origin, now_ms=revision)
        return replace(version, epoch=epoch, is_expiry=change.is_expiry)

    def merge(self, arrival: Arrival) -> Merged:
        """Merge a received version with the local one. See `Arbiter.merge`."""
        local, remote = arrival.mine, arrival.theirs
        has_seen_remote = versions.covers(local.version, remote.version)
        has_seen_local = versions.covers(remote.version, local.version)
        if not remote.version.paths or (has_seen_remote and not has_seen_local):
            return Merged(local)
        rule = self._leads.rule(arrival.rule.match)
        is_different = local.content != remote.content
        if is_different and not self._admits(rule, arrival):
            return Merged(self._overruling(rule, local, remote.version), send_back=True)
        if has_seen_local and not has_seen_remote:
            name = self._own + OLD  # only a run that a restore has lost can have used a higher number
            number = self._undated.get(arrival.key) if local.version.paths else None
            if not number or local.version.last.number != number or remote.version.seen.get(name) == number:
                return Merged(remote)
        elif local.version.paths and _rank(local) >= _rank(remote):
            return Merged(local, send_back=is_different)
        if not is_different or not self._is_worth_keeping(rule, local, remote):
            return Merged(remote)
        author = "" if local.version.epoch == COPIED_EPOCH else site_of(local.version.last.site)
        now_ms = self._clock.wall_ns() // 1_000_000
        write = SetAside(arrival.key, local.content.value, local.content.details, author, now_ms)
        return Merged(remote, also=set_aside_operations(write))

    def _admits(self, rule: SiteRule, arrival: Arrival) -> bool:
        """Return whether a received version may compete with the local one.

        Raises `PostponedError` if the leader must decide.
        """
        lead, version, sender = self._leads.for_rule(rule), arrival.theirs.version, arrival.site
        author = site_of(version.last.site)
        if (
            sender == lead.site
            or version.epoch > lead.epoch
            or (version.epoch, author) == (lead.epoch, lead.site)
        ):
            return True
        if lead.site != self._own:
            raise PostponedError(f"{lead.site} leads this key, and has not accepted this change yet")
        peers, standing = self._leads.peers(rule), self._leads.standing(rule)
        # the sender would treat the acknowledgement as confirmation of its write
        if peers[sender].agreed_s is None:
            raise PostponedError(f"{sender} has not yet confirmed that {self._own} leads this key")
        if version.epoch == COPIED_EPOCH:
            # If this store is newer than the copy, a key that it lacks was deleted.
            return version.last.number > standing.unversioned_upto
        if version.epoch == NO_LEADER_EPOCH or author == self._own or not standing.is_whole:
            return True
        # A deposed leader wrote this version. It is accepted if a third site, or this site before a restore,
        # may have confirmed it.
        if may_wait(rule):
            return version.epoch <= standing.unsure_epoch or any(
                peer.may_have_confirmed(version.epoch) for site, peer in peers.items() if site != author
            )
        return sender != author and sender in self._leads.awaited_sites(rule)

    def _overruling(self, rule: SiteRule, local: Side, rejected: Version) -> Side:
        """Return the local content, or its deletion, with a version that wins over the rejected one."""
        if local.version.epoch > rejected.epoch and not versions.covers(rejected, local.version):
            return local
        now_ms = max(self._clock.wall_ns() // 1_000_000, rejected.last.number + 1)
        version = versions.decide(
            local.version, local.content, origin=self._stream.agent_origin, now_ms=now_ms
        )
        return Side(replace(version, epoch=self._leads.for_rule(rule).epoch), local.content)

    def _is_worth_keeping(self, rule: SiteRule, local: Side, winner: Side) -> bool:
        """Return whether the losing local content must be set aside. May raise `PostponedError`."""
        if not local.version.paths or local.version.is_expiry:
            return False
        if local.content.value is None:
            return site_of(local.version.last.site) == self._own and local.version.epoch > NO_LEADER_EPOCH
        if local.version.epoch != COPIED_EPOCH:
            return True
        if winner.content.value is None and not any(name.endswith(OLD) for name in winner.version.seen):
            return True  # the leader lacks the key, and has no record of deleting it
        if winner.version.epoch == COPIED_EPOCH:  # a newer copy of the same store
            return False
        site = self._leads.for_rule(rule).site
        if site == self._own:  # this copy took over, and a former leader has newer content
            return False
        progress = self._leads.peers(rule)[site].progress
        if progress is None:
            raise PostponedError(
                f"{site} has not yet reported whether its store is newer than the local copy"
            )
        return local.version.last.number > progress.standing.unversioned_upto


def _rank(side: Side) -> tuple[int, bool, int, str, bytes]:
    """Return a sort key that orders concurrent versions in the same way at every site.

    Within an epoch an expiry loses, because a restored leader ends the leases of its backup after the lost
    writes.
    """
    last = side.version.last
    return side.version.epoch, not side.version.is_expiry, last.number, last.site, digest_of(side.content)
