"""The interface between the laws and a driver's simulator."""

from __future__ import annotations

import abc
from collections.abc import Callable, Mapping, Sequence
from contextlib import AbstractAsyncContextManager, AsyncExitStack
from dataclasses import dataclass, field
from functools import cached_property
from pathlib import Path
from typing import Any, Final

from driver_conformance.slow_line import SlowLine
from gateway.core.clock import Clock
from gateway.core.command import Outcome
from gateway.core.point import Value

LEVEL: Final = "level"
"""A numeric tag that stays available when `FLOW` fails."""

FLOW: Final = "flow"
"""A numeric tag that can fail on its own: it is in a different message, node or block from `LEVEL`."""

SETPOINT: Final = "setpoint"
"""A writable numeric tag."""

NEIGHBOUR: Final = "neighbour"
"""A writable numeric tag as close to `SETPOINT` as the protocol allows: in the same register or message."""

SWITCH: Final = "switch"
"""A writable tag with two states, such as a breaker."""


@dataclass(frozen=True, kw_only=True)
class Extreme:
    """An unusual value that the device can send for one tag."""

    tag: str
    send: Callable[[], None]
    """Make the device send the value from now on."""
    exact: object = None
    """The expected value in lossless JSON form, or None if the tag's quality must not be good."""


@dataclass(frozen=True, kw_only=True)
class WriteFault:
    """A way in which the device can mishandle a write."""

    name: str
    arm: Callable[[], None]
    """Make the device mishandle the next write."""
    outcome: Outcome


@dataclass(frozen=True, kw_only=True)
class OutputTag:
    """A writable tag for `requested-outputs`. Unless it has `parts`, it sets the output of its own name."""

    keys: Mapping[str, Any]
    """The tag's configuration, including `write`."""
    values: Sequence[Value]
    """The values to command. The first must be valid, and others may be outside the limits."""
    limits: tuple[float, float] | None = None
    """The lowest and highest value that `keys` allow."""
    parts: Callable[[Any], Mapping[str, object]] | None = None
    """For a word, an array or a structure: return the outputs that a value sets, with their values.

    If one of them has the tag's name, the others are neighbours, which the tag's inhibit does not cover.
    """
    start_value: float | None = None
    """The documented value that the writes of other tags carry while the gateway knows no other."""
    end_value: float | None = None
    """The value after a pulse (False) or after `for:`, which must end within 5 s."""
    is_set_locally: bool = False
    """Whether `Adapter.set_value` changes the output, and the gateway can read that within 5 s."""

    @classmethod
    def number(cls, keys: Mapping[str, Any], **fields: Any) -> OutputTag:
        """Return a numeric tag with these keys and the limits 1 and 50."""
        keys = {**keys, "write": {**keys.get("write", {}), "min": 1, "max": 50}}
        return cls(keys=keys, values=(40, 1, 17, 33, 50, 0, 51), limits=(1, 50), **fields)


@dataclass(kw_only=True)
class Adapter(abc.ABC):
    """A simulated device and the smallest configuration that reads it.

    Each law creates a new adapter and calls it in the event loop. Values are whole numbers from 1 to 100.
    A method that is not abstract is needed only by the laws that its docstring names.
    """

    clock: Clock
    folder: Path
    """The configuration directory, for files that the configuration refers to."""
    writes: list[tuple[str, float]] = field(default_factory=list)
    """The writes that the device has received.

    The adapter appends (tag, value) for each tag that a write sets.
    """

    @cached_property
    def recorded_states(self) -> list[Mapping[str, object]]:
        """The states from `record_state` that the law has not checked yet."""
        return []

    @property
    @abc.abstractmethod
    def stale_after_s(self) -> float:
        """The documented time after which the tags of an unresponsive device are no longer good."""

    @property
    def recovers_within_s(self) -> float:
        """The longest time that the driver may take to read a device or point that is available again."""
        return 90.0

    @property
    def timeout_fails_device(self) -> bool:
        """Whether a single request timeout makes all of the device's tags bad, as losing the device does."""
        return False

    @abc.abstractmethod
    async def start(self, stack: AsyncExitStack) -> None:
        """Start the simulator on the loopback interface, and register its clean-up with `stack`."""

    @abc.abstractmethod
    def link(self) -> Mapping[str, Any]:
        """Return the required keys of the link, including `driver`."""

    @abc.abstractmethod
    def device(self) -> Mapping[str, Any]:
        """Return the required keys of the device without `link`.

        `tags` has at least `LEVEL` and `FLOW`. A tag can use the scan class `slow`, of two seconds.
        """

    @abc.abstractmethod
    def set_value(self, tag: str, value: int) -> None:
        """Change a value in the device, as the process or a local operator would."""

    @abc.abstractmethod
    def silence(self) -> None:
        """Stop sending and responding, without closing a connection."""

    @abc.abstractmethod
    def resume(self) -> None:
        """End all simulated faults. Values and their device times stay unchanged."""

    def outages(self) -> Sequence[Callable[[], None]]:
        """Return the ways to make the whole device unavailable until `resume`."""
        return (self.silence,)

    def freezes(self) -> Sequence[Callable[[], None]]:
        """Return the ways in which the device responds but stops updating its values, until `resume`."""
        return ()

    def silence_part(self) -> None:
        """Stop delivering `FLOW` without an error response (`silent-part`)."""
        raise NotImplementedError

    def remove_point(self) -> None:
        """Behave as a device that has no `FLOW` (`late-point`, `returning-point`)."""
        raise NotImplementedError

    def request_count(self) -> int:
        """Return the number of requests that the device has received (`returning-point`)."""
        raise NotImplementedError

    def withhold_values(self) -> None:
        """Accept connections and complete the handshake, but deliver no value (`link-state`)."""
        self.silence()

    def extremes(self) -> Sequence[Extreme]:
        """Return the unusual values that the protocol can carry (`extreme-values`)."""
        raise NotImplementedError

    def write_faults(self) -> Sequence[WriteFault]:
        """Return the write faults to test: rejections, lost acknowledgements and ambiguous responses
        (`command-outcomes`).
        """
        raise NotImplementedError

    def hold_responses(self) -> None:
        """Delay all responses until `resume`, but keep receiving requests (`inhibited-write`).

        A simulator of a datagram protocol may discard the requests instead.
        """
        raise NotImplementedError

    def losing_packets(self, after: int) -> AbstractAsyncContextManager[None]:
        """Return a context in which `after` requests arrive, and the next ones are lost (`late-write`).

        For TCP, return `Cable.losing_packets(after)`. A simulator of a datagram protocol discards them.
        """
        raise NotImplementedError

    def switch_tag(self) -> Mapping[str, Any]:
        """Return the keys of `SWITCH`, including `write`: a double point if there are any (`switching`).

        For each command, the simulator moves the switch and appends `(SWITCH, is_on)` to `writes`.
        """
        raise NotImplementedError

    def set_switch(self, *, is_on: bool) -> None:
        """Move `SWITCH` in the device. A closed breaker is on (`switching`)."""
        raise NotImplementedError

    def output_tags(self) -> Mapping[str, OutputTag]:
        """Return the writable tags for `requested-outputs`. The default has `SETPOINT` and `NEIGHBOUR`.

        Add a tag for each kind of write that carries neighbours, such as a bit, an array or a signal.
        """
        tags = self.device()["tags"]
        return {name: OutputTag.number(tags[name]) for name in (SETPOINT, NEIGHBOUR)}

    def device_state(self) -> Mapping[str, object]:
        """Return a copy of all that a write can change, by output (`requested-outputs`).

        Include the memory that no tag addresses. The default is the last value of each tag in `writes`.
        """
        return dict(self.writes)

    def record_state(self) -> None:
        """Record `device_state`. The simulator calls this after each write (`requested-outputs`)."""
        self.recorded_states.append(self.device_state())

    async def slow_devices(self, line: SlowLine, *, devices: int, tags: int) -> Sequence[Mapping[str, Any]]:
        """Put devices behind `line`, and return their keys (`slow-line`, `long-scan`, `single-read-back`).

        Each has the numeric tags `t0`, `t1` and so on, which take one request each. The first device also
        accepts `SETPOINT`. Set `line.set_values`, and await `line.carry()` for each request or set
        `Cable.line`. It is called before `link`.
        """
        raise NotImplementedError

    def lose_link(self) -> None:
        """Make all devices of the link unreachable until `resume` (`lost-link`)."""
        self.silence()

    def shift_clock(self, offset_s: int) -> None:
        """Run the device's clock `offset_s` ahead of the true time (`device-clock`, `gateway-time`)."""
        raise NotImplementedError

    def send_old_event(self, tag: str, value: int, *, age_s: int) -> None:
        """Send an event from `age_s` ago without changing the current value (`event-order`)."""
        raise NotImplementedError

    def queue_values(self, tag: str, values: Sequence[int]) -> Sequence[int]:
        """Go through these values, and return those that the device keeps for the gateway (`reload`).

        The gateway must not have them before the reload starts, which is immediately. The default is a device
        without a queue.
        """
        self.set_value(tag, values[-1])
        return values[-1:]

    def grant_less(self) -> str:
        """Grant less than the driver requests, and return text that the link's status must contain
        (`reduced-grant`).
        """
        raise NotImplementedError
