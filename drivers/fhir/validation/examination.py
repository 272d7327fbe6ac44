"""The state of validating one resource: the findings so far, and the context that its rules need."""

from __future__ import annotations

import difflib
import json
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Mapping
from decimal import Decimal
from itertools import islice
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from drivers.fhir.validation.locations import ElementPath, Steps, path_steps, value_at
from gateway.core.formatting import truncate

if TYPE_CHECKING:
    from drivers.fhir.validation.conformance import Conformance
    from drivers.fhir.validation.scope import Scope
    from drivers.fhir.validation.validator import Validator

# Limit (FHIR): Errors reported for one resource.
# Beyond: Validation stops; the resource is invalid.
FAULTS_MAX: Final = 1000
# Limit (FHIR): Warnings listed for one file.
# Beyond: Further warnings are only counted; validation continues.
WARNINGS_MAX: Final = 1000
REPEATED_MAX: Final = 20  # identical warnings that are listed; further ones are only counted
# fuzzy matching against thousands of words takes as long as validating a whole resource
_HINTS_MAX: Final = 20
_HINT_CHARACTERS_MAX: Final = 64
_HINT_WORDS_MAX: Final = 5_000  # in larger code systems, all codes look alike
_CHARACTERS_SHOWN: Final = 40
_MORE_UNCHECKED: Final = ("further items", f"only {FAULTS_MAX} different items are listed")


class Fault(NamedTuple):
    """One validation finding, with its path still as a tuple of steps."""

    steps: Steps
    found: str
    expected: str
    rule: str = ""  # the rule's name; see `rules`
    is_warning: bool = False


class Unchecked:
    """Something that could not be checked, with its first location and its number of occurrences."""

    __slots__ = ("count", "steps")

    def __init__(self, steps: Steps) -> None:
        """Record the first occurrence, at the path `steps`."""
        self.steps: Final = steps
        self.count = 1


class TooManyFindingsError(Exception):
    """Raised to stop validation once enough errors have been found."""


class Examination:
    """The validation state of one resource, including everything that it contains."""

    __slots__ = (
        "_hints",
        "_reported",
        "_warnings",
        "conformance",
        "faults",
        "is_complete",
        "levels",
        "omitted_warnings",
        "repeated",
        "root",
        "scope",
        "shape_errors",
        "unchecked",
        "unchecked_profiles",
        "validator",
    )

    def __init__(
        self, root: Mapping[str, Any], validator: Validator, scope: Scope, conformance: Conformance
    ) -> None:
        self.root: Final = root
        self.validator: Final = validator
        self.conformance: Final = conformance  # conformance results for reference targets
        self.scope = scope  # scope of the resource that is currently being checked
        self.faults: Final[list[Fault]] = []
        self.is_complete = True  # False if validation stopped because of too many errors
        self.levels = 0  # nesting depth of the current value
        self.shape_errors = 0  # values with the wrong JSON type; no further checks run on them
        self.unchecked: Final[dict[tuple[str, str], Unchecked]] = {}  # keyed by (subject, reason)
        self.unchecked_profiles: Final[set[str]] = set()  # declared or required, but not applied
        # number of occurrences of each warning
        self.repeated: Final[Counter[tuple[str, str, str]]] = Counter()
        # paths and texts of `faults`, for deduplication
        self._reported: Final[set[tuple[Steps, str, str]]] = set()
        self._warnings = 0  # in `faults`
        self.omitted_warnings = 0  # those beyond `WARNINGS_MAX` that `repeated` does not count
        self._hints = 0

    def report(
        self, path: ElementPath, found: str, expected: str, *, rule: str = "", is_warning: bool = False
    ) -> None:
        """Record a rule violation. Raises `TooManyFindingsError` after `FAULTS_MAX` errors."""
        finding = Fault(path_steps(path), found, expected, rule, is_warning)
        if finding[:3] in self._reported:
            return  # two profiles can report the same violation
        if is_warning:
            is_full = self._warnings >= WARNINGS_MAX
            if is_full and finding[1:4] not in self.repeated:
                self.omitted_warnings += 1
                return
            self.repeated[finding[1:4]] += 1
            if is_full or self.repeated[finding[1:4]] > REPEATED_MAX:
                return
            self._warnings += 1
        elif len(self.faults) - self._warnings >= FAULTS_MAX:
            raise TooManyFindingsError
        self._reported.add(finding[:3])
        self.faults.append(finding)

    def report_shape(self, path: ElementPath, value: Any, expected: str, *, rule: str) -> None:
        """Report that a value has the wrong JSON type."""
        self.shape_errors += 1
        if isinstance(value, list) and value and isinstance(path[1], str):
            rule = f"max 1 of {path[1]}"
        self.report(path, format_value(value), expected, rule=rule)

    def cannot_check_profile(self, path: ElementPath, url: str, cause: str) -> None:
        """Record that a declared profile, or one that it needs, could not be applied, and why."""
        self.unchecked_profiles.add(url)
        self.cannot_check(path, f"profile {url}", cause)

    def cannot_check(self, path: ElementPath, subject: str, cause: str) -> None:
        """Record that something could not be checked, and why."""
        reason = listed_reason((subject, cause), self.unchecked)
        existing = self.unchecked.get(reason)
        if existing is not None:
            existing.count += 1
        else:
            self.unchecked[reason] = Unchecked(path_steps(path))

    def hint(self, word: str, candidates: Iterable[str], find: Callable[[], str] = lambda: "") -> str:
        """Return a "did you mean" suffix for a message, or an empty string if no candidate is similar."""
        self._hints += 1
        if self._hints > _HINTS_MAX:
            return ""
        candidate_list = list(islice(candidates, _HINT_WORDS_MAX + 1))
        if len(candidate_list) > _HINT_WORDS_MAX:
            return ""
        suggestion = find()  # empty unless the caller has a better lookup than similar spelling
        near = (
            [suggestion]
            if suggestion
            else difflib.get_close_matches(word[:_HINT_CHARACTERS_MAX], candidate_list, n=1)
        )
        return f" (did you mean {near[0]}?)" if near else ""

    def value_at(self, path: ElementPath | None) -> Any:
        """Return the value at a path in the resource."""
        return self.root if path is None else value_at(self.root, path_steps(path)[1:])


class Probe(Examination):
    """An `Examination` that only determines whether there is an error."""

    __slots__ = ()

    def report(
        self,
        path: ElementPath,  # noqa: ARG002 - same signature as `Examination`
        found: str,  # noqa: ARG002
        expected: str,  # noqa: ARG002
        *,
        rule: str = "",  # noqa: ARG002
        is_warning: bool = False,
    ) -> None:
        """Stop at the first error, and ignore warnings."""
        if not is_warning:
            raise TooManyFindingsError

    def hint(self, word: str, candidates: Iterable[str], find: Callable[[], str] = lambda: "") -> str:  # noqa: ARG002
        """Return no hint, because a probe's messages are discarded."""
        return ""


def listed_reason(reason: tuple[str, str], listed: Collection[tuple[str, str]]) -> tuple[str, str]:
    """Return `reason`, or a catch-all reason if the list of unchecked items is full."""
    return reason if len(listed) < FAULTS_MAX or reason in listed else _MORE_UNCHECKED


def format_value(value: Any) -> str:
    """Format a value for a message, shortening it if necessary."""
    if isinstance(value, dict):
        return "an object"
    if isinstance(value, list):
        return "a list" if value else "an empty list"
    if isinstance(value, str):
        text = repr(value[: _CHARACTERS_SHOWN + 1])
    else:
        text = str(value) if isinstance(value, Decimal) else json.dumps(value)
    return truncate(text, _CHARACTERS_SHOWN)
