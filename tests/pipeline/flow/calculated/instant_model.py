"""The rule for calculated tags, without batches, slots or any code of the gateway.

A state is a value, or None if it is bad. A formula is a function of the states of the device tags.
"""

from collections.abc import Callable
from dataclasses import dataclass, replace
from fractions import Fraction
from itertools import product

HUGE = 1e12


@dataclass(frozen=True)
class Reading:
    """The response of a polled device in the scan number `scan`, or else all events of one time."""

    states: dict
    scan: int | None = None

    @property
    def device(self):
        return next(iter(self.states)).partition("/")[0]


@dataclass(frozen=True)
class Formula:
    text: str
    inputs: frozenset
    state: Callable
    extremes: Callable | None = None  # its lowest and highest value, whatever the bad inputs are
    is_total: bool = False  # the tag adds up the formula's states
    bound: Callable = lambda _: None  # what the tag shows in place of a bad state
    alarm: str = ""


def decimal_sum(values):
    return float(sum(Fraction(repr(value)) for value in values))


def tag(name):
    def extremes(states):
        unknown = {-HUGE, HUGE} if name.endswith("/u") else {False, True}
        return unknown if states.get(name) is None else {states[name]}

    return Formula(name, frozenset([name]), lambda states: states.get(name), extremes)


def named(name, formula):
    return Formula(name, formula.inputs, formula.state, formula.extremes)


def combined(text, function, *parts):
    """One bad input makes the result bad."""

    def state(states):
        values = [part.state(states) for part in parts]
        return None if None in values else function(*values)

    def extremes(states):
        first, *rest = [part.extremes(states) for part in parts]  # a function treats the rest alike
        results = [function(value, *map(end, rest)) for value, end in product(first, (min, max))]
        return {min(results), max(results)}

    inputs = frozenset().union(*[part.inputs for part in parts])
    return Formula(text.format(*[part.text for part in parts]), inputs, state, extremes)


def with_alarm(formula, alarm, holds):
    """If each possible value raises the alarm, the tag shows the mildest. Others see only a settled one."""

    def bound(states):
        values = formula.extremes(states)
        return (max if "low" in alarm else min)(values) if all(map(holds, values)) else None

    def state(states):
        is_settled = formula.state(states) is None and len(formula.extremes(states)) == 1
        return bound(states) if is_settled else formula.state(states)

    return replace(formula, state=state, bound=bound, alarm=alarm)


def of_usable(text, function, names):
    def state(states):
        values = [states[name] for name in names if states.get(name) is not None]
        return function(values) if values else None

    return Formula(text, frozenset(names), state)


def count_of_good(text, names):
    return Formula(text, frozenset(names), lambda states: sum(states.get(name) is not None for name in names))


def instants(inputs, readings):
    """Yield the instants in which these tags were read, each as its readings, in the order of their effect.

    The events that arrive within a wait take effect in the order of their times. A scan does when each of the
    devices has responded, or when the next one begins. A device that was lost is not awaited.
    """
    devices = {name.partition("/")[0] for name in inputs if name.startswith("plc")}
    lost, awaited, responses, scan = set(), set(), {}, None
    for reading in readings:
        if reading.scan is None:
            if inputs & reading.states.keys():
                yield reading.states
            continue
        if reading.scan != scan:
            if responses:
                yield responses
            scan, awaited, responses = reading.scan, devices - lost, {}
        if reading.states and reading.device in devices:
            responses |= reading.states
            awaited.discard(reading.device)
            lost = lost | {reading.device} if None in reading.states.values() else lost - {reading.device}
            if not awaited:
                yield responses
                responses = {}


def shown(formula, readings):
    """Return each state that a calculated tag must show, from its first value on."""
    states, total, results = {}, 0, [formula.bound({})]
    for instant in instants(formula.inputs, readings):
        states |= instant
        result = formula.state(states)
        if formula.is_total and result is not None:
            result = total = decimal_sum([total, result])
        results.append(formula.bound(states) if result is None else result)
    return changes(results)


def changes(states):
    return [state for before, state in zip([None, *states], states, strict=False) if state != before]
