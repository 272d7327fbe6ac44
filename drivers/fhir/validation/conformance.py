"""Whether what a reference leads to follows a profile: found out once, however many resources refer to it."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence
from typing import TYPE_CHECKING, Any, Final, TypeAlias

from drivers.fhir.validation.places import ElementPath, Steps

if TYPE_CHECKING:
    from drivers.fhir.validation.examination import Examination

Key: TypeAlias = tuple[int, str]
"""The `id()` of a value, which lives as long as its resource, and the URL of a profile."""


class Conformance:
    """Of one resource with all that it contains.

    Resources can refer to each other: while one is looked at, the others take it for right. If it is not,
    what was found out meanwhile is forgotten, but for what is wrong in any case.
    """

    def __init__(self) -> None:
        self._known: Final[dict[Key, bool | None]] = {}
        self._meanwhile: Final[list[Key]] = []  # found out since nothing was under way
        self._under_way = 0
        self._unchecked: Final[dict[tuple[str, str], tuple[Any, Steps]]] = {}  # as in `Examination`

    def answer(self, key: Key, examine: Callable[[], bool]) -> bool | None:
        """What `examine` says, or said before. None: nobody here can say."""
        if key in self._known:
            return self._known[key]
        self._known[key] = True
        self._meanwhile.append(key)
        self._under_way += 1
        found = None
        try:
            found = examine()
        except RecursionError:  # a long row of resources of which each refers to the next one
            pass
        finally:
            self._under_way -= 1
            self._known[key] = found
            if not self._under_way:
                if found is not True:
                    self._forget()
                self._meanwhile.clear()
        return found

    def _forget(self) -> None:
        for key in self._meanwhile:
            if self._known[key] is not False:
                del self._known[key]

    def remember_unchecked(self, value: Any, examination: Examination) -> None:
        """What could not be checked of a value that follows a profile as far as anybody here can say."""
        for reason, one in examination.unchecked.items():
            self._unchecked.setdefault(reason, (value, one.steps))

    def tell_unchecked(self, examination: Examination) -> None:
        """Report it where the value stands, unless the same was reported already."""
        waiting = {
            reason: one for reason, one in self._unchecked.items() if reason not in examination.unchecked
        }
        if not waiting:
            return
        places = _places_of({id(value) for value, _steps in waiting.values()}, examination.root)
        for (what, why), (value, steps) in waiting.items():
            place = places[id(value)]
            for step in steps[1:]:
                place = (place, step)
            examination.cannot_check(place, what, why)


def check_follows(
    value: Any,
    profiles: Sequence[str],
    place: ElementPath,
    examination: Examination,
    *,
    found: str,
    rule: str,
) -> None:
    """It follows one of these profiles, given as URLs. `found`: what it is called in a message."""
    validator = examination.validator
    answers = {url: validator.conforms(value, url, examination) for url in profiles}
    if True in answers.values():
        return
    unknown = [url for url, answer in answers.items() if answer is None]
    if unknown:
        is_here = validator.definitions.type(unknown[0]) is not None
        why = "too many resources refer to each other in a row" if is_here else "its definition is not here"
        examination.cannot_check(place, f"profile {unknown[0]}", why)
        return
    expected = f"one that follows {' or '.join(profiles)}"
    examination.report(place, f"{found} that does not follow the profile", expected, rule=rule)


def _places_of(wanted: Collection[int], root: Mapping[str, Any]) -> Mapping[int, ElementPath]:
    """Where the values with these `id()` stand."""
    found: dict[int, ElementPath] = {}
    waiting: list[tuple[Any, ElementPath]] = [(root, (None, str(root.get("resourceType", ""))))]
    while waiting and len(found) < len(wanted):
        value, place = waiting.pop()
        if id(value) in wanted:
            found[id(value)] = place
        if isinstance(value, dict):
            waiting += [(below, (place, name)) for name, below in value.items()]
        elif isinstance(value, list):
            waiting += [(below, (place, index)) for index, below in enumerate(value)]
    return found
