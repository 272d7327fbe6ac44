"""What a master asks for, ready for `MasterSession.ask`.

The start-up sequence of a master is: `disable_unsolicited`, `clear_restart` where the outstation restarted,
`integrity`, the time where it needs it, `enable_unsolicited`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable

from drivers.dnp3.wire import objects as codec
from drivers.dnp3.wire.events import Answered
from drivers.dnp3.wire.master import Request
from drivers.dnp3.wire.objects import Objects, event_class
from drivers.dnp3.wire.terms import Function, Qualifier

_RESTART_BIT = 7  # of g80v1: IIN1.7
EVENTS = (1, 2, 3)


def integrity() -> Request:
    """All events, then the static data of class 0."""
    return read(*map(event_class, (*EVENTS, 0)))


def events(*classes: int) -> Request:
    """Events of these classes; without any: of all."""
    return read(*map(event_class, classes or EVENTS))


def read(*objects: Objects) -> Request:
    """Any objects: see `objects.everything`, `span`, `at_most`, `event_class`."""
    return Request(function=Function.READ, objects=objects)


def enable_unsolicited(*classes: int) -> Request:
    """The outstation may report events of these classes by itself; without any: of all."""
    return Request(function=Function.ENABLE_UNSOLICITED, objects=tuple(map(event_class, classes or EVENTS)))


def disable_unsolicited(*classes: int) -> Request:
    """It may not."""
    return Request(function=Function.DISABLE_UNSOLICITED, objects=tuple(map(event_class, classes or EVENTS)))


def clear_restart() -> Request:
    """DEVICE_RESTART was seen: what it stands for is done."""
    bit = Objects(80, 1, Qualifier.RANGE_8, range(_RESTART_BIT, _RESTART_BIT + 1), ((0,),))
    return Request(function=Function.WRITE, objects=(bit,))


# --- time ---------------------------------------------------------------------------------------------------


def record_time() -> Request:
    """LAN procedure, first step: both stations remember when this went over the wire."""
    return Request(function=Function.RECORD_CURRENT_TIME)


def write_recorded_time(utc_ms: int) -> Request:
    """LAN procedure, second step: what the time was at `Answered.sent_ns` of the first, ms since 1970."""
    return Request(function=Function.WRITE, objects=(codec.single(50, 3, utc_ms),))


def measure_delay() -> Request:
    """Serial procedure, first step: `propagation_ms` reads its answer."""
    return Request(function=Function.DELAY_MEASURE)


def propagation_ms(answered: Answered) -> int | None:
    """How long a request takes to the outstation; None where the answer to `measure_delay` does not say."""
    for one in answered.objects:
        if one.group == 52 and one.columns and one.columns[0]:
            inside_ms: int = one.columns[0][0] * (1000 if one.variation == 1 else 1)
            round_trip_ms = (answered.received_ns - answered.sent_ns) // 1_000_000
            return max(0, round_trip_ms - inside_ms) // 2
    return None


def write_time(utc_ms: Callable[[int], int], delay_ms: int = 0) -> Request:
    """Serial procedure, second step, or the only one. Never where our own clock is not synchronised.

    `utc_ms`: the time at a monotonic time, asked when the request goes out.
    """
    return Request(
        function=Function.WRITE, late=lambda now_ns: (codec.single(50, 1, utc_ms(now_ns) + delay_ms),)
    )


# --- controls -----------------------------------------------------------------------------------------------


def select(*controls: Objects, repeats: int = 0) -> Request:
    """Select before operate, first step; `controls.statuses` reads its answer. All else waits meanwhile."""
    return Request(function=Function.SELECT, objects=controls, repeats=repeats)


def operate(*controls: Objects, selection: object, repeats: int = 0) -> Request:
    """Second step: the same controls. `selection`: token of the first."""
    return Request(function=Function.OPERATE, objects=controls, selection=selection, repeats=repeats)


def direct_operate(*controls: Objects, repeats: int = 0) -> Request:
    """In one step."""
    return Request(function=Function.DIRECT_OPERATE, objects=controls, repeats=repeats)


def direct_operate_no_ack(*controls: Objects) -> Request:
    """In one step, and nobody says what became of it."""
    return Request(function=Function.DIRECT_OPERATE_NO_ACK, objects=controls)


# --- the rest -----------------------------------------------------------------------------------------------


def freeze(*points: Objects, clear: bool = False, acknowledged: bool = True) -> Request:
    """Freeze counters or analog inputs, by default all counters; `clear`: and set them to 0."""
    functions = {
        (False, True): Function.FREEZE,
        (False, False): Function.FREEZE_NO_ACK,
        (True, True): Function.FREEZE_CLEAR,
        (True, False): Function.FREEZE_CLEAR_NO_ACK,
    }
    return Request(function=functions[clear, acknowledged], objects=points or (codec.everything(20),))


def cold_restart() -> Request:
    """Restart the device; the answer says after how long it is back (g52)."""
    return Request(function=Function.COLD_RESTART)


def warm_restart() -> Request:
    """Restart its DNP3 application only."""
    return Request(function=Function.WARM_RESTART)


def assign_class(number: int, points: Iterable[Objects]) -> Request:
    """From now on events of these points are of this class; 0: they make none."""
    return Request(function=Function.ASSIGN_CLASS, objects=(event_class(number), *points))


def write_deadbands(*deadbands: Objects) -> Request:
    """Deadbands of analog inputs: `objects.indexed(34, variation, indexes, values)`."""
    return Request(function=Function.WRITE, objects=deadbands)
