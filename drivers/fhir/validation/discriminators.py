"""Determines which slice of a list an item belongs to. FHIR R4, "Profiling", "Discriminator"."""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Iterator, Sequence
from typing import TYPE_CHECKING, Any, Final, NamedTuple, TypeAlias

from drivers.fhir.definitions.structure import Element, ElementType
from drivers.fhir.fhirpath.targets import declared_type
from drivers.fhir.validation.examination import Examination
from drivers.fhir.validation.nested_resources import is_resource_of
from drivers.fhir.validation.references import resource_type_of
from drivers.fhir.validation.values import matches_pattern

if TYPE_CHECKING:
    from drivers.fhir.validation.compiler import Compiler

Match: TypeAlias = Callable[[Any, Examination], bool | None]
"""A predicate for whether an item belongs to a slice. It returns None if that cannot be determined."""

_STEP: Final = re.compile(r"(?P<name>[\w$]+)(?:\((?P<argument>[^)]*)\))?(?:\.|$)")
_SAME_VALUE: Final = frozenset({"$this", "ofType", "as"})


class _AbsentTargetError(Exception):
    """A discriminator's path leads through a reference whose target is outside the document."""

    def __init__(self, type_name: str | None) -> None:
        """`type_name` is the type of the target, if it is known."""
        super().__init__()
        self.type_name: Final = type_name


class TextMatch:
    """A `Match` that compares with a set of strings. Most discriminators are a code or a URL."""

    __slots__ = ("find", "texts")

    def __init__(self, find: Callable[[Any, Examination], Sequence[Any]], texts: frozenset[str]) -> None:
        """Create the match. `find` returns the values at the discriminator's path in an item."""
        self.find: Final = find
        self.texts: Final = texts

    def __call__(self, value: Any, examination: Examination) -> bool:
        return has_text(self.find(value, examination), self.texts)


def has_text(values: Sequence[Any], texts: frozenset[str]) -> bool:
    """Return whether any of the values is one of the strings."""
    for value in values:  # noqa: SIM110 - any() takes twice as long
        if type(value) is str and value in texts:
            return True
    return False


class Step(NamedTuple):
    """One step of a discriminator's path."""

    name: str  # an element name, $this, extension, resolve or ofType
    argument: str  # the argument, if the step is a function


class DiscriminatedElement(NamedTuple):
    """An element that a discriminator's path leads to, with the patterns that it and its
    ancestors require.
    """

    element: Element | None  # None if only patterns from its ancestors are known
    types: tuple[ElementType, ...]
    patterns: tuple[Any, ...]


def parse_discriminator_path(path: str) -> list[Step]:
    """Parse a discriminator's path. Raises `ValueError` for syntax that discriminators do not allow."""
    steps, at = [], 0
    while at < len(path):
        match = _STEP.match(path, at)
        if match is None:
            raise ValueError(
                f"found the discriminator {path!r}, expected elements, extension(url) and resolve()"
            )
        steps.append(Step(match["name"], (match["argument"] or "").strip("'\"")))
        at = match.end()
    return steps


def build_predicate(compiler: Compiler, slice_: Element, kind: str, path: str) -> Match | None:
    """Return the predicate for one discriminator of a slice, or None if the slice does not constrain it."""
    steps = parse_discriminator_path(path)
    match = _predicate(compiler, slice_, kind, steps)
    if match is None or all(step.name != "resolve" for step in steps):
        return match
    types = _target_types(compiler, slice_, steps)

    def match_if_available(value: Any, examination: Examination) -> bool | None:
        try:
            return match(value, examination)
        except _AbsentTargetError as absent:
            return False if types and absent.type_name and not _is_type(absent.type_name, types) else None

    return match_if_available


def _target_types(compiler: Compiler, slice_: Element, steps: Sequence[Step]) -> Collection[str]:
    """Return the resource types that a slice allows at its path's `resolve()`, or none if they are open."""
    first, *others = (index for index, step in enumerate(steps) if step.name == "resolve")
    spots = _discriminated_elements(compiler, slice_, steps[:first])
    urls = [url for spot in spots for type_ in spot.types for url in type_.target_profiles]
    structures = [structure for url in urls if (structure := compiler.definitions.type(url)) is not None]
    return () if others or len(structures) < len(urls) else {structure.type for structure in structures}


def _predicate(compiler: Compiler, slice_: Element, kind: str, steps: Sequence[Step]) -> Match | None:
    spots = list(_discriminated_elements(compiler, slice_, steps))
    if kind == "exists":
        is_allowed = all(spot.element is None or spot.element.max != 0 for spot in spots)
        if spots and _selected_type(steps):
            is_allowed = any(spot.types and (spot.element is None or spot.element.max != 0) for spot in spots)
        return _exists(steps, spots, is_wanted=is_allowed)
    if kind == "type":
        return _type(steps, spots)
    if spots and all(spot.element is not None and spot.element.max == 0 for spot in spots):
        return _exists(steps, spots, is_wanted=False)
    match = _profile(steps, spots) if kind == "profile" else _value(compiler, steps, spots)
    profiles = (profile for type_ in slice_.types for profile in type_.profiles)
    if match is None and not (spots and all(map(compiler.definitions.type, profiles))):
        return undetermined  # a missing definition may constrain it
    return match


def undetermined(_value: Any, _examination: Examination) -> None:
    """Return None: this `Match` cannot tell whether an item belongs to the slice."""


def _discriminated_elements(
    compiler: Compiler, slice_: Element, steps: Sequence[Step]
) -> Iterator[DiscriminatedElement]:
    spots = [DiscriminatedElement(slice_, slice_.types, _declared_patterns(slice_))]
    for step in steps:
        if step.name != "$this":
            spots = [below for spot in spots for below in _follow_step(compiler, spot, step)]
    return iter(spots)


def _declared_patterns(element: Element) -> tuple[Any, ...]:
    return tuple(value for value in (element.fixed, element.pattern) if value is not None)


def _follow_step(
    compiler: Compiler, spot: DiscriminatedElement, step: Step
) -> Iterator[DiscriminatedElement]:
    if step.name == "resolve":
        profiles = tuple(url for type_ in spot.types for url in type_.target_profiles)
        for profile in profiles:
            structure = compiler.definitions.type(profile)
            if structure is not None:
                yield DiscriminatedElement(
                    structure.root, (ElementType(code=structure.type, profiles=(profile,)),), ()
                )
        return
    if step.name in {"ofType", "as"}:
        matching_types = tuple(
            element_type for element_type in spot.types if element_type.code == step.argument
        )
        yield spot._replace(types=matching_types)
        return
    patterns = tuple(below for pattern in spot.patterns for below in _children(pattern, step.name))
    has_match = False
    for child in _elements(compiler, spot):
        if child.name == step.name:
            # the required type slices of a choice
            needed = [option for option in child.slices if child.is_choice and option.min]
            options = child.slices if step.argument else needed or [child, *child.slices]
            for option in options:
                if step.argument and step.argument not in _extension_urls(option):
                    continue
                has_match = True
                yield DiscriminatedElement(option, option.types, (*patterns, *_declared_patterns(option)))
    if patterns and not has_match:
        yield DiscriminatedElement(None, (), patterns)


def _elements(compiler: Compiler, spot: DiscriminatedElement) -> Iterator[Element]:
    if spot.element is not None and spot.element.children:
        yield from spot.element.children.values()
        return
    for type_ in spot.types:
        for name in (*type_.profiles, type_.code):
            structure = compiler.definitions.type(name)
            if structure is not None:
                yield from structure.root.children.values()
                break


def _extension_urls(element: Element) -> Iterator[str]:
    for type_ in element.types:
        yield from type_.profiles
    if "url" in element.children:
        yield element.children["url"].fixed


def _children(value: Any, name: str) -> Iterator[Any]:
    """Yield the children `name` of an object or of each item in a list.

    `value` also matches valueQuantity.
    """
    if isinstance(value, list):
        for item in value:
            yield from _children(item, name)
    elif isinstance(value, dict):
        if name in value:
            child = value[name]
            yield from child if isinstance(child, list) else (child,)
            return
        for key, item in value.items():
            if key.startswith(name) and key[len(name) :][:1].isupper():
                yield item


def _finder(steps: Sequence[Step]) -> Callable[[Any, Examination], Sequence[Any]]:
    """Return a function that finds the values at this path in an item."""
    if not any(step.name in {"resolve", "extension"} for step in steps):
        names = [step.name for step in steps if step.name not in _SAME_VALUE]
        return lambda value, _examination: _elements_at(value, names)

    def find(value: Any, examination: Examination) -> Sequence[Any]:
        values: Sequence[Any] = [value]
        for step in steps:
            if step.name == "resolve":
                values = list(_targets(values, examination))
            elif step.name not in _SAME_VALUE:
                values = _elements_at(values, [step.name])
                if step.argument:
                    values = [
                        item for item in values if isinstance(item, dict) and item.get("url") == step.argument
                    ]
        return values

    return find


def _targets(references: Sequence[Any], examination: Examination) -> Iterator[Any]:
    """Yield the targets of references. Raises `_AbsentTargetError`."""
    for reference in references:
        target = examination.scope.follow(reference)
        address = reference.get("reference") if isinstance(reference, dict) else reference
        if target is not None:
            yield target
        elif not (isinstance(address, str) and address.startswith("#")):
            raise _AbsentTargetError(declared_type(reference) if len(references) == 1 else None)


def _elements_at(value: Any, names: Sequence[str]) -> Sequence[Any]:
    current = value
    for name in names:  # fast path: usually each step has exactly one value
        if type(current) is list and len(current) == 1:
            current = current[0]
        current = current.get(name) if type(current) is dict else None
    if type(current) is str:
        return (current,)
    values = value if type(value) is list else [value]
    for name in names:
        below: list[Any] = []
        for item in values:
            if type(item) is dict:
                child = item.get(name)
                if type(child) is list:
                    below += child
                elif child is not None:
                    below.append(child)
                else:
                    below += _children(item, name)
        values = below
    return values


def _selected_type(steps: Sequence[Step]) -> str:
    """Return the type in the `ofType()` that ends a path, or an empty string."""
    return steps[-1].argument if steps and steps[-1].name in {"ofType", "as"} else ""


def _exists(steps: Sequence[Step], spots: Sequence[DiscriminatedElement], *, is_wanted: bool) -> Match:
    """Return a match by the presence of an element. A primitive that has only extensions is present."""
    code = _selected_type(steps)
    steps = [step for step in steps if step.name not in _SAME_VALUE]
    if not steps or steps[-1].name == "resolve" or steps[-1].argument:
        find_last = _finder(steps)
        return lambda value, examination: bool(find_last(value, examination)) is is_wanted
    find, name = _finder(steps[:-1]), steps[-1].name
    may_be_choice = not spots or any(spot.element is None or spot.element.is_choice for spot in spots)
    keys = re.compile(f"_?{re.escape(name)}{'(?:[A-Z].*)?' if may_be_choice else ''}")

    def has_element(item: Any) -> bool:
        if code:
            return _has_typed(item, name, (code,))
        return isinstance(item, dict) and any(map(keys.fullmatch, item))

    return lambda value, examination: any(map(has_element, find(value, examination))) is is_wanted


def _type(steps: Sequence[Step], spots: Sequence[DiscriminatedElement]) -> Match:
    codes = {type_.code for spot in spots for type_ in spot.types}
    steps = [step for step in steps if step.name not in _SAME_VALUE]
    find, last = _finder(steps[:-1]), steps[-1].name if steps else ""

    def match_resolved(value: Any, examination: Examination) -> bool | None:
        """Match by the type of a reference's target.

        For an unavailable target, the type comes from its URL.
        """
        types = [resource_type_of(item, examination.scope) for item in find(value, examination)]
        return None if types and None in types else any(_is_type(type_name, codes) for type_name in types)

    def match(value: Any, examination: Examination) -> bool | None:
        items = find(value, examination)
        return any(_has_typed(item, last, codes) if last else _has_type(item, codes) for item in items)

    return match_resolved if last == "resolve" else match


def _has_typed(value: Any, name: str, codes: Collection[str]) -> bool:
    """Return whether an object has this element with one of the types.

    `value` may be valueQuantity or _valueString.
    """
    if not isinstance(value, dict):
        return False
    if name in value:
        values = value[name]
        return any(_has_type(item, codes) for item in (values if isinstance(values, list) else (values,)))
    keys = {f"{name}{code[:1].upper()}{code[1:]}" for code in codes}
    return any(key.removeprefix("_") in keys for key in value)


def _has_type(value: Any, codes: Collection[str]) -> bool:
    """Return whether a value has one of the types.

    Only resources declare a type; other values always match.
    """
    name = value.get("resourceType") if isinstance(value, dict) else None
    return name is None or _is_type(name, codes)


def _is_type(name: Any, codes: Collection[str]) -> bool:
    """Return whether a resource type is one of `codes` or derives from one."""
    return any(is_resource_of(name, code) for code in codes)


def _profile(steps: Sequence[Step], spots: Sequence[DiscriminatedElement]) -> Match | None:
    profiles = [profile for spot in spots for type_ in spot.types for profile in type_.profiles]
    if not profiles:
        return None
    find = _finder(steps)

    def match(value: Any, examination: Examination) -> bool | None:
        results = [
            examination.validator.conforms(item, profile, examination)
            for item in find(value, examination)
            for profile in profiles
        ]
        return True if True in results else None if None in results else False

    return match


def _value(compiler: Compiler, steps: Sequence[Step], spots: Sequence[DiscriminatedElement]) -> Match | None:
    """Return a match by fixed values and patterns or, if there are none, by the codes of a required value
    set.
    """
    patterns = [pattern for spot in spots for pattern in spot.patterns]
    bindings = [spot.element.binding for spot in spots if spot.element is not None]
    sets = [
        binding.value_set for binding in bindings if binding is not None and binding.strength == "required"
    ]
    if not patterns and not sets:
        return None
    find = _finder(steps)
    if patterns and all(isinstance(candidate, str) for candidate in patterns):
        return TextMatch(find, frozenset(patterns))

    def match(value: Any, examination: Examination) -> bool | None:
        values = find(value, examination)
        if patterns:
            return any(matches_pattern(pattern, item) for item in values for pattern in patterns)
        results = [compiler.value_sets.is_member(canonical, item) for item in values for canonical in sets]
        return True if True in results else None if None in results else False

    return match
