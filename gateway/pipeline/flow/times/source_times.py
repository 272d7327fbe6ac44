"""Applies the rules for device times to the batches of all drivers."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from typing import TYPE_CHECKING, Final

import msgspec

from gateway.core.batch import Batch, BatchCause
from gateway.core.clock import NS_PER_S, Clock
from gateway.core.point import Layout
from gateway.core.quality import BAD, COMM_LOST, GOOD
from gateway.core.snapshot import Snapshot
from gateway.pipeline.flow.calculated.counters import Count
from gateway.pipeline.flow.times.device_clock import STEP_NS, DeviceClock
from gateway.pipeline.flow.times.past_times import PastTimes
from gateway.pipeline.flow.values.image import Image

if TYPE_CHECKING:
    from gateway.pipeline.flow.times.timeline import Current, Timeline

READ_AGAIN_MIN_NS: Final = 2 * NS_PER_S  # between two requests for current values; doubles with each
READ_AGAIN_MAX_NS: Final = 60 * NS_PER_S
_OUTAGE: Final = "outage"  # value of `Count.of` that marks a saved outage


class TimePolicy(msgspec.Struct, frozen=True, kw_only=True):
    """How the timestamps of one device are treated."""

    link: str
    uses_gateway_time: bool = False  # `timestamps: gateway`
    is_always_current: bool = False  # as `CurrentValueLink.reports_current_values`
    has_messages: bool = False  # as `MessageLink.delivers_messages`: late messages are normal
    replays_events: bool = False  # as `ReplayingLink.replays_events`
    sends_backlog_first: bool = False  # as in `Tag`


class SourceTimes:
    """The clocks of all devices and the timelines of their layouts, created at the first device time."""

    def __init__(self, clock: Clock) -> None:
        self.timelines: Final[dict[Layout, Timeline]] = {}
        self._clock: Final = clock
        self._image = Image(())
        self._policies: Mapping[Layout, TimePolicy] = {}
        self._devices: dict[str, TimePolicy] = {}
        self._clocks: dict[str, DeviceClock] = {}
        self._past: dict[str, PastTimes] = {}  # by device, for devices with `timestamps: gateway`
        self._lost_ns: dict[str, int] = {}  # by device: the outage in which the previous run ended
        self._inherited: dict[Layout, dict[int, Current]] = {}  # by column: see `inherit`
        self._requests: dict[str, tuple[int, int]] = {}  # by device: time of the last request, wait after it

    def configure(self, policies: Mapping[Layout, TimePolicy], image: Image) -> None:
        """Set the layouts that drivers read. Those that stay with the same policy keep their state."""
        same = {layout for layout, policy in policies.items() if self._policies.get(layout) == policy}
        for layout in self.timelines.keys() - same:
            del self.timelines[layout]
        devices = {layout.device for layout in same}
        self._clocks = {name: clock for name, clock in self._clocks.items() if name in devices}
        self._requests = {name: request for name, request in self._requests.items() if name in devices}
        self._devices = {layout.device: policy for layout, policy in policies.items()}
        self._past = {
            name: self._past.get(name) or PastTimes(self._clock)
            for name, policy in self._devices.items()
            if policy.uses_gateway_time
        }
        self._inherited = {layout: last for layout, last in self._inherited.items() if layout in policies}
        self._policies, self._image = policies, image

    @property
    def policies(self) -> Mapping[Layout, TimePolicy]:
        """The policy of each layout that a driver reads."""
        return self._policies

    def policy_of(self, layout: Layout) -> TimePolicy | None:
        """Return the policy of a layout, or None if no driver reads it."""
        return self._policies.get(layout)

    def inherit(self, layout: Layout, column: int, old: Snapshot, old_column: int) -> None:
        """Order a tag's next events against its last value in the layout that a reload replaces.

        Call it before `configure`.
        """
        from gateway.pipeline.flow.times.timeline import current_of

        last: Current | None = current_of(old, old_column)
        if last is not None and last.quality & BAD:
            last = self._inherited.get(old.layout, {}).get(old_column)
        if last is not None:
            self._inherited.setdefault(layout, {})[column] = last

    def process(self, batch: Batch) -> list[Batch] | None:
        """Check a batch's times with `Timeline.process`.

        Call it for batches with source times or a layout in `timelines`.
        """
        layout = batch.layout
        timeline = self.timelines.get(layout)
        if timeline is None:
            policy = self._policies.get(layout)
            if policy is None:  # a layout of calculated tags
                return None
            if policy.uses_gateway_time:
                if batch.cause is BatchCause.HISTORY:  # the time of arrival says nothing about a past value
                    self._past[layout.device].check(batch, self._image.snapshot(layout))
                else:
                    batch.source_time_ns, batch.time_quality = None, GOOD
                return None
            from gateway.pipeline.flow.times.timeline import Timeline

            timeline = self.timelines[layout] = Timeline(
                self._image.snapshot(layout),
                self._clock_of(layout.device),
                is_always_current=policy.is_always_current,
                lost_ns=self._lost_ns.get(layout.device, 0),
                inherited=self._inherited.get(layout),
            )
        return timeline.process(batch)

    def outages(self) -> Iterator[Count]:
        """Yield the start of each open outage of a device with its own timestamps, to
        be saved for `restore`.
        """
        lost: dict[str, int] = {}
        for layout, policy in self._policies.items():
            has_own_times = policy.is_always_current or policy.replays_events or layout in self.timelines
            if has_own_times and self._image.has(layout):
                snapshot = self._image.snapshot(layout)
                quality, received = snapshot.quality, snapshot.received_ns
                last_ns = max(received) if isinstance(received, list) else received
                if not last_ns:
                    last_ns = self._lost_ns.get(layout.device, 0)
                elif not any(
                    point_quality & COMM_LOST
                    for point_quality in (set(quality) if isinstance(quality, tuple) else (quality,))
                ):
                    continue
                lost[layout.device] = max(last_ns, lost.get(layout.device, 0))
        for device, time_ns in lost.items():
            if time_ns:
                yield Count(tag=device, of=_OUTAGE, value=time_ns)

    def lost_ns(self, device: str) -> int:
        """Return when a device was lost if the previous run ended during that outage, or else 0."""
        return self._lost_ns.get(device, 0)

    def restore(self, counts: Iterable[Count]) -> None:
        """Restore the `outages` of the previous run from the saved counts."""
        self._lost_ns.update({count.tag: int(count.value) for count in counts if count.of == _OUTAGE})

    def report_clock(self, device: str, device_ns: int) -> None:
        """Record what the device's clock reads now, in ns since 1970 UTC."""
        policy = self._devices.get(device)
        if policy is None:
            return
        if policy.uses_gateway_time:
            self._past[device].report(device_ns)
            return
        clock, wall_ns = self._clock_of(device), self._clock.wall_ns()
        if clock.reported_ns is not None and device_ns - wall_ns < clock.reported_ns - STEP_NS:
            for timeline in self.timelines.values():
                if timeline.clock is clock:
                    timeline.reset_order(wall_ns - 1)
        clock.report(device_ns - wall_ns)

    def due(self) -> Iterator[Batch]:
        """Yield the results of `Timeline.due` for all layouts. Call it about once a second."""
        wall_ns, now_ns = self._clock.wall_ns(), self._clock.monotonic_ns()
        for clock in self._clocks.values():
            clock.check_gateway_clock()
        for timeline in self.timelines.values():
            yield from timeline.due(wall_ns, now_ns)

    def devices_to_read(self) -> Iterable[str]:
        """Return the devices whose current values must be read now, because their events were ambiguous."""
        now_ns, devices = self._clock.monotonic_ns(), dict[str, None]()
        for layout, timeline in self.timelines.items():
            if timeline.needs_reading(now_ns) and (
                layout.device in devices or self._may_request(layout.device, now_ns)
            ):
                timeline.reading_requested()
                devices[layout.device] = None
        return devices

    def mark_unresolved(self, device: str) -> Iterator[Batch]:
        """Yield the results of `Timeline.mark_unresolved` for a device that cannot be read."""
        for layout, timeline in self.timelines.items():
            if layout.device == device and not self._policies[layout].has_messages:
                yield from timeline.mark_unresolved(self._clock.wall_ns(), self._clock.monotonic_ns())

    def warnings(self) -> dict[str, list[str]]:
        """Return, by link, a warning for each device whose clock is far off or whose timestamps are stuck."""
        warnings: dict[str, list[str]] = {}
        for clock in self._clocks.values():
            if warning := clock.warning():
                warnings.setdefault(clock.link, []).append(warning)
        for timeline in self.timelines.values():
            if warning := timeline.stuck.warning():
                warnings.setdefault(timeline.clock.link, []).append(warning)
        return warnings

    def _clock_of(self, device: str) -> DeviceClock:
        if device not in self._clocks:
            link = self._devices[device].link
            self._clocks[device] = DeviceClock(link=link, device=device, clock=self._clock)
        return self._clocks[device]

    def _may_request(self, device: str, now_ns: int) -> bool:
        last_ns, wait_ns = self._requests.get(device, (now_ns, 0))
        if now_ns - last_ns < wait_ns:
            return False
        is_first = not wait_ns or now_ns - last_ns > 2 * READ_AGAIN_MAX_NS
        self._requests[device] = (
            now_ns,
            READ_AGAIN_MIN_NS if is_first else min(2 * wait_ns, READ_AGAIN_MAX_NS),
        )
        return True
