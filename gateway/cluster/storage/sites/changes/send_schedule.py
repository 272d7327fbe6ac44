"""Decide when changes are sent to another site, based on its backlog per rule and on the policies."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping
from typing import Final

from gateway.cluster.storage.sites.changes.rules import KeyRule
from gateway.cluster.storage.sites.changes.table import Entry
from gateway.cluster.storage.sites.ports import Backlog, Sending, SendPolicy, Urgency
from gateway.cluster.storage.sites.sizes import content_size
from gateway.core.clock import Clock

SCAN_INTERVAL_MS: Final = 1000  # minimum interval between scans of a site's backlog
SCAN_INTERVAL_FACTOR: Final = 20  # scanning takes at most 1/20 of the time
RELAY_DELAY_MS: Final = (
    15_000  # time that a third site gets to deliver its own changes before they are relayed
)
QUIET_MS: Final = 1000  # a `together` group is sent once it has been unchanged this long
QUIET_MS_MAX: Final = 10_000  # or once its oldest change has waited this long
KEY_BYTES: Final = 60  # approximate overhead per key in a message, besides its name and value


def size_of(key: bytes, entry: Entry) -> int:
    """Return the approximate size of a key in a message, without the content of an object or file."""
    return KEY_BYTES + len(key) + entry.content.size


class SendScheduler:
    """The send scheduler for one other site."""

    def __init__(
        self,
        site: str,
        missing_entries: Callable[[], Iterable[tuple[bytes, Entry]]],
        rule_for: Callable[[bytes], KeyRule | None],
        *,
        clock: Clock,
        send_policy: SendPolicy | None,
    ) -> None:
        """Create the scheduler. `missing_entries` returns the entries that the site lacks."""
        self._site: Final = site
        self._lacking: Final = missing_entries
        self._rule_for: Final = rule_for
        self._clock: Final = clock
        self._send_policy: Final = send_policy
        self._scanned_ms = -SCAN_INTERVAL_MS
        self._scan_duration_ms = 0
        self._backlogs: dict[str, Backlog] = {}
        self._sendings: dict[str, Sending | None] = {}
        self._counted: dict[bytes, int] = {}  # objects and files counted in `_backlogs`, with their positions

    def backlogs(self) -> Collection[Backlog]:
        """Return the site's backlog for each rule. The result may be a few seconds old."""
        now_ms = self._clock.monotonic_ns() // 1_000_000
        if now_ms - self._scanned_ms >= max(SCAN_INTERVAL_MS, SCAN_INTERVAL_FACTOR * self._scan_duration_ms):
            self._refresh()
        return self._backlogs.values()

    def _refresh(self) -> None:
        self._scanned_ms = self._clock.monotonic_ns() // 1_000_000
        self._counted = {}
        self._backlogs, self._sendings = self._scan(), {}
        self._scan_duration_ms = self._clock.monotonic_ns() // 1_000_000 - self._scanned_ms

    def _count_content(self, unit: Mapping[bytes, Entry]) -> None:
        """Refresh the backlogs if they do not include an object or file yet, since a single one can exceed a
        budget.
        """
        for key, entry in unit.items():
            content, position = entry.content, entry.record.place
            if content_size(content.value, content.details) and self._counted.get(key) != position:
                self._refresh()
                self._counted[key] = position

    def _scan(self) -> dict[str, Backlog]:
        now_ms, totals = self._clock.wall_ns() // 1_000_000, dict[str, list[int]]()
        for key, entry in self._lacking():
            rule = self._rule_for(key)
            if rule is not None:
                figures = totals.setdefault(rule.match, [0, 0, now_ms])
                figures[0] += 1
                figures[1] += size_of(key, entry)
                if size := content_size(entry.content.value, entry.content.details):
                    figures[1] += size
                    self._counted[key] = entry.record.place
                figures[2] = min(figures[2], entry.record.place)
        return {
            match: Backlog(
                site=self._site, match=match, keys=keys, size=size, oldest_s=(now_ms - oldest_ms) / 1000
            )
            for match, (keys, size, oldest_ms) in totals.items()
        }

    def sending(self, rule: KeyRule) -> Sending | None:
        """Return the policies' current send parameters for a rule, or None if its keys do not
        go to the site.
        """
        if self._send_policy is None:
            return Sending(urgency=rule.urgency)
        self.backlogs()
        if rule.match not in self._sendings:
            self._sendings[rule.match] = self._send_policy.sending(self._backlog(rule.match))
        return self._sendings[rule.match]

    def _backlog(self, match: str) -> Backlog:
        nothing = Backlog(site=self._site, match=match, keys=0, size=0, oldest_s=0.0)
        return self._backlogs.get(match, nothing)

    def is_due(self, unit: Mapping[bytes, Entry], now_ms: int, *, is_relayed: bool) -> bool:
        """Return whether a unit of keys should be sent now."""
        # If the clock was set back, positions are far in the future; such changes must not count as recent.
        ages_ms = [abs(now_ms - entry.record.place) for entry in unit.values()]
        is_awaited = any(
            rule.is_awaited(entry.content) for key, entry in unit.items() if (rule := self._rule_for(key))
        )
        if is_relayed and min(ages_ms) < RELAY_DELAY_MS:
            return False
        if self._send_policy is not None:
            self._count_content(unit)
        for key in unit:
            rule = self._rule_for(key)
            if rule is None:
                continue
            sending = self.sending(rule)
            if sending is None or not (sending.is_due or is_awaited):
                return False
            wait_ms = max(1000 * sending.gather_s, QUIET_MS if rule.group_of(key) else 0)
            if min(ages_ms) < wait_ms and max(ages_ms) < max(wait_ms, QUIET_MS_MAX):
                return False
        return True

    def batch(self, keys: Iterable[bytes]) -> tuple[int, Urgency, bool]:
        """Return the batch size, the urgency and whether to compress, for a message with these keys."""
        sendings = [
            params for key in keys if (rule := self._rule_for(key)) and (params := self.sending(rule))
        ]
        if not sendings:
            return Sending().batch, Urgency.NORMAL, True
        return (
            min(params.batch for params in sendings),
            min(params.urgency for params in sendings),
            all(params.is_compressed for params in sendings),
        )

    def sent_chunk(self, key: bytes, size: int) -> None:
        """Record that `size` bytes of the content of an object or file have arrived."""
        rule = self._rule_for(key)
        if self._send_policy is not None and rule is not None:
            self._send_policy.sent(self._backlog(rule.match), keys=0, size=size, delay_s=0.0)

    def sent(self, entries: Mapping[bytes, Entry]) -> None:
        """Report delivered entries to the policies."""
        if self._send_policy is None:
            return
        now_ms = self._clock.wall_ns() // 1_000_000
        totals: dict[str, list[int]] = {}
        for key, entry in entries.items():
            rule = self._rule_for(key)
            if rule is not None:
                sums = totals.setdefault(rule.match, [0, 0, 0])
                sums[0] += 1
                sums[1] += size_of(key, entry)
                sums[2] += now_ms - entry.record.place
        for match, (keys, size, late_ms) in totals.items():
            delay_s = late_ms / 1000 / keys
            self._send_policy.sent(self._backlog(match), keys=keys, size=size, delay_s=delay_s)
