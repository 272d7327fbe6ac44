"""When changes go to another site: what it lacks by rule, and what the policies say of it."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping
from typing import Final

from gateway.cluster.storage.sites.changes.rules import KeyRule
from gateway.cluster.storage.sites.changes.table import Entry
from gateway.cluster.storage.sites.ports import Backlog, Sending, SendPolicy, Urgency
from gateway.cluster.storage.sites.sizes import content_size
from gateway.core.clock import Clock

LOOK_MS: Final = 1000  # between two looks at all that a site lacks …
LOOK_SHARE: Final = 20  # … which takes at most this part of the time
RELAY_MS: Final = 15_000  # that a third site has to tell its changes itself
QUIET_MS: Final = 1000  # that a set must not have changed before it goes …
QUIET_MS_MAX: Final = 10_000  # … unless it waits so long
KEY_BYTES: Final = 60  # about, that a message has for each key beside its name and value


def size_of(key: bytes, entry: Entry) -> int:
    """Return the approximate size of a key in a message, without the content of an object or file."""
    return KEY_BYTES + len(key) + entry.content.size


class Pace:
    """For one other site."""

    def __init__(
        self,
        site: str,
        lacking: Callable[[], Iterable[tuple[bytes, Entry]]],
        rule_for: Callable[[bytes], KeyRule | None],
        *,
        clock: Clock,
        send_policy: SendPolicy | None,
    ) -> None:
        """`lacking`: what the site lacks."""
        self._site: Final = site
        self._lacking: Final = lacking
        self._rule_for: Final = rule_for
        self._clock: Final = clock
        self._send_policy: Final = send_policy
        self._looked_ms = -LOOK_MS
        self._took_ms = 0
        self._backlogs: dict[str, Backlog] = {}
        self._sendings: dict[str, Sending | None] = {}
        self._counted: dict[bytes, int] = {}  # objects and files in `_backlogs`, with their places

    def backlogs(self) -> Collection[Backlog]:
        """What the site lacks, by rule; at most some seconds old."""
        now_ms = self._clock.monotonic_ns() // 1_000_000
        if now_ms - self._looked_ms >= max(LOOK_MS, LOOK_SHARE * self._took_ms):
            self._refresh()
        return self._backlogs.values()

    def _refresh(self) -> None:
        self._looked_ms = self._clock.monotonic_ns() // 1_000_000
        self._counted = {}
        self._backlogs, self._sendings = self._look(), {}
        self._took_ms = self._clock.monotonic_ns() // 1_000_000 - self._looked_ms

    def _count_content(self, unit: Mapping[bytes, Entry]) -> None:
        """Refresh the backlogs if they lack an object or file: a single one can exceed a budget."""
        for key, entry in unit.items():
            content, place = entry.content, entry.record.place
            if content_size(content.value, content.details) and self._counted.get(key) != place:
                self._refresh()
                self._counted[key] = place

    def _look(self) -> dict[str, Backlog]:
        now_ms, found = self._clock.wall_ns() // 1_000_000, dict[str, list[int]]()
        for key, entry in self._lacking():
            rule = self._rule_for(key)
            if rule is not None:
                figures = found.setdefault(rule.match, [0, 0, now_ms])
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
            for match, (keys, size, oldest_ms) in found.items()
        }

    def sending(self, rule: KeyRule) -> Sending | None:
        """What the policies say now; None where its keys do not go there."""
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
        """Whether what shows up together goes now."""
        # Where the clock was set back, places are far ahead of it: they are not young.
        ages_ms = [abs(now_ms - entry.record.place) for entry in unit.values()]
        is_awaited = any(
            rule.is_awaited(entry.content) for key, entry in unit.items() if (rule := self._rule_for(key))
        )
        if is_relayed and min(ages_ms) < RELAY_MS:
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
            wait_ms = max(1000 * sending.gather_s, QUIET_MS if rule.set_of(key) else 0)
            if min(ages_ms) < wait_ms and max(ages_ms) < max(wait_ms, QUIET_MS_MAX):
                return False
        return True

    def batch(self, keys: Iterable[bytes]) -> tuple[int, Urgency, bool]:
        """How many changes go in one message with these, how urgent it is, and whether it is compressed."""
        found = [said for key in keys if (rule := self._rule_for(key)) and (said := self.sending(rule))]
        if not found:
            return Sending().batch, Urgency.NORMAL, True
        return (
            min(one.batch for one in found),
            min(one.urgency for one in found),
            all(one.is_compressed for one in found),
        )

    def sent_chunk(self, key: bytes, size: int) -> None:
        """Record that `size` bytes of the content of an object or file have arrived."""
        rule = self._rule_for(key)
        if self._send_policy is not None and rule is not None:
            self._send_policy.sent(self._backlog(rule.match), keys=0, size=size, delay_s=0.0)

    def sent(self, entries: Mapping[bytes, Entry]) -> None:
        """These have arrived."""
        if self._send_policy is None:
            return
        now_ms = self._clock.wall_ns() // 1_000_000
        found: dict[str, list[int]] = {}
        for key, entry in entries.items():
            rule = self._rule_for(key)
            if rule is not None:
                sums = found.setdefault(rule.match, [0, 0, 0])
                sums[0] += 1
                sums[1] += size_of(key, entry)
                sums[2] += now_ms - entry.record.place
        for match, (keys, size, late_ms) in found.items():
            delay_s = late_ms / 1000 / keys
            self._send_policy.sent(self._backlog(match), keys=keys, size=size, delay_s=delay_s)
