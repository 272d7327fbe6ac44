"""Factory functions for the requests that a master passes to `MasterSession.submit`.

The start-up sequence of a master is: `disable_unsolicited`, `clear_restart` if the outstation restarted,
`integrity`, time synchronisation if the outstation needs it, and `enable_unsolicited`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable

from drivers.dnp3.wire import objects as codec
from drivers.dnp3.wire.events import ResponseComplete
from drivers.dnp3.wire.master import Request
from drivers.dnp3.wire.objects import Objects, event_class
from drivers.dnp3.wire.terms import Function, Qualifier

_RESTART_BIT = 7  # index in g80v1 (IIN1.7)
EVENTS = (1, 2, 3)


def integrity() -> Request:
    """Return an integrity poll: all events, then the static data of class 0."""
    return read(*map(event_class, (*EVENTS, 0)))


def events(*classes: int) -> Request:
    """Return a poll for the events of these classes, by default all classes."""
    return read(*map(event_class, classes or EVENTS))


def read(*objects: Objects) -> Request:
    """Return a READ of any objects. See `objects.all_points`, `span` and `event_class`."""
    return Request(function=Function.READ, objects=objects)


def enable_unsolicited(*classes: int) -> Request:
    """Return a request that enables unsolicited responses for these classes, by default all classes."""
    return Request(function=Function.ENABLE_UNSOLICITED, objects=tuple(map(event_class, classes or EVENTS)))


def disable_unsolicited(*classes: int) -> Request:
    """Return a request that disables unsolicited responses for these classes, by default all classes."""
    return Request(function=Function.DISABLE_UNSOLICITED, objects=tuple(map(event_class, classes or EVENTS)))


def clear_restart() -> Request:
    """Return a request that clears DEVICE_RESTART once the restart has been handled."""
    bit = Objects(80, 1, Qualifier.RANGE_8, range(_RESTART_BIT, _RESTART_BIT + 1), ((0,),))
    return Request(function=Function.WRITE, objects=(bit,))


# --- time ---------------------------------------------------------------------------------------------------


def record_time() -> Request:
    """Return the first request of LAN time synchronisation: both stations record when it was transmitted."""
    return Request(function=Function.RECORD_CURRENT_TIME)


def write_recorded_time(utc_ms: int) -> Request:
    """Return the second request of LAN time synchronisation.

    `utc_ms` is the time at `ResponseComplete.sent_ns` of the first request, in ms since 1970.
    """
    return Request(function=Function.WRITE, objects=(codec.single(50, 3, utc_ms),))


def measure_delay() -> Request:
    """Return the first request of serial time synchronisation. `propagation_ms` evaluates its response."""
    return Request(function=Function.DELAY_MEASURE)


def propagation_ms(response: ResponseComplete) -> int | None:
    """Return the one-way delay to the outstation, or None if the response to `measure_delay` has no delay
    object.
    """
    for header in response.objects:
        if header.group == 52 and header.columns and header.columns[0]:
            inside_ms: int = header.columns[0][0] * (1000 if header.variation == 1 else 1)
            round_trip_ms = (response.received_ns - response.sent_ns) // 1_000_000
            return max(0, round_trip_ms - inside_ms) // 2
    return None


def write_time(utc_ms: Callable[[int], int], delay_ms: int = 0) -> Request:
    """Return a request that sets the time, alone or as the second step of serial time synchronisation.

    Do not use it while the local clock is not synchronised. `utc_ms` converts a monotonic time to UTC and is
    called when the request is sent.
    """
    return Request(
        function=Function.WRITE, late=lambda now_ns: (codec.single(50, 1, utc_ms(now_ns) + delay_ms),)
    )


# --- controls -----------------------------------------------------------------------------------------------


def select(*controls: Objects, repeats: int = 0) -> Request:
    """Return the SELECT of select-before-operate.

    It blocks other requests; `controls.statuses` reads its response.
    """
    return Request(function=Function.SELECT, objects=controls, repeats=repeats)


def operate(*controls: Objects, selection: object, repeats: int = 0) -> Request:
    """Return the OPERATE for the same controls as the SELECT whose token is `selection`."""
    return Request(function=Function.OPERATE, objects=controls, selection=selection, repeats=repeats)


def direct_operate(*controls: Objects, repeats: int = 0) -> Request:
    """Return a request that operates controls without a prior SELECT."""
    return Request(function=Function.DIRECT_OPERATE, objects=controls, repeats=repeats)


def direct_operate_no_ack(*controls: Objects) -> Request:
    """Return a direct operate request to which the outstation sends no response."""
    return Request(function=Function.DIRECT_OPERATE_NO_ACK, objects=controls)


# --- other requests -----------------------------------------------------------------------------------------


def freeze(*points: Objects, clear: bool = False, acknowledged: bool = True) -> Request:
    """Return a request that freezes counters or analog inputs, by default all counters.

    `clear` also sets them to 0.
    """
    functions = {
        (False, True): Function.FREEZE,
        (False, False): Function.FREEZE_NO_ACK,
        (True, True): Function.FREEZE_CLEAR,
        (True, False): Function.FREEZE_CLEAR_NO_ACK,
    }
    return Request(function=functions[clear, acknowledged], objects=points or (codec.all_points(20),))


def cold_restart() -> Request:
    """Return a request that restarts the device.

    The response gives the time until it is available again (g52).
    """
    return Request(function=Function.COLD_RESTART)


def warm_restart() -> Request:
    """Return a request that restarts only the device's DNP3 application."""
    return Request(function=Function.WARM_RESTART)


def assign_class(number: int, points: Iterable[Objects]) -> Request:
    """Return a request that assigns the events of these points to a class. Class 0 disables their events."""
    return Request(function=Function.ASSIGN_CLASS, objects=(event_class(number), *points))


def write_deadbands(*deadbands: Objects) -> Request:
    """Return a request that writes analog input deadbands: `objects.indexed_objects(34, variation,
    indexes, values)`.
    """
    return Request(function=Function.WRITE, objects=deadbands)
