"""The rule for calculated tags, without batches, slots or any code of the gateway.

A state is a value, or None if it is bad. A formula is a function of the states of the device tags.
"""

from collections.abc import Callable
from dataclasses import dataclass
from fractions import Fraction


@dataclass(frozen=True)
class Reading:
    """The response of a polled device in the scan number `scan`, or else the events of one time."""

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
    is_total: bool = False  # the tag adds up the formula's states


def decimal_sum(values):
    return float(sum(Fraction(repr(value)) for value in values))


def tag(name):
    return Formula(name, frozenset([name]), lambda states: states.get(name))


def named(name, formula):
    return Formula(name, formula.inputs, formula.state)


def combined(text, function, *parts):
    """One bad input makes the result bad."""

    def state(states):
        values = [part.state(states) for part in parts]
        return None if None in values else function(*values)

    inputs = frozenset().union(*[part.inputs for part in parts])
    return Formula(text.format(*[part.text for part in parts]), inputs, state)


def of_usable(text, function, names):
    def state(states):
        values = [states[name] for name in names if states.get(name) is not None]
        return function(values) if values else None

    return Formula(text, frozenset(names), state)


def count_of_good(text, names):
    return Formula(text, frozenset(names), lambda states: sum(states.get(name) is not None for name in names))


def instants(inputs, readings):
    """Yield the instants in which these tags were read, each as its readings, in the order of their effect.

    Events take effect at once. A scan does when each of the devices has responded, or when the next one
    begins. A device that was lost is not awaited.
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
    states, total, results = {}, 0, []
    for instant in instants(formula.inputs, readings):
        states |= instant
        result = formula.state(states)
        if formula.is_total and result is not None:
            result = total = decimal_sum([total, result])
        results.append(result)
    return changes(results)


def changes(states):
    return [state for before, state in zip([None, *states], states, strict=False) if state != before]
