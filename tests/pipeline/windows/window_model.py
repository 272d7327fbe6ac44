"""The rule for windows, without batches, states or any code of the gateway. Times are in nanoseconds."""

from bisect import bisect_right
from dataclasses import dataclass
from itertools import pairwise

S = 10**9
HOUR = 3600 * S


@dataclass(frozen=True)
class Reading:
    """A value of one tag, or None if its device was lost."""

    value: float | None
    dated: int
    arrived: int
    is_older: bool = False  # it did not become the tag's current value


@dataclass(frozen=True)
class Shown:
    value: float | None
    read: int  # decides in which span it counts as read
    since: int


def timeline(readings, reports=None):
    """Return the values in effect, in order, and the older events that never were.

    A current value takes effect at its time, but after the value that it replaces. Without `late`, it
    cannot change what was reported at the times `reports`. An older event takes effect only in an outage,
    and only with `late` can it make a span exact.
    """
    shown, older = [], []
    for reading in readings:
        if reading.is_older:
            before = [each for each in shown if each.since <= reading.dated]
            outage = [each for each in before if each not in older][-1:]
            event = Shown(reading.value, reading.dated, reading.dated)
            if not outage or outage[0].value is not None:
                older.append(event)
            elif reports is None:
                shown.insert(len(before), event)
                older.append(event)
            continue
        if reading.value is None and shown and shown[-1].value is None:
            continue
        read = reading.dated if not shown or reading.dated >= shown[-1].read else shown[-1].read + 1
        reported = reports[: bisect_right(reports, reading.arrived)][-1:] if reports else []
        displaced = [each.since + 1 for each in shown[-1:] if each.since > each.read]
        shown.append(Shown(reading.value, read, max([read, *reported, *displaced])))
    return shown, [event for event in older if event not in shown]


def periods(shown):
    """Return the end of each period in which a condition was true, by its start. A gap does not end it."""
    ends, start = {}, None
    for each in shown:
        if each.value and start is None:
            start = each.since
        elif each.value is False and start is not None:
            ends[start], start = each.since, None
    return ends


def is_known(shown, start, end):
    """Return whether a good value was in effect from `start` until just before `end`."""
    values = [each.value for each in shown if each.since <= start][-1:] or [None]
    return None not in values + [each.value for each in shown if start < each.since < end]


def mean(held):
    return sum(value * (end - start) for value, start, end in held) / sum(b - a for _, a, b in held)


def slope(held):
    """The least-squares line through a staircase."""
    level, middle = mean(held), mean([((start + end) / 2, start, end) for _, start, end in held])
    products = sum((value - level) * ((b - middle) ** 2 - (a - middle) ** 2) / 2 for value, a, b in held)
    return HOUR * products / sum(((b - middle) ** 3 - (a - middle) ** 3) / 3 for _, a, b in held)


def percentile(held, percent):
    return min(v for v, _, _ in held if mean([(other <= v, a, b) for other, a, b in held]) >= percent / 100)


def result(function, argument, shown, older, start, end):
    """Return the result of a span, and whether it is exact. Without any good value, it is None."""
    untils = [each.since for each in shown[1:]] + [end]
    parts = [
        (each.value, max(each.since, start), min(until, end))
        for each, until in zip(shown, untils, strict=False)
    ]
    held = [(value, a, b) for value, a, b in parts if value is not None and a < b]
    if not held:
        return None, False
    is_whole = sum(b - a for _, a, b in held) == end - start
    read = [each.value for each in shown if each.value is not None and start <= each.read < end]
    extra = [each.value for each in older if start <= each.read < end]
    values = [value for value, _, _ in held] + read + extra
    earlier = [each.value for each in shown if each.since < start]
    steps = [value for value in earlier if value is not None][-1:]  # a counter continues from this
    steps += [each.value for each in shown if each.value is not None and start <= each.since < end]
    is_continued = earlier[-1:] != [None]
    if function == "delta":  # the readings at both ends are enough
        is_read = bool(earlier) and held[-1][2] == end
        return steps[-1] - steps[0], is_continued and (is_whole or is_read)
    if function == "starts":
        return sum(new and not old for old, new in pairwise(steps)), is_continued and is_whole
    if function == "stuck":  # a change proves the opposite, whatever is missing
        is_still = max(values) - min(values) <= argument
        return is_still and is_whole, is_whole or not is_still
    area = sum(value * (b - a) for value, a, b in held) / HOUR
    calculate = {
        "mean": lambda: mean(held),
        "share": lambda: mean(held),
        "total": lambda: area,
        "hours": lambda: area,
        "std": lambda: mean([((value - mean(held)) ** 2, a, b) for value, a, b in held]) ** 0.5,
        "min": lambda: min(values),
        "max": lambda: max(values),
        "count": lambda: len(read + extra),
        "first": lambda: read[0] if read else held[0][0],
        "last": lambda: read[-1] if read else held[-1][0],
        "percentile": lambda: percentile(held, argument),
        "slope": lambda: slope(held),
    }
    return calculate[function](), is_whole
