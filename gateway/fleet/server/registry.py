"""The gateways of a fleet and the last report of each. No I/O."""

from __future__ import annotations

from collections import Counter, defaultdict
from typing import Final

import msgspec

from gateway.fleet.errors import FleetError
from gateway.fleet.identity import Member
from gateway.fleet.report import Report, SavedCopy, persistent_part, too_old_release
from gateway.fleet.server.progress import ClockReading

GATEWAYS_MAX: Final = 10_000
NEIGHBOURS_MAX: Final = 64
SAVE_CONTACT_MS: Final = 6 * 3_600_000  # an unchanged report is saved at most this often


class Contact(msgspec.Struct, frozen=True, kw_only=True):
    """A gateway's last report."""

    report: Report
    heard_ms: int  # when it was received, by the server's clock
    by_stick: bool = False
    acknowledged: tuple[str, ...] = ()  # ids of the report's saved copies that an operator has acknowledged

    @property
    def saved_copies(self) -> tuple[SavedCopy, ...]:
        """The saved copies that no operator has acknowledged."""
        return tuple([copy for copy in self.report.saved_copies if copy.id not in self.acknowledged])


class Registry:
    """The fleet's members by name, with indexes for fast check-ins: group sizes, site neighbours and cluster
    peers.
    """

    def __init__(self) -> None:
        self.members: Final[dict[str, Member]] = {}
        self.contacts: Final[dict[str, Contact]] = {}
        # monotonic time of each gateway's last report since the server started
        self.last_report_s: Final[dict[str, float]] = {}
        self.group_sizes: Final[Counter[str]] = Counter()  # excluding gateways that are shut out
        self.too_old: Final[dict[str, str]] = {}  # the version of each gateway whose release is too old
        self._saved_ms: Final[dict[str, int]] = {}
        # by site: gateway → `shares_at`
        self._sites: Final[defaultdict[str, dict[str, str]]] = defaultdict(dict)
        self._clusters: Final[defaultdict[str, set[str]]] = defaultdict(set)

    def require_member(self, gateway: str) -> Member:
        """Return the member with this name. Raises `FleetError` if there is none."""
        if gateway not in self.members:
            raise FleetError(f"found the gateway {gateway!r:.80}, expected a member of this fleet")
        return self.members[gateway]

    def set_member(self, member: Member) -> None:
        """Add a member or update an existing one. Raises `FleetError` if the fleet is full."""
        before = self.members.get(member.gateway)
        if before is None and len(self.members) >= GATEWAYS_MAX:
            raise FleetError(f"the fleet is full: the limit is {GATEWAYS_MAX:,} gateways")
        if before is not None and not before.is_revoked:
            self.group_sizes[before.group] -= 1
        self.members[member.gateway] = member
        if member.is_revoked:
            self._remove_from_indexes(member.gateway)
        else:
            self.group_sizes[member.group] += 1

    def set_contact(self, contact: Contact, now: ClockReading | None = None) -> bool:
        """Record a gateway's last report and return whether it needs saving.

        Omit `now` when loading from the store.
        """
        report = contact.report
        gateway, before = report.gateway, self.contacts.get(report.gateway)
        if now is not None and not contact.by_stick:
            self.last_report_s[gateway] = now.running_s
        has_changed = (
            before is None or contact.by_stick or before.by_stick or _has_changed(before.report, report)
        )
        if has_changed:
            self._remove_from_indexes(gateway)
        self.contacts[gateway] = contact
        if has_changed and not self.members[gateway].is_revoked:
            self._add_to_indexes(report)
        if has_changed or abs(contact.heard_ms - self._saved_ms[gateway]) > SAVE_CONTACT_MS:
            self._saved_ms[gateway] = contact.heard_ms
            return True
        return False

    def discard_contact(self, gateway: str) -> None:
        """Discard a gateway's last report, because another machine has taken its name."""
        self._remove_from_indexes(gateway)
        self.contacts.pop(gateway, None)
        self.last_report_s.pop(gateway, None)

    def neighbours(self, report: Report) -> tuple[str, ...]:
        """Return the addresses at which the gateways of the reporter's site share their pieces."""
        return tuple(sorted(self._sites.get(report.site, {}).values())[:NEIGHBOURS_MAX])

    def cluster_peers(self, report: Report) -> list[str]:
        """Return the other gateways in the reporter's cluster."""
        if report.cluster is None:
            return []
        return sorted(self._clusters.get(report.cluster.name, set()) - {report.gateway})

    def _add_to_indexes(self, report: Report) -> None:
        if (version := too_old_release(report.installed)) is not None:
            self.too_old[report.gateway] = version
        if report.site and report.shares_at:
            self._sites[report.site][report.gateway] = report.shares_at
        if report.cluster is not None:
            self._clusters[report.cluster.name].add(report.gateway)

    def _remove_from_indexes(self, gateway: str) -> None:
        if (contact := self.contacts.get(gateway)) is None:
            return
        self.too_old.pop(gateway, None)
        site, cluster = contact.report.site, contact.report.cluster
        self._sites[site].pop(gateway, None)
        if not self._sites[site]:
            del self._sites[site]
        if cluster is not None:
            self._clusters[cluster.name].discard(gateway)
            if not self._clusters[cluster.name]:
                del self._clusters[cluster.name]


def _has_changed(before: Report, report: Report) -> bool:
    return persistent_part(before) != persistent_part(report)
