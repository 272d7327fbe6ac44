"""Checks whether a referenced resource conforms to a profile, once, however many resources refer to it."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence
from typing import TYPE_CHECKING, Any, Final, TypeAlias

from drivers.fhir.fhirpath.limits import Timer
from drivers.fhir.validation.locations import ElementPath, Steps

if TYPE_CHECKING:
    from drivers.fhir.validation.examination import Examination

Key: TypeAlias = tuple[int, str]
"""A cache key: the `id()` of a value, which lives as long as its resource, and the URL of a profile."""


class Conformance:
    """Cache of conformance results for one resource and everything that it contains.

    References can be cyclic, so a resource is assumed to conform while it is being checked. If it does not,
    the results cached in the meantime are discarded, except for failures, which hold in any case.
    """

    def __init__(self) -> None:
        self._results: Final[dict[Key, bool | None]] = {}
        self._provisional: Final[list[Key]] = []  # results cached since the outermost check started
        self._depth = 0
        self.timer: Final = Timer()  # shared by all FHIRPath evaluations, including those of probes
        self.cache: Final[dict[Any, Any]] = {}  # indexes that checks build once per document
        self._unchecked: Final[dict[tuple[str, str], tuple[Any, Steps]]] = {}  # as in `Examination`
        self._unchecked_profiles: Final[set[str]] = set()

    def get_or_check(self, key: Key, examine: Callable[[], bool]) -> bool | None:
        """Return the cached result for `key`, calling `examine` on a miss.

        None means that it cannot be determined.
        """
        if key in self._results:
            return self._results[key]
        self._results[key] = True
        self._provisional.append(key)
        self._depth += 1
        result = None
        try:
            result = examine()
        except RecursionError:  # a long chain of resources that each refer to the next
            pass
        finally:
            self._depth -= 1
            self._results[key] = result
            if not self._depth:
                if result is not True:
                    self._discard_provisional()
                self._provisional.clear()
        return result

    def _discard_provisional(self) -> None:
        for key in self._provisional:
            if self._results[key] is not False:
                del self._results[key]

    def remember_unchecked(self, value: Any, examination: Examination) -> None:
        """Record what could not be checked for a value that otherwise conforms to a profile."""
        self._unchecked_profiles.update(examination.unchecked_profiles)
        for reason, item in examination.unchecked.items():
            self._unchecked.setdefault(reason, (value, item.steps))

    def report_unchecked(self, examination: Examination) -> None:
        """Report the recorded unchecked items at their paths, unless they were already reported."""
        examination.unchecked_profiles.update(self._unchecked_profiles)
        waiting = {
            reason: item for reason, item in self._unchecked.items() if reason not in examination.unchecked
        }
        if not waiting:
            return
        paths = _paths_of({id(value) for value, _steps in waiting.values()}, examination.root)
        for (subject, cause), (value, steps) in waiting.items():
            path = paths[id(value)]
            for step in steps[1:]:
                path = (path, step)
            examination.cannot_check(path, subject, cause)


def check_conforms(
    value: Any,
    profiles: Sequence[str],
    path: ElementPath,
    examination: Examination,
    *,
    found: str,
    rule: str,
) -> None:
    """Check that a value conforms to one of these profile URLs. `found` describes the value in messages."""
    validator = examination.validator
    results = {url: validator.conforms(value, url, examination) for url in profiles}
    if True in results.values():
        return
    unknown = [url for url, result in results.items() if result is None]
    if unknown:
        is_available = validator.definitions.type(unknown[0]) is not None
        cause = "the chain of references is too long" if is_available else "its definition is not available"
        examination.cannot_check_profile(path, unknown[0], cause)
        return
    expected = f"one that conforms to {' or '.join(profiles)}"
    examination.report(path, f"{found} that does not conform to the profile", expected, rule=rule)


def _paths_of(ids: Collection[int], root: Mapping[str, Any]) -> Mapping[int, ElementPath]:
    """Return the paths of the values with these `id()` values."""
    paths: dict[int, ElementPath] = {}
    waiting: list[tuple[Any, ElementPath]] = [(root, (None, str(root.get("resourceType", ""))))]
    while waiting and len(paths) < len(ids):
        value, path = waiting.pop()
        if id(value) in ids:
            paths[id(value)] = path
        if isinstance(value, dict):
            waiting += [(below, (path, name)) for name, below in value.items()]
        elif isinstance(value, list):
            waiting += [(below, (path, index)) for index, below in enumerate(value)]
    return paths
