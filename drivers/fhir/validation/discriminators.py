"""Which slice of a list an item belongs to. FHIR R4, "Profiling", "Discriminator"."""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Iterator, Sequence
from typing import TYPE_CHECKING, Any, Final, NamedTuple, TypeAlias

from drivers.fhir.definitions.structure import Element, ElementType
from drivers.fhir.validation.examination import Examination
from drivers.fhir.validation.references import resource_type_of
from drivers.fhir.validation.values import is_pattern

if TYPE_CHECKING:
    from drivers.fhir.validation.compiler import Compiler

Match: TypeAlias = Callable[[Any, Examination], bool | None]
"""Whether an item belongs to the slice. None: nobody here can say."""

_STEP: Final = re.compile(r"(?P<name>[\w$]+)(?:\((?P<argument>[^)]*)\))?(?:\.|$)")
_SAME_VALUE: Final = frozenset({"$this", "ofType", "as"})
_NO_DOMAIN_RESOURCES: Final = frozenset({"Binary", "Bundle", "Parameters"})


class TextMatch:
    """By a text that has to be one of some: most discriminators are a code or an address. A `Match`."""

    __slots__ = ("find", "texts")

    def __init__(self, find: Callable[[Any, Examination], Sequence[Any]], texts: frozenset[str]) -> None:
        """`find`: what stands at the path in an item."""
        self.find: Final = find
        self.texts: Final = texts

    def __call__(self, value: Any, examination: Examination) -> bool:
        return has_text(self.find(value, examination), self.texts)


def has_text(found: Sequence[Any], texts: frozenset[str]) -> bool:
    """Whether one of the values is one of the texts."""
    for one in found:  # noqa: SIM110 - any() takes twice as long
        if type(one) is str and one in texts:
            return True
    return False


class Step(NamedTuple):
    """Of a discriminator's path."""

    name: str  # an element, $this, extension, resolve or ofType
    argument: str  # of a function


class DiscriminatedElement(NamedTuple):
    """An element that the path of a discriminator leads to, and what the elements above say of its value."""

    element: Element | None  # None: a resource or type whose definition is all there is
    types: tuple[ElementType, ...]
    patterns: tuple[Any, ...]


def steps_of(path: str) -> list[Step]:
    """Raises `ValueError` for what no discriminator can have."""
    steps, at = [], 0
    while at < len(path):
        found = _STEP.match(path, at)
        if found is None:
            raise ValueError(
                f"found the discriminator {path!r}, expected elements, extension(url) and resolve()"
            )
        steps.append(Step(found["name"], (found["argument"] or "").strip("'\"")))
        at = found.end()
    return steps


def match_of(compiler: Compiler, slice_: Element, kind: str, path: str) -> Match:
    """By one discriminator of a slice."""
    steps = steps_of(path)
    spots = list(_spots(compiler, slice_, steps))
    if kind == "exists":
        return _exists(steps, is_wanted=all(one.element is None or one.element.max != 0 for one in spots))
    if kind == "type":
        return _type(steps, spots)
    if kind == "profile":
        return _profile(steps, spots)
    return _value(compiler, steps, spots)


def _spots(compiler: Compiler, slice_: Element, steps: Sequence[Step]) -> Iterator[DiscriminatedElement]:
    spots = [DiscriminatedElement(slice_, slice_.types, _own_patterns(slice_))]
    for step in steps:
        if step.name != "$this":
            spots = [below for one in spots for below in _below(compiler, one, step)]
    return iter(spots)


def _own_patterns(element: Element) -> tuple[Any, ...]:
    return tuple(one for one in (element.fixed, element.pattern) if one is not None)


def _below(compiler: Compiler, spot: DiscriminatedElement, step: Step) -> Iterator[DiscriminatedElement]:
    if step.name == "resolve":
        profiles = tuple(one for type_ in spot.types for one in type_.target_profiles)
        for profile in profiles:
            found = compiler.definitions.type(profile)
            if found is not None:
                yield DiscriminatedElement(
                    found.root, (ElementType(code=found.type, profiles=(profile,)),), ()
                )
        return
    if step.name in {"ofType", "as"}:
        kept = tuple(one for one in spot.types if one.code == step.argument)
        yield spot._replace(types=kept)
        return
    patterns = tuple(below for one in spot.patterns for below in _children(one, step.name))
    found_one = False
    for child in _elements(compiler, spot):
        if child.name == step.name:
            needed = [one for one in child.slices if child.is_choice and one.min]  # of its types, this one
            options = child.slices if step.argument else needed or [child, *child.slices]
            for one in options:
                if step.argument and step.argument not in _extension_urls(one):
                    continue
                found_one = True
                yield DiscriminatedElement(one, one.types, (*patterns, *_own_patterns(one)))
    if patterns and not found_one:
        yield DiscriminatedElement(None, (), patterns)


def _elements(compiler: Compiler, spot: DiscriminatedElement) -> Iterator[Element]:
    if spot.element is not None and spot.element.children:
        yield from spot.element.children.values()
        return
    for type_ in spot.types:
        for name in (*type_.profiles, type_.code):
            found = compiler.definitions.type(name)
            if found is not None:
                yield from found.root.children.values()
                break


def _extension_urls(element: Element) -> Iterator[str]:
    for type_ in element.types:
        yield from type_.profiles
    if "url" in element.children:
        yield element.children["url"].fixed


def _children(value: Any, name: str) -> Iterator[Any]:
    """Those of an object, or of each of a list's; value is valueQuantity too."""
    if isinstance(value, list):
        for one in value:
            yield from _children(one, name)
    elif isinstance(value, dict):
        if name in value:
            found = value[name]
            yield from found if isinstance(found, list) else (found,)
            return
        for key, one in value.items():
            if key.startswith(name) and key[len(name) :][:1].isupper():
                yield one


def _finder(steps: Sequence[Step]) -> Callable[[Any, Examination], Sequence[Any]]:
    """What stands at the path in an item."""
    if not any(step.name in {"resolve", "extension"} for step in steps):
        names = [step.name for step in steps if step.name not in _SAME_VALUE]
        return lambda value, _examination: _elements_at(value, names)

    def find(value: Any, examination: Examination) -> Sequence[Any]:
        values: Sequence[Any] = [value]
        for step in steps:
            if step.name == "resolve":
                values = [found for one in values if (found := examination.scope.resolve(one)) is not None]
            elif step.name not in _SAME_VALUE:
                values = _elements_at(values, [step.name])
                if step.argument:
                    values = [
                        one for one in values if isinstance(one, dict) and one.get("url") == step.argument
                    ]
        return values

    return find


def _elements_at(value: Any, names: Sequence[str]) -> Sequence[Any]:
    here = value
    for name in names:  # usually there is one of each
        if type(here) is list and len(here) == 1:
            here = here[0]
        here = here.get(name) if type(here) is dict else None
    if type(here) is str:
        return (here,)
    values = value if type(value) is list else [value]
    for name in names:
        below: list[Any] = []
        for one in values:
            if type(one) is dict:
                found = one.get(name)
                if type(found) is list:
                    below += found
                elif found is not None:
                    below.append(found)
                else:
                    below += _children(one, name)
        values = below
    return values


def _exists(steps: Sequence[Step], *, is_wanted: bool) -> Match:
    find = _finder(steps)
    return lambda value, examination: bool(find(value, examination)) is is_wanted


def _type(steps: Sequence[Step], spots: Sequence[DiscriminatedElement]) -> Match:
    codes = {type_.code for one in spots for type_ in one.types}
    steps = [step for step in steps if step.name not in _SAME_VALUE]
    find, last = _finder(steps[:-1]), steps[-1].name if steps else ""

    def match_resolved(value: Any, examination: Examination) -> bool | None:
        """The type of what is not here stands in its address."""
        types = [resource_type_of(one, examination.scope) for one in find(value, examination)]
        return None if types and None in types else any(_is_type(one, codes) for one in types)

    def match(value: Any, examination: Examination) -> bool | None:
        found = find(value, examination)
        return any(_has_typed(one, last, codes) if last else _has_type(one, codes) for one in found)

    return match_resolved if last == "resolve" else match


def _has_typed(value: Any, name: str, codes: Collection[str]) -> bool:
    """Whether an object has this element with one of the types: value is valueQuantity or _valueString."""
    if not isinstance(value, dict):
        return False
    if name in value:
        found = value[name]
        return any(_has_type(one, codes) for one in (found if isinstance(found, list) else (found,)))
    keys = {f"{name}{code[:1].upper()}{code[1:]}" for code in codes}
    return any(key.removeprefix("_") in keys for key in value)


def _has_type(value: Any, codes: Collection[str]) -> bool:
    """Only resources say their type; all other elements have the one of their definition."""
    name = value.get("resourceType") if isinstance(value, dict) else None
    return name is None or _is_type(name, codes)


def _is_type(name: Any, codes: Collection[str]) -> bool:
    """Of a resource."""
    is_general = "Resource" in codes or ("DomainResource" in codes and name not in _NO_DOMAIN_RESOURCES)
    return name in codes or is_general


def _profile(steps: Sequence[Step], spots: Sequence[DiscriminatedElement]) -> Match:
    profiles = [profile for one in spots for type_ in one.types for profile in type_.profiles]
    find = _finder(steps)

    def match(value: Any, examination: Examination) -> bool | None:
        answers = [
            examination.validator.conforms(one, profile, examination)
            for one in find(value, examination)
            for profile in profiles
        ]
        return True if True in answers else None if None in answers else False

    return match


def _value(compiler: Compiler, steps: Sequence[Step], spots: Sequence[DiscriminatedElement]) -> Match:
    """By fixed values and patterns; where there are none, by codes of a value set."""
    patterns = [pattern for one in spots for pattern in one.patterns]
    bindings = [one.element.binding for one in spots if one.element is not None]
    sets = [one.value_set for one in bindings if one is not None and one.strength == "required"]
    find = _finder(steps)
    if patterns and all(isinstance(one, str) for one in patterns):
        return TextMatch(find, frozenset(patterns))

    def match(value: Any, examination: Examination) -> bool | None:
        found = find(value, examination)
        if patterns:
            return any(is_pattern(pattern, one) for one in found for pattern in patterns)
        if not sets:
            return None
        answers = [compiler.value_sets.is_member(canonical, one) for one in found for canonical in sets]
        return True if True in answers else None if None in answers else False

    return match
