"""The shadows of devices with what changes them: readings, commands, people, and the other ends."""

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

SETTLE_S: Final = 0.1  # changes that come together are told together
AHEAD_MS_MAX: Final = 60_000  # of our clock, that of who wants something may be
ISSUER: Final = "sync:"  # and the uplink


class DeviceShadows:
    """Implements `Subscriber` and `Shared`."""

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
        """`read(device, tag)`: the last value. `tell(place, side)`: send what the other end does not know.

        `save(is_urgent)`: something is to be on disk; urgent where nobody could tell it again. `leads()`: see
        `DesiredWriter`.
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
        self.lag: Final = 0  # no reader waits for a shadow
        self.is_replaying: Final = False

    def set(
        self, planned: Iterable[PlannedShadow], side_of: Callable[[ShadowTopic], OtherSide], *, is_sure: bool
    ) -> None:
        """Share these from now on. `is_sure`: see `Shadow`."""
        known, self._shadows = self._shadows, {}
        for one in planned:
            place = ShadowTopic(one.uplink, one.topic)
            shadow = known.get(place)
            if shadow is None:
                shadow = Shadow(one.device, side_of(place), one.tags, is_sure=is_sure)
            shadow.use(one.tags)
            rules = {f"desired/{tag}": synced.both_changed for tag, synced in one.tags.items()}
            shadow.side.use(rules, self._now_ms())
            self._shadows[place] = shadow
        for shadow in known.values():
            if shadow not in self._shadows.values():
                self._writer.forget(shadow)
        self._by_point = {
            (one.device, tag): place for place, one in self._shadows.items() for tag in one.tags
        }

    def open(self) -> None:
        """From now on wanted values are written, and others told."""
        self._is_open = True
        for place in self._shadows:
            self.touch(place)

    def close(self) -> None:
        """Write nothing more."""
        self._is_open = False
        if self._timer is not None:
            self._timer.cancel()

    def sides(self) -> Mapping[ShadowTopic, OtherSide]:
        """The other end of each."""
        return {place: one.side for place, one in self._shadows.items()}

    def each_second(self) -> None:
        """What is due, or too old, by time alone."""
        for place, shadow in self._shadows.items():
            if self._writer.is_waiting(shadow):
                self.touch(place)

    # What changes them

    def offer(self, batch: Batch, stream: str) -> None:  # noqa: ARG002 - there is one
        """As `Subscriber.offer`."""
        if batch.cause is Cause.HISTORY:
            return
        points, qualities = batch.layout.points, batch.quality
        columns = range(len(batch.values)) if batch.columns is None else batch.columns
        for row, column in enumerate(columns):
            place = self._by_point.get((points[column].device, points[column].tag))
            if place is not None:
                quality: Quality = qualities[row] if isinstance(qualities, tuple) else qualities
                self._shadows[place].read(points[column].tag, batch.values[row], quality)
                self.touch(place)

    def commanded(self, command: Command, result: CommandResult) -> None:
        """As `CommandListener.commanded`: what anybody here sets is what is wanted from now on."""
        place = self._by_point.get((command.device, command.tag))
        if place is None or result.outcome not in DONE or command.issuer.startswith(ISSUER):
            return
        value = plain(command.value if result.value is None else result.value)
        shadow = self._shadows[place]
        wanted = shadow.wanted_now(command.tag)
        if wanted is None or wanted.choices or wanted.value != value:
            shadow.want(command.tag, value, self._now_ms())
            self._save(True)
        self._writer.took(shadow, command.tag)
        self.touch(place)

    def hear(self, place: ShadowTopic, said: News | DesiredChange, arrival: Arrival) -> None:
        """What the other end says. Raises `WrongMessage`."""
        shadow = self._shadows[place]
        if isinstance(said, DesiredChange):
            self._desire(shadow, said, arrival)
        else:
            shadow.hear(said)
        self.touch(place)

    def _desire(self, shadow: Shadow, change: DesiredChange, arrival: Arrival) -> None:
        site = f"{CLOUD_OF}{shadow.side.replica.site.partition('/')[2]}"
        now_ms = self._now_ms()
        if change.at_ms is None:
            if arrival.retained:
                raise WrongMessage('found a retained message, which is of any age, expected its time as "t"')
            site, now_ms = UNTIMED + site, 0  # as old as can be: somebody must confirm it
        elif change.at_ms > now_ms + AHEAD_MS_MAX and self._clock.is_synchronised():
            ahead = duration((change.at_ms - now_ms) / 1000)
            raise WrongMessage(f"t: found a time that is {ahead} ahead of our synchronised clock")
        outdated = shadow.desire(change, now_ms, site=site)
        if outdated:
            raise WrongMessage(f"{', '.join(outdated)}: changed after this was said")

    # Shared

    def shadows(self) -> Collection[tuple[ShadowTopic, Shadow]]:
        """As `Shared.shadows`."""
        return self._shadows.items()

    def touch(self, place: ShadowTopic) -> None:
        """As `Shared.touch`."""
        self._touched[place] = None
        if self._is_open and self._timer is None:
            self._timer = self._loop.call_later(SETTLE_S, self._settle)

    def _touch_shadow(self, shadow: Shadow) -> None:
        for place, one in self._shadows.items():
            if one is shadow:
                self.touch(place)

    def _settle(self) -> None:
        """Write what is due, and tell the other ends what is new."""
        self._timer = None
        touched = list(self._touched)
        self._touched.clear()
        for place in touched:
            shadow = self._shadows.get(place)
            if shadow is not None:
                reasons = self._writer.look(shadow, ISSUER + place.uplink)
                if shadow.tell(reasons, self._now_ms()):
                    self._save(False)
                self._tell(place, shadow.side)

    def _now_ms(self) -> int:
        return self._clock.wall_ns() // 1_000_000
