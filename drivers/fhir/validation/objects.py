"""Checks objects against the elements that their type or profile has."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final, NamedTuple, TypeAlias

from drivers.fhir.definitions.resource import LEVELS_MAX
from drivers.fhir.definitions.structure import Element
from drivers.fhir.validation.examination import Examination, shown
from drivers.fhir.validation.places import ElementPath
from drivers.fhir.validation.rules import rule_of

Check: TypeAlias = Callable[[Any, ElementPath, Examination], None]
"""Reports what is wrong with a value."""

NO_VALUE: Final = "no element where there is no value"


class Choice(NamedTuple):
    """An element with several types, of which an object has one: value[x]."""

    element: Element
    keys: frozenset[str]
    is_required: bool


class Members(NamedTuple):
    """What an object can have and needs."""

    checks: Mapping[str, Check]  # by the name in JSON
    accepts: Mapping[
        str, Callable[[Any], object]
    ]  # of some: whether a value is surely right, to save its check
    required: Mapping[str, Element]
    choices: Sequence[Choice]
    invariants: Sequence[Check]


class ObjectRules:
    """Of a type, a profile or an element with children. They are compiled when the first value comes."""

    __slots__ = ("_compile", "_members", "title")

    def __init__(self, title: str, compile_: Callable[[], Members]) -> None:
        """`title`: such as Patient or Patient.contact."""
        self.title: Final = title
        self._compile: Final = compile_
        self._members: Members | None = None

    def check(self, value: Any, place: ElementPath, examination: Examination) -> None:
        """As `Check`."""
        if type(value) is not dict:
            examination.report_shape(
                place, value, f"an object: {self.title}", rule=f"type {self._type_name()}"
            )
            return
        if examination.levels >= LEVELS_MAX:
            examination.report(place, "more levels", f"{LEVELS_MAX} at most")
            return
        examination.levels += 1
        members = self._members
        if members is None:
            members = self._members = self._compile()
        faults = examination.shape_faults
        checks, accepts = members.checks, members.accepts
        for key, one in value.items():
            accept = accepts.get(key)
            if accept is not None and accept(one):
                continue
            check = checks.get(key)
            if check is None:
                self._report_unknown(key, value, (place, key), examination)
            else:
                check(one, (place, key), examination)
        for name, element in members.required.items():
            if name not in value and not _has_extension(value, name):
                rule = rule_of(element, f"min {element.min}")
                examination.report((place, name), "nothing", f"{name}: {self.title} needs it", rule=rule)
        for choice in members.choices:
            found = value.keys() & choice.keys
            if len(found) != 1:
                _check_choice(choice, found, value, place, examination)
        examination.levels -= 1
        if len(value) < 2 and (not value or "id" in value):
            _check_empty(value, place, examination)
        if members.invariants and faults == examination.shape_faults:
            for invariant in members.invariants:
                invariant(value, place, examination)

    def keys(self) -> Mapping[str, Check]:
        """The elements of such an object by their names in JSON."""
        if self._members is None:
            self._members = self._compile()
        return self._members.checks

    def _report_unknown(
        self, key: str, value: Mapping[str, Any], place: ElementPath, examination: Examination
    ) -> None:
        others = (one for one in self.keys() if not one.startswith("_") and one not in value)
        type_name = self._type_name()
        expected = f"an element of {type_name}{examination.hint(key, others)}"
        examination.report(place, shown(key), expected, rule=f"elements of {type_name}")

    def _type_name(self) -> str:
        """Without the profile, which adds no elements."""
        return self.title.partition(" (")[0]


def _has_extension(value: Mapping[str, Any], name: str) -> bool:
    """Whether a primitive value that is missing says why, or what it is instead."""
    beside = value.get(f"_{name}")
    return isinstance(beside, dict | list) and bool(beside)


def _check_choice(
    choice: Choice, found: set[str], value: Mapping[str, Any], place: ElementPath, examination: Examination
) -> None:
    element = choice.element
    if len(found) > 1:
        names = " and ".join(sorted(found))
        rule = rule_of(element, "max 1")
        examination.report((place, sorted(found)[1]), names, f"one {element.name}[x]", rule=rule)
    elif choice.is_required and not any(_has_extension(value, key) for key in choice.keys):
        expected, rule = f"one of {_some(sorted(choice.keys))}", rule_of(element, "min 1")
        examination.report((place, f"{element.name}[x]"), "nothing", expected, rule=rule)


def _some(names: Sequence[str]) -> str:
    return ", ".join(names) if len(names) <= 12 else f"{', '.join(names[:12])}, …"


def _check_empty(value: Mapping[str, Any], place: ElementPath, examination: Examination) -> None:
    """Each element has a value or children beside its id: ele-1."""
    if not value:
        examination.report(place, "an empty object", NO_VALUE, rule="ele-1")
        return
    parent, step = place
    name = step if isinstance(step, str) or parent is None else parent[1]
    if not (isinstance(name, str) and name.startswith("_")):
        examination.report(place, "nothing but an id", "a value or other elements", rule="ele-1")


def all_of(checks: Sequence[Check]) -> Check:
    """The first one says whether the value has its type; the others are asked where it has."""
    if len(checks) == 1:
        return checks[0]
    first, *others = checks

    def check(value: Any, place: ElementPath, examination: Examination) -> None:
        faults = examination.shape_faults
        first(value, place, examination)
        if faults == examination.shape_faults:
            for one in others:
                one(value, place, examination)

    return check


def each(check_one: Check, title: str, element: Element, *, is_primitive: bool = False) -> Check:
    """For a list. Of a primitive type it has null where only the list beside it has something."""

    def check(values: Any, place: ElementPath, examination: Examination) -> None:
        if type(values) is not list:
            report_no_list(values, place, examination, title, element)
            return
        check_count(len(values), place, examination, element)
        for index, one in enumerate(values):
            if one is not None or not is_primitive or not _is_beside(place, index, examination):
                check_one(one, (place, index), examination)

    return check


def report_no_list(
    value: Any, place: ElementPath, examination: Examination, title: str, element: Element
) -> None:
    """What can be there more than once is always a list in JSON, also where a profile wants one."""
    examination.report_shape(
        place, value, f"a list: {title}", rule=rule_of(element, f"max {element.max or '*'}")
    )


def check_count(count: int, place: ElementPath, examination: Examination, element: Element) -> None:
    """Of a list."""
    least, most = element.min, element.max
    if not count:
        examination.report(place, "an empty list", NO_VALUE, rule="ele-1")
    elif count < least:
        examination.report(place, f"{count}", f"at least {least}", rule=rule_of(element, f"min {least}"))
    elif most is not None and count > most:
        examination.report(place, f"{count}", f"{most} at most", rule=rule_of(element, f"max {most}"))


def needs_beside(needed: Element) -> Check:
    """For a primitive value whose profile wants extensions. Those that are there are checked elsewhere."""

    def check(_value: Any, place: ElementPath, examination: Examination) -> None:
        if not _has_beside(place, examination):
            rule = rule_of(needed, f"min {needed.min}")
            examination.report(
                (place, needed.name), "nothing", f"{needed.name}: the profile needs it", rule=rule
            )

    return check


def _has_beside(place: ElementPath, examination: Examination) -> bool:
    """Whether a value has an id or extensions in the object or list beside it."""
    parent, step = place
    if isinstance(step, int):
        return parent is not None and _is_beside(parent, step, examination)
    holder = examination.value_at(parent)
    return isinstance(holder, dict) and holder.get(f"_{step}") is not None


def _is_beside(place: ElementPath, index: int, examination: Examination) -> bool:
    """Of `given` and `_given`, one has something at each index."""
    parent, name = place
    assert isinstance(name, str)
    other = name[1:] if name.startswith("_") else f"_{name}"
    holder = examination.value_at(parent)
    beside = holder.get(other) if isinstance(holder, dict) else None
    return isinstance(beside, list) and index < len(beside) and beside[index] is not None
