"""Updates device shadows from readings, commands, operators and peers."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Collection, Iterable, Mapping
from typing import Final

from gateway.core.batch import Batch, Cause
from gateway.core.both_changed import CLOUD_OF
from gateway.core.clock import Clock
from gateway.core.command import Arrival, Command, CommandResult
from gateway.core.figures import duration
from gateway.core.quality import Quality
from gateway.core.replica import News
from gateway.core.snapshot import Reading
from gateway.core.tasks import Launch
from gateway.features.shadows.messages import DesiredChange, WrongMessage
from gateway.features.shadows.other_side import OtherSide
from gateway.features.shadows.plan import PlannedShadow
from gateway.features.shadows.shadow import Shadow, plain
from gateway.features.shadows.views import ShadowTopic
from gateway.features.shadows.writer import DONE, UNTIMED, Commands, DesiredWriter

SETTLE_S: Final = 0.1  # delay for sending changes that arrive together as one message
AHEAD_MS_MAX: Final = 60_000  # how far the timestamp of a desired value may be ahead of our clock
ISSUER: Final = "sync:"  # prefix of the command issuer; the uplink name follows


class DeviceShadows:
    """The shadows of all devices. Implements `Subscriber` and `ShadowViews`."""

    def __init__(
        self,
        *,
        commands: Commands,
        read: Callable[[str, str], Reading | None],
        clock: Clock,
        launch: Launch,
        tell: Callable[[ShadowTopic, OtherSide], None],
        save: Callable[[bool], None],
        leads: Callable[[], Awaitable[bool]],
    ) -> None:
        """Create an empty set of shadows.

        `read(device, tag)` returns the last value. `tell(place, side)` sends the peer what it lacks.
        `save(is_urgent)` requests a write to disk, which is urgent if the data could not be received again.
        For `leads()`, see `DesiredWriter`.
        """
        self._clock: Final = clock
        self._tell: Final = tell
        self._save: Final = save
        self._loop: Final = asyncio.get_running_loop()
        self._shadows: dict[ShadowTopic, Shadow] = {}
        self._by_point: dict[tuple[str, str], ShadowTopic] = {}
        self._writer: Final = DesiredWriter(
            commands=commands,
            read=read,
            clock=clock,
            launch=launch,
            changed=self._touch_shadow,
            leads=leads,
        )
        self._touched: Final[dict[ShadowTopic, None]] = {}
        self._timer: asyncio.TimerHandle | None = None
        self._is_open = False
        self.lag: Final = 0  # shadows never hold back a reader
        self.is_replaying: Final = False

    def set(
        self, planned: Iterable[PlannedShadow], side_of: Callable[[ShadowTopic], OtherSide], *, is_sure: bool
    ) -> None:
        """Set the shadows to share. For `is_sure`, see `Shadow`."""
        previous, self._shadows = self._shadows, {}
        for plan in planned:
            topic = ShadowTopic(plan.uplink, plan.topic)
            shadow = previous.get(topic)
            if shadow is None:
                shadow = Shadow(plan.device, side_of(topic), plan.tags, is_sure=is_sure)
            shadow.use(plan.tags)
            rules = {f"desired/{tag}": synced.both_changed for tag, synced in plan.tags.items()}
            shadow.side.use(rules, self._now_ms())
            self._shadows[topic] = shadow
        for shadow in previous.values():
            if shadow not in self._shadows.values():
                self._writer.forget(shadow)
        self._by_point = {
            (candidate.device, tag): topic
            for topic, candidate in self._shadows.items()
            for tag in candidate.tags
        }

    def open(self) -> None:
        """Start writing desired values and sending updates to peers."""
        self._is_open = True
        for topic in self._shadows:
            self.touch(topic)

    def close(self) -> None:
        """Stop writing desired values and sending updates."""
        self._is_open = False
        if self._timer is not None:
            self._timer.cancel()

    def sides(self) -> Mapping[ShadowTopic, OtherSide]:
        """Return the peer state of each shadow, by topic."""
        return {topic: candidate.side for topic, candidate in self._shadows.items()}

    def each_second(self) -> None:
        """Recheck the shadows whose desired values may have become due or expired."""
        for topic, shadow in self._shadows.items():
            if self._writer.is_waiting(shadow):
                self.touch(topic)

    # Inputs that change shadows

    def offer(self, batch: Batch, stream: str) -> None:  # noqa: ARG002 - only one stream
        """Update the reported values from a batch. See `Subscriber.offer`."""
        if batch.cause is Cause.HISTORY:
            return
        points, qualities = batch.layout.points, batch.quality
        columns = range(len(batch.values)) if batch.columns is None else batch.columns
        for row, column in enumerate(columns):
            topic = self._by_point.get((points[column].device, points[column].tag))
            if topic is not None:
                quality: Quality = qualities[row] if isinstance(qualities, tuple) else qualities
                self._shadows[topic].read(points[column].tag, batch.values[row], quality)
                self.touch(topic)

    def commanded(self, command: Command, result: CommandResult) -> None:
        """Make the value of a successful command the tag's desired value. See `CommandListener.commanded`."""
        topic = self._by_point.get((command.device, command.tag))
        if topic is None or result.outcome not in DONE or command.issuer.startswith(ISSUER):
            return
        value = plain(command.value if result.value is None else result.value)
        shadow = self._shadows[topic]
        desired = shadow.wanted_now(command.tag)
        if desired is None or desired.choices or desired.value != value:
            shadow.want(command.tag, value, self._now_ms())
            self._save(True)
        self._writer.took(shadow, command.tag)
        self.touch(topic)

    def hear(self, topic: ShadowTopic, message: News | DesiredChange, arrival: Arrival) -> None:
        """Apply a message from the peer. Raises `WrongMessage`."""
        shadow = self._shadows[topic]
        if isinstance(message, DesiredChange):
            self._desire(shadow, message, arrival)
        else:
            shadow.hear(message)
        self.touch(topic)

    def _desire(self, shadow: Shadow, change: DesiredChange, arrival: Arrival) -> None:
        site = f"{CLOUD_OF}{shadow.side.replica.site.partition('/')[2]}"
        now_ms = self._now_ms()
        if change.at_ms is None:
            if arrival.retained:
                raise WrongMessage('found a retained message of unknown age, expected its timestamp as "t"')
            site, now_ms = UNTIMED + site, 0  # treated as infinitely old, so an operator must confirm it
        elif change.at_ms > now_ms + AHEAD_MS_MAX and self._clock.is_synchronised():
            ahead = duration((change.at_ms - now_ms) / 1000)
            raise WrongMessage(f"t: found a time that is {ahead} ahead of our synchronised clock")
        outdated = shadow.desire(change, now_ms, site=site)
        if outdated:
            raise WrongMessage(f"{', '.join(outdated)}: changed after the timestamp of this message")

    # The `ShadowViews` interface

    def shadows(self) -> Collection[tuple[ShadowTopic, Shadow]]:
        """Return all shadows with their topics."""
        return self._shadows.items()

    def touch(self, topic: ShadowTopic) -> None:
        """Mark a shadow as changed, so that it is processed after `SETTLE_S`."""
        self._touched[topic] = None
        if self._is_open and self._timer is None:
            self._timer = self._loop.call_later(SETTLE_S, self._settle)

    def _touch_shadow(self, shadow: Shadow) -> None:
        for topic, candidate in self._shadows.items():
            if candidate is shadow:
                self.touch(topic)

    def _settle(self) -> None:
        """Write the desired values that are due, and send the changes to the peers."""
        self._timer = None
        touched = list(self._touched)
        self._touched.clear()
        for topic in touched:
            shadow = self._shadows.get(topic)
            if shadow is not None:
                reasons = self._writer.look(shadow, ISSUER + topic.uplink)
                if shadow.tell(reasons, self._now_ms()):
                    self._save(False)
                self._tell(topic, shadow.side)

    def _now_ms(self) -> int:
        return self._clock.wall_ns() // 1_000_000
