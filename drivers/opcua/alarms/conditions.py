"""The gateway's alarms, restricted to the tags and devices that one server exposes."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Final, NamedTuple

from drivers.opcua.alarms.condition import condition_event, device_of
from drivers.opcua.events.event import Event
from drivers.opcua.nodes.address_space import AddressSpace
from gateway.core.alarms import Alarms, AlarmState
from gateway.core.clock import Clock


class _Index(NamedTuple):
    """Alarm names by source and by device.

    Indexed because there may be many alarms and a client browses every tag.
    """

    sources: dict[str, list[str]]
    devices: dict[str, list[str]]


class Conditions:
    """Looks up the exposed alarms and reports their changes. There are no alarms until `serve` is called."""

    def __init__(self, space: AddressSpace, clock: Clock) -> None:
        self._space: Final = space
        self._clock: Final = clock
        self._names: _Index | None = None
        self.alarms: Alarms | None = None

    def serve(self, alarms: Alarms) -> None:
        """Set the alarm engine whose alarms are exposed."""
        self.alarms, self._names = alarms, None

    def adapt(self) -> None:
        """Discard the index after a reload, which may have changed tags and alarms."""
        self._names = None

    def find(self, name: str) -> AlarmState | None:
        """Return the alarm with this name, or None if it does not exist or is not exposed."""
        state = None if self.alarms is None else self.alarms.find(name)
        return state if state is not None and self._is_exposed(state) else None

    def of_source(self, source: str) -> list[AlarmState]:
        """Return the alarms of a tag, or of a device itself, including those in the normal state."""
        names = dict.fromkeys(self._index.sources.get(source, ()))
        if "/" not in source:
            names |= self._current_alarm_names(source)
        return self._find_all(name for name in names if name.startswith(f"{source}:"))

    def of_device(self, device: str) -> list[AlarmState]:
        """Return the alarms of a device and its tags, or those of the gateway if `device` is empty."""
        names = dict.fromkeys(self._index.devices.get(device, ()))
        return self._find_all(names | self._current_alarm_names(device))

    def has_alarms(self, device: str) -> bool:
        """Return whether a device or any of its tags has alarms."""
        return device in self._index.devices or bool(self._current_alarm_names(device))

    def _current_alarm_names(self, device: str) -> dict[str, None]:
        """Return the names of a device's current alarms.

        Faults that it reports itself are not in the index.
        """
        current = () if self.alarms is None else self.alarms.current()
        return dict.fromkeys([state.name for state in current if state.source == device])

    def _find_all(self, names: Iterable[str]) -> list[AlarmState]:
        return [state for name in names if (state := self.find(name)) is not None]

    @property
    def _index(self) -> _Index:
        """The index of all configured alarms, built on first use."""
        if self._names is None:
            self._names = _Index({}, {})
            for state in () if self.alarms is None else self.alarms.configured():
                self._names.sources.setdefault(state.source, []).append(state.name)
                self._names.devices.setdefault(device_of(state), []).append(state.name)
        return self._names

    def retained(self) -> list[AlarmState]:
        """Return the exposed alarms that are retained, that is, those that belong in a
        client's alarm list.
        """
        current = () if self.alarms is None else self.alarms.current()
        return [state for state in current if state.is_retained and self._is_exposed(state)]

    def event(self, state: AlarmState) -> Event:
        """Return the event for an alarm's latest change."""
        return condition_event(state, self._clock.wall_ns())

    def watch(self, report: Callable[[Event], None]) -> Callable[[], None]:
        """Call `report` with an event for each change of an exposed alarm.

        Return a function that unsubscribes.
        """

        def on_change(state: AlarmState) -> None:
            if self._is_exposed(state):
                report(self.event(state))

        return (lambda: None) if self.alarms is None else self.alarms.subscribe(on_change)

    def _is_exposed(self, state: AlarmState) -> bool:
        """Return whether the alarm's source is exposed.

        An alarm reveals its tag's value, so others are hidden.
        """
        points = self._space.points.points
        if "/" in state.source:
            return points.locate(state.source) is not None
        return not device_of(state) or state.source in points.devices
