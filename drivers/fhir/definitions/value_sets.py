"""Value set membership, as far as the available definitions can determine it."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from functools import partial
from typing import Any, Final

from drivers.fhir.definitions.code_forms import (
    MEDIA_TYPES,
    PARTIAL_VALUE_SETS,
    SYNTAX_CHECKS,
    HasCode,
    undetermined,
)
from drivers.fhir.definitions.definitions import Definitions
from drivers.fhir.fhirpath.errors import EvaluationError
from drivers.fhir.fhirpath.patterns import is_full_match

_MEDIA_TYPES: Final = "http://www.rfc-editor.org/bcp/bcp13.txt"  # the standard uses it like a value set
_IMPORTS_MAX: Final = 20  # maximum nesting of imported value sets
_PARENT: Final = frozenset({"parent", "subsumedBy"})


class ValueSet:
    """The listed codes of a value set by system, plus predicates for systems whose codes cannot all be
    listed.
    """

    __slots__ = ("codes", "every_code", "unknown")

    def __init__(self, codes: Mapping[str, Collection[str]], unknown: Mapping[str, HasCode]) -> None:
        """Create a value set.

        `unknown` has a predicate for each system that may have members besides `codes`.
        """
        self.codes: Final = codes
        self.unknown: Final = unknown
        self.every_code: Final = frozenset().union(*codes.values())

    def contains(self, system: str | None, code: str) -> bool | None:
        """Return whether a code is a member, or None if undetermined.

        `system` is None for an element of type `code`.
        """
        if code in (self.every_code if system is None else self.codes.get(system, ())):
            return True
        predicates = self.unknown.values() if system is None else [self.unknown.get(system, _has_none)]
        return _any(has_code(code) for has_code in predicates)


class ValueSets:
    """The value sets of a `Definitions` object. Each is expanded on first use."""

    def __init__(self, definitions: Definitions) -> None:
        self._definitions: Final = definitions
        self._value_sets: Final[dict[str, ValueSet | None]] = {
            _MEDIA_TYPES: ValueSet({}, {MEDIA_TYPES: SYNTAX_CHECKS[MEDIA_TYPES]})
        }
        self._systems: Final[dict[str, frozenset[str] | None]] = {}
        self._some_codes: Final[dict[str, frozenset[str]]] = {}
        self._folded_codes: Final[dict[str, frozenset[str]]] = {}
        self._names: Final[dict[str, Mapping[str, Sequence[str]]]] = {}

    def find(self, canonical: str) -> ValueSet | None:
        """Return the value set with this `url` or `url|version`, or None if it is unavailable."""
        return self._find(canonical, 0)

    def is_member(self, canonical: str, value: Any) -> bool | None:
        """Return whether a code, or any coding of a Coding, CodeableConcept or Quantity, is in a value set.

        Return None if that cannot be determined.
        """
        value_set = self.find(canonical)
        if value_set is None:
            return None
        if isinstance(value, str):
            return value_set.contains(None, value)
        codings = value.get("coding", (value,)) if isinstance(value, dict) else ()
        pairs = [
            (coding.get("system", ""), coding.get("code"))
            for coding in (codings if isinstance(codings, list | tuple) else ())
            if isinstance(coding, dict)
        ]
        results = [
            value_set.contains(system, code)
            for system, code in pairs
            if isinstance(system, str) and isinstance(code, str)
        ]
        return True if True in results else None if None in results else False

    def codes_of(self, system: str) -> frozenset[str] | None:
        """Return all codes of a code system, or None if the complete system is unavailable."""
        if system not in self._systems:
            is_complete = self._content_mode(system) == "complete"
            self._systems[system] = frozenset(self._concepts(system)) if is_complete else None
        return self._systems[system]

    def has_code(self, system: str, code: str) -> bool | None:
        """Return whether a code system contains a code, or None if that cannot be determined."""
        if not self._is_available(system):
            return SYNTAX_CHECKS.get(system, undetermined)(code)
        codes = self.codes_of(system)
        if codes is not None:
            return code in codes or code.casefold() in self._case_folded_codes(system)
        return code in self.available_codes(system) or SYNTAX_CHECKS.get(system, undetermined)(code)

    def available_codes(self, system: str) -> frozenset[str]:
        """Return the codes of a system that are available, which may be only some of them."""
        if not self._is_available(system):
            return frozenset()
        if system not in self._some_codes:
            is_part = self._content_mode(system) in {"complete", "fragment", "example"}
            codes = frozenset(self._concepts(system)) if is_part else frozenset()
            listed = self.find(PARTIAL_VALUE_SETS[system]) if system in PARTIAL_VALUE_SETS else None
            self._some_codes[system] = codes if listed is None else codes | listed.every_code
        return self._some_codes[system]

    def display_names(self, system: str, code: str) -> Sequence[str]:
        """Return the display names of a code, or an empty sequence if they are unknown."""
        if system not in self._names:
            self._names[system] = {
                code: _concept_names(concept) for code, concept in self._concepts(system).items()
            }
        return self._names[system].get(code, ())

    def code_for_display(self, system: str, name: str) -> str:
        """Return the code with this display name, such as M for Married, or an empty string if
        there is none.
        """
        normalised = normalise_display(name)
        return next(
            (
                code
                for code in self._concepts(system)
                if normalised in map(normalise_display, self.display_names(system, code))
            ),
            "",
        )

    def _case_folded_codes(self, system: str) -> frozenset[str]:
        """Return the case-folded codes of a case-insensitive system, otherwise an empty set."""
        if system not in self._folded_codes:
            is_same = (self._definitions.resource(system) or {}).get("caseSensitive") is False
            codes = (self.codes_of(system) or frozenset()) if is_same else ()
            self._folded_codes[system] = frozenset(map(str.casefold, codes))
        return self._folded_codes[system]

    def _is_available(self, system: str) -> bool:
        """Return whether at least some codes of the system are available."""
        return system in PARTIAL_VALUE_SETS or self._definitions.has(system)

    def _content_mode(self, system: str) -> str:
        definition = self._definitions.resource(system)
        is_system = definition is not None and definition["resourceType"] == "CodeSystem"
        return str(definition.get("content", "")) if definition is not None and is_system else ""

    def _concepts(self, system: str) -> Mapping[str, Mapping[str, Any]]:
        definition = self._definitions.resource(system) or {}
        return {concept["code"]: concept for concept in _walk_concepts(definition, "concept")}

    def _find(self, canonical: str, depth: int) -> ValueSet | None:
        if canonical not in self._value_sets:
            definition = self._definitions.resource(canonical)
            is_value_set = (
                definition is not None and definition["resourceType"] == "ValueSet" and depth < _IMPORTS_MAX
            )
            try:
                self._value_sets[canonical] = (
                    self._read(definition, depth) if definition and is_value_set else None
                )
            # a user-supplied definition with values of the wrong type
            except (KeyError, TypeError, AttributeError, ValueError):
                self._value_sets[canonical] = None
        return self._value_sets[canonical]

    def _read(self, definition: Mapping[str, Any], depth: int) -> ValueSet | None:
        """Build a value set from its rules, or from its precomputed expansion if the rules need unavailable
        systems.
        """
        composed = self._evaluate_compose(definition.get("compose"), depth)
        if composed is not None and not composed.unknown:
            return composed
        return _from_expansion(definition.get("expansion")) or composed

    def _evaluate_compose(self, compose: Mapping[str, Any] | None, depth: int) -> ValueSet | None:
        if compose is None:
            return None
        included = [self._rule(rule, depth) for rule in compose.get("include", ())]
        excluded = [self._rule(rule, depth) for rule in compose.get("exclude", ())]
        if None in included or None in excluded:
            return None
        all_included = _union(part for part in included if part is not None)
        all_excluded = _union(part for part in excluded if part is not None)
        return _difference(all_included, all_excluded) if excluded else all_included

    def _rule(self, rule: Mapping[str, Any], depth: int) -> ValueSet | None:
        """Return the codes that an `include` or `exclude` rule selects. All its conditions must hold."""
        parts = [self._find(canonical, depth + 1) for canonical in rule.get("valueSet", ())]
        if "system" in rule:
            parts.append(self._of_system(rule))
        if not parts or None in parts:
            return None
        first, *others = [part for part in parts if part is not None]
        for part in others:
            first = _intersection(first, part)
        return first

    def _of_system(self, rule: Mapping[str, Any]) -> ValueSet:
        system = rule["system"]
        if "concept" in rule:
            return ValueSet({system: frozenset(concept["code"] for concept in rule["concept"])}, {})
        codes, filters = self.codes_of(system), rule.get("filter", ())
        for code_filter in filters:
            matching = None if codes is None else self._filter_codes(system, code_filter)
            codes = None if matching is None or codes is None else codes & matching
        if codes is not None:
            in_any_case = self._case_folded_codes(system) & frozenset(map(str.casefold, codes))
            others = {system: partial(_has_in_any_case, in_any_case)} if in_any_case else {}
            return ValueSet({system: codes}, others)
        return ValueSet({}, {system: undetermined if filters else partial(self.has_code, system)})

    def _filter_codes(self, system: str, rule: Mapping[str, Any]) -> frozenset[str] | None:
        """Return the codes that pass a filter, or None if it cannot be evaluated."""
        concepts = self._concepts(system)
        codes = frozenset(concepts)
        kind, value = rule["op"], rule["value"]
        if rule["property"] not in {"concept", "code"}:
            return None
        if kind == "regex":
            try:
                return frozenset(code for code in codes if is_full_match(code, value))
            except EvaluationError:
                return None
        if kind == "=":
            return codes & {value}
        if kind == "in":
            return codes & frozenset(value.split(","))
        below = _descendants(concepts, value)
        return {
            "is-a": below,
            "descendent-of": below - {value},
            "is-not-a": codes - below,
        }.get(kind)


def normalise_display(name: str) -> str:
    """Normalise the case and whitespace of a display name for comparison."""
    return " ".join(name.casefold().split())


def _has_in_any_case(codes: Collection[str], code: str) -> bool:
    return code.casefold() in codes


def _has_none(_code: str) -> bool:
    return False


def _any(results: Iterable[bool | None]) -> bool | None:
    values = list(results)
    return True if True in values else None if None in values else False


def _walk_concepts(parent: Mapping[str, Any], key: str) -> Iterator[Mapping[str, Any]]:
    """Yield the concepts under `key` and all their descendants."""
    waiting = list(parent.get(key, ()))
    while waiting:
        concept = waiting.pop()
        yield concept
        waiting += concept.get(key, ())


def _descendants(concepts: Mapping[str, Mapping[str, Any]], top: str) -> frozenset[str]:
    """Return a code and all its descendants: concepts nested in it, or that name it as their parent."""
    children: defaultdict[str, list[str]] = defaultdict(list)
    for code, concept in concepts.items():
        children[code] += [child["code"] for child in concept.get("concept", ())]
        for prop in concept.get("property", ()):
            if prop["code"] in _PARENT:
                children[next((value for name, value in prop.items() if name != "code"), "")].append(code)
    descendants: set[str] = set()
    waiting = [top] if top in concepts else []
    while waiting:
        code = waiting.pop()
        if code not in descendants:
            descendants.add(code)
            waiting += children[code]
    return frozenset(descendants)


def _concept_names(concept: Mapping[str, Any]) -> Sequence[str]:
    names = [
        concept.get("display"),
        *(designation.get("value") for designation in concept.get("designation", ())),
    ]
    return tuple(name for name in names if isinstance(name, str))


def _from_expansion(expansion: Mapping[str, Any] | None) -> ValueSet | None:
    """Build a value set from a precomputed expansion, which may be only one page of it."""
    if expansion is None:
        return None
    codes: dict[str, set[str]] = {}
    count = 0
    for item in _walk_concepts(expansion, "contains"):
        count += 1
        if "code" in item and not item.get("abstract"):
            codes.setdefault(item.get("system", ""), set()).add(item["code"])
    is_complete = expansion.get("total", count) <= count and not expansion.get("extension")
    return ValueSet(codes, {} if is_complete else dict.fromkeys(codes, undetermined))


def _union(parts: Iterable[ValueSet]) -> ValueSet:
    codes: dict[str, Collection[str]] = {}
    unknown: dict[str, HasCode] = {}
    for part in parts:
        for system, has_code in part.unknown.items():
            before = unknown.get(system, has_code)
            unknown[system] = has_code if before is has_code else partial(_has_either, before, has_code)
        for system, system_codes in part.codes.items():
            codes[system] = frozenset(codes.get(system, ())).union(system_codes)
    return ValueSet(codes, unknown)


def _has_either(first: HasCode, other: HasCode, code: str) -> bool | None:
    return _any((first(code), other(code)))


def _intersection(first: ValueSet, other: ValueSet) -> ValueSet:
    """Return the intersection of two value sets."""
    systems = (first.codes.keys() | first.unknown.keys()) & (other.codes.keys() | other.unknown.keys())
    open_systems = systems & (first.unknown.keys() | other.unknown.keys())
    codes = {
        system: frozenset(first.codes[system]).intersection(other.codes[system])
        for system in systems - open_systems
    }
    return ValueSet(codes, {system: partial(_has_both, first, other, system) for system in open_systems})


def _has_both(first: ValueSet, other: ValueSet, system: str, code: str) -> bool | None:
    results = (first.contains(system, code), other.contains(system, code))
    return False if False in results else None if None in results else True


def _difference(included: ValueSet, excluded: ValueSet) -> ValueSet:
    """Return the difference of two value sets."""
    open_systems = included.unknown.keys() | (excluded.unknown.keys() & included.codes.keys())
    codes = {
        system: frozenset(system_codes).difference(excluded.codes.get(system, ()))
        for system, system_codes in included.codes.items()
        if system not in open_systems
    }
    return ValueSet(
        codes, {system: partial(_has_first, included, excluded, system) for system in open_systems}
    )


def _has_first(included: ValueSet, excluded: ValueSet, system: str, code: str) -> bool | None:
    results = (included.contains(system, code), excluded.contains(system, code))
    if results[0] is False or results[1] is True:
        return False
    return None if None in results else True
