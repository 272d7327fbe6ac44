"""The evaluation context: what an expression can access besides its current value."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final

from drivers.fhir.fhirpath.errors import LimitError
from drivers.fhir.fhirpath.limits import Timer
from drivers.fhir.fhirpath.temporal import Temporal

# Limit (FHIR): Values that the FHIRPath invariants of one resource may visit.
# Beyond: The remaining invariants are reported as not checked.
STEPS_MAX: Final = 500_000
_CHARACTERS_PER_STEP: Final = 64


class Context:
    """The evaluation context for one resource.

    It caches results that are the same for all of its elements.
    """

    __slots__ = (
        "conforms", "constants", "is_member", "now", "resolve", "resource", "root", "start", "steps_left",
        "timer", "total", "variables",
    )  # fmt: skip

    def __init__(
        self,
        resource: Mapping[str, Any],
        *,
        root: Mapping[str, Any] | None = None,
        resolve: Callable[[Any], Mapping[str, Any] | None] | None = None,
        is_member: Callable[[str, Any], bool | None] = lambda _value_set, _code: None,
        conforms: Callable[[Mapping[str, Any], str], bool | None] = lambda _value, _profile: None,
        variables: Mapping[str, Any] | None = None,
        now: Temporal | Callable[[], Temporal | None] | None = None,
        timer: Timer | None = None,
    ) -> None:
        """Create a context.

        `%resource` is `resource`; `%rootResource` is `root`, its container or else itself.

        `resolve` returns the target of a Reference or URL, or None if it is unavailable; without it, only
        `#id` is resolved. `is_member` returns whether a code, Coding or CodeableConcept (as JSON) is in the
        value set with this URL. `conforms` returns whether a resource or element conforms to the profile with
        this URL. The last two return None if the result cannot be determined.

        `now` is the current time, or a function that is called once to get it. The resources of one document
        share a `timer`.
        """
        self.resource: Final = resource
        self.root: Final = resource if root is None else root
        self.resolve: Final = resolve
        self.is_member: Final = is_member
        self.conforms: Final = conforms
        self.variables: Final = dict(variables or {})
        self.constants: Final[dict[Any, Any]] = {}
        self.now = now
        self.timer: Final = timer or Timer()
        self.start: Sequence[Any] = ()  # %context
        self.total: Sequence[Any] = ()
        self.steps_left = STEPS_MAX

    def current_time(self) -> Temporal | None:
        """Return the current time, which is the same for all expressions, or None if it is unknown."""
        if callable(self.now):
            self.now = self.now()
        return self.now

    def spend_text(self, text: str) -> None:
        """Deduct the memory of a new string from the evaluation budget."""
        self.spend(len(text) // _CHARACTERS_PER_STEP)

    def spend(self, steps: int) -> None:
        """Deduct steps from the evaluation budget. Raises `LimitError` when it is exhausted."""
        self.steps_left -= steps
        if self.steps_left < 0:
            raise LimitError(f"found more than {STEPS_MAX} evaluation steps, expected a smaller resource")
