"""Compiles types and profiles into checks, each on first use."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import Any, Final

from drivers.fhir.definitions.definitions import Definitions
from drivers.fhir.definitions.structure import Constraint, Element, ElementType, Structure
from drivers.fhir.definitions.value_sets import ValueSets
from drivers.fhir.resource_types import RESOURCE_TYPES
from drivers.fhir.validation.attachments import check_attachment
from drivers.fhir.validation.bindings import binding_check, check_system, code_check, unit_check
from drivers.fhir.validation.bundles import CONTAINED_IS_REFERENCED
from drivers.fhir.validation.conformance import check_conforms
from drivers.fhir.validation.examination import Examination, format_value
from drivers.fhir.validation.extensions import extension_check, repetition_check
from drivers.fhir.validation.fast_path import fast_check_for
from drivers.fhir.validation.invariants import invariant_check, valueless_check
from drivers.fhir.validation.locations import ElementPath
from drivers.fhir.validation.narrative import RULES as NARRATIVE_RULES
from drivers.fhir.validation.narrative import check_narrative, narrative_control_checks
from drivers.fhir.validation.nested_resources import RESOURCES, nested_resource_check
from drivers.fhir.validation.objects import (
    NO_VALUE,
    Check,
    Choice,
    Members,
    ObjectRules,
    all_of,
    list_check,
    required_extras_check,
)
from drivers.fhir.validation.primitives import PRIMITIVES
from drivers.fhir.validation.references import check_element_id, local_canonical_check, reference_checks
from drivers.fhir.validation.rules import rule_name
from drivers.fhir.validation.slicing import build_slicing_check
from drivers.fhir.validation.values import (
    check_canonical,
    check_uri,
    fixed_check,
    missing_value_check,
    pattern_check,
    range_check,
    text_checks,
)

QUANTITIES: Final = frozenset({"Quantity", "Age", "Count", "Distance", "Duration"})
# invariants that are checked in Python instead of by their expressions
_CHECKED_HERE: Final = NARRATIVE_RULES | {CONTAINED_IS_REFERENCED}
_MORE_CHECKS: Final = {"xhtml": check_narrative, "uri": check_uri, "canonical": check_canonical}
# unconstrained element for the ids and extensions of primitive values
_ANY_NUMBER: Final = Element({"path": "Element"})


class Compiler:
    """Compiler and cache of validation rules: for types by name, and for profiles by URL."""

    def __init__(self, definitions: Definitions) -> None:
        self.definitions: Final = definitions
        self.value_sets: Final = ValueSets(definitions)
        self._rules: Final[dict[str, ObjectRules]] = {}
        self._primitive_profiles: Final[dict[str, Check]] = {}
        self._extension_check: Check | None = None
        self._nested: Final[dict[tuple[int, str], ObjectRules]] = {}  # keyed by element and type

    def rules(self, name: str) -> ObjectRules | None:
        """Return the rules of a type or profile, or None if there is no such definition."""
        cached = self._rules.get(name)
        if cached is None:
            structure = self.definitions.type(name)
            if structure is None:
                return None
            cached = self._rules[name] = self._of_structure(structure)
        return cached

    def profile_check(self, url: str) -> Check | None:
        """Return the check for a value of a profile, which may be primitive, or None if it is unknown."""
        structure = self.definitions.type(url)
        if structure is None or structure.type not in PRIMITIVES:
            rules = self.rules(url)
            return None if rules is None else rules.check
        if url not in self._primitive_profiles:
            self._primitive_profiles[url] = self.value_check(structure.root, ElementType(code=structure.type))
        return self._primitive_profiles[url]

    def nested_resource_rules(self, element: Element, name: str) -> ObjectRules:
        """Return the rules for a resource of the type `name` in an element that constrains its children."""
        structure = self.definitions.type(name)
        assert structure is not None
        root = structure.root
        return ObjectRules(
            name,
            lambda: self._resource_members({**root.children, **element.children}, root.constraints, name),
        )

    def _resource_members(
        self, elements: Mapping[str, Element], constraints: Iterable[Constraint], name: str
    ) -> Members:
        """Return the members of a resource, which also has a `resourceType` and a stricter id."""
        members = self._members(elements, constraints, name)
        id_check = all_of([_resource_id, members.checks["id"]])
        checks = {**members.checks, "resourceType": _accept, "id": id_check}
        accepts = {**members.accepts, "resourceType": _is_accepted}
        if "id" in accepts:
            accepts["id"] = PRIMITIVES["id"].is_valid
        return members._replace(checks=checks, accepts=accepts)

    def _of_structure(self, structure: Structure) -> ObjectRules:
        root = structure.root
        title = structure.type if not structure.is_profile else f"{structure.type} ({structure.name})"

        def compile_() -> Members:
            base = self.definitions.type(structure.type) if structure.is_profile else None
            constraints = {
                constraint.key: constraint for constraint in (base.root.constraints if base else ())
            }
            constraints |= {constraint.key: constraint for constraint in root.constraints}
            elements = {**(base.root.children if base else {}), **root.children}
            members = self._resource_members if structure.kind == "resource" else self._members
            return members(elements, constraints.values(), structure.type)

        return ObjectRules(title, compile_)

    def _of_element(self, element: Element, type_: ElementType) -> ObjectRules:
        """Return the rules of an element that defines its own children."""
        key = (id(element), type_.code)  # elements live as long as their definitions
        rules = self._nested.get(key)
        if rules is None:

            def compile_() -> Members:
                base = self.definitions.type(type_.code)
                constraints = {
                    constraint.key: constraint for constraint in (base.root.constraints if base else ())
                }
                constraints |= {constraint.key: constraint for constraint in element.constraints}
                elements = {**(base.root.children if base else {}), **element.children}
                at = element.type_path if "Element" in type_.code else type_.code
                return self._members(elements, constraints.values(), at)

            rules = self._nested[key] = ObjectRules(element.path, compile_)
        return rules

    def _members(
        self, elements: Mapping[str, Element], constraints: Iterable[Constraint], type_name: str
    ) -> Members:
        checks: dict[str, Check] = {}
        accepts: dict[str, Callable[[Any], object]] = {}
        required: dict[str, Element] = {}
        choices: list[Choice] = []
        for element in elements.values():
            keys = element.keys()
            for key, type_ in keys.items():
                checks[key] = self._member(element, key, type_)
                accept = fast_check_for(self.value_sets, element, type_.code)
                if accept is not None:
                    accepts[key] = accept
                if type_.code in PRIMITIVES and not element.is_attribute:
                    checks[f"_{key}"] = self._extras_check(element, key, type_)
            if element.is_choice:
                choices.append(Choice(element, frozenset(keys), element.min > 0))
                for slice_ in element.slices:  # one slice for each type with further constraints
                    self._apply_type_slice(slice_, checks, accepts)
                    if slice_.min:
                        choices.append(Choice(slice_, frozenset(slice_.keys()), is_required=True))
            else:
                needed = _first_required(element)
                if needed is not None:
                    required[element.name] = needed
        if "id" in checks and type_name not in RESOURCE_TYPES and type_name not in RESOURCES:
            checks["id"] = all_of([checks["id"], check_element_id])
            accepts.pop("id", None)
        invariants = self._invariants(type_name, constraints)
        if type_name == "Coding":
            invariants.append(code_check(self.value_sets))
        if type_name == "Attachment":
            invariants.append(check_attachment)
        if type_name == "Identifier":
            invariants.append(check_system)
        if type_name in QUANTITIES:
            invariants.append(unit_check(self.value_sets))
        return Members(checks, accepts, required, choices, invariants)

    def _apply_type_slice(self, slice_: Element, checks: dict[str, Check], accepts: dict[str, Any]) -> None:
        """Update the checks of a choice element with the constraints on one of its types."""
        for key, type_ in slice_.keys().items():
            checks[key] = self._member(slice_, key, type_)
            accepts.pop(key, None)
            if f"_{key}" in checks:
                checks[f"_{key}"] = all_of([self._extras_check(slice_, key, type_), checks[f"_{key}"]])

    def _extras_check(self, element: Element, key: str, type_: ElementType) -> Check:
        """Return the check for the id and extensions of a primitive value. A profile may require some."""
        if element.max == 0:
            return self._member(element, key, type_)
        children = {name: child for name, child in element.children.items() if name != "value"}
        if not children:
            check = self._type_check(ElementType(code="Element"))
        else:
            base = self.definitions.type("Element")
            elements = {**(base.root.children if base else {}), **children}
            check = ObjectRules(element.path, lambda: self._members(elements, (), "Element")).check
        checks = [check, *missing_value_check(element)]
        invariants = self.element_invariants(element, type_.code)
        profile = self.definitions.type(type_.profiles[0]) if len(type_.profiles) == 1 else None
        if profile is not None:
            invariants += self.element_invariants(profile.root, type_.code)
        elif type_.profiles:
            invariants.append(_unchecked_profiles(type_))
        if invariants:
            checks.append(valueless_check(invariants))
        check = all_of(checks)
        return list_check(check, "Element", _ANY_NUMBER, is_primitive=True) if element.is_list else check

    def _member(self, element: Element, key: str, type_: ElementType) -> Check:
        if element.max == 0:
            return lambda _value, place, examination: examination.report(
                place, key, f"no {key} in this profile", rule=rule_name(element, "max 0")
            )
        check = self.value_check(element, type_)
        if not element.is_list:
            return check
        if element.slicing is not None and element.slices:
            check = build_slicing_check(self, element, check)
        else:
            check = list_check(check, type_.code, element, is_primitive=type_.code in PRIMITIVES)
        if type_.code == "Extension":
            return all_of([check, repetition_check(self.definitions, element)])
        return check

    def value_check(self, element: Element, type_: ElementType) -> Check:
        """Return the check for a single value of an element."""
        code = type_.code
        if code in RESOURCES or code in RESOURCE_TYPES:
            return nested_resource_check(self, element)
        checks: list[Check] = []
        if element.children and code not in PRIMITIVES:
            checks.append(self._of_element(element, type_).check)
        if not checks or type_.profiles:
            checks.append(self._type_check(type_))
        if not element.children or code in PRIMITIVES:
            checks += self.element_invariants(element, code)
        if code in _MORE_CHECKS:
            checks.append(_MORE_CHECKS[code])
        if element.children and code in PRIMITIVES:
            needed = [
                required
                for child in element.children.values()
                if (required := _first_required(child)) is not None
            ]
            checks += [required_extras_check(required) for required in needed if required.name != "value"]
        return all_of([*checks, *self._restrictions(element, type_)])

    def _restrictions(self, element: Element, type_: ElementType) -> list[Check]:
        """Return the checks that restrict an element to some of its type's values."""
        code = type_.code
        checks: list[Check] = []
        if element.fixed is not None:
            checks.append(fixed_check(element))
        if element.pattern is not None:
            checks.append(pattern_check(element))
        if element.binding is not None:
            checks += binding_check(self.value_sets, element.binding, code)
        if code == "Reference":
            checks += reference_checks(self.definitions, element, type_)
        elif code == "canonical":
            checks.append(local_canonical_check(self.definitions, element, type_))
        elif code == "Narrative":
            checks += narrative_control_checks(element)
        if code in PRIMITIVES:
            checks += text_checks(element)
        if element.min_value is not None or element.max_value is not None:
            checks.append(range_check(element))
        return checks

    def element_invariants(self, element: Element, code: str) -> list[Check]:
        """Return the checks of the invariants that an element adds to those of the type `code`."""
        if not element.constraints:
            return []
        type_keys = self._keys_of_type(code)
        return self._invariants(
            code, [constraint for constraint in element.constraints if constraint.key not in type_keys]
        )

    def _invariants(self, type_name: str, constraints: Iterable[Constraint]) -> list[Check]:
        return [
            invariant_check(self, type_name, constraint)
            for constraint in constraints
            if constraint.key not in _CHECKED_HERE
        ]

    def _keys_of_type(self, code: str) -> frozenset[str]:
        """Return the keys of the invariants that are already checked for every value of this type."""
        structure = self.definitions.type(code)
        return (
            frozenset(constraint.key for constraint in structure.root.constraints)
            if structure
            else frozenset()
        )

    def _type_check(self, type_: ElementType) -> Check:
        """Return the check for a type, without the constraints of a particular element."""
        code = type_.code
        if code in PRIMITIVES:
            if not type_.profiles:
                return _primitive_check(code)
            return all_of([_primitive_check(code), self._primitive_profile_check(type_)])
        if code == "Extension":
            return self._check_extension
        only = self.rules(type_.profiles[0]) if len(type_.profiles) == 1 else None
        rules = only or self.rules(code)
        if rules is None:
            return _unknown_type(code)
        return rules.check if only or not type_.profiles else all_of([rules.check, _profile_check(type_)])

    def _primitive_profile_check(self, type_: ElementType) -> Check:
        """Return the check for the profiles of a primitive type. With one profile, it names the rule."""
        structure = self.definitions.type(type_.profiles[0]) if len(type_.profiles) == 1 else None
        only = self.profile_check(structure.url) if structure and structure.type in PRIMITIVES else None
        return only or _profile_check(type_)

    def _check_extension(self, value: Any, path: ElementPath, examination: Examination) -> None:
        if self._extension_check is None:
            self._extension_check = extension_check(self)
        self._extension_check(value, path, examination)


def _first_required(element: Element) -> Element | None:
    """Return the element if it is required, otherwise its first required slice, or None."""
    if element.min:
        return element
    # a/b is a reslice of a
    return next((slice_ for slice_ in element.slices if slice_.min and "/" not in slice_.slice_name), None)


def _unknown_type(code: str) -> Check:
    """Return the check for a custom type that a profile uses but does not supply.

    It reports the value as not checked.
    """

    def check(_value: Any, path: ElementPath, examination: Examination) -> None:
        examination.cannot_check(path, f"type {code}", "its definition is not available")

    return check


def _unchecked_profiles(type_: ElementType) -> Check:
    def check(_value: Any, path: ElementPath, examination: Examination) -> None:
        subject = f"conformance to {' or '.join(type_.profiles)}"
        examination.cannot_check(path, subject, "the element has no value")

    return check


def _profile_check(type_: ElementType) -> Check:
    """Return a check that a value conforms to one of its element's profiles.

    FHIR R4, "ElementDefinition", type.profile.
    """
    description, rule = f"a {type_.code}", f"type {type_.code}"

    def check(value: Any, path: ElementPath, examination: Examination) -> None:
        check_conforms(value, type_.profiles, path, examination, found=description, rule=rule)

    return check


def _primitive_check(name: str) -> Check:
    is_valid = PRIMITIVES[name].is_valid

    def check(value: Any, path: ElementPath, examination: Examination) -> None:
        if not is_valid(value):
            _report_primitive(value, path, name, examination)

    return check


def _report_primitive(value: Any, path: ElementPath, name: str, examination: Examination) -> None:
    expected, rule = PRIMITIVES[name].expected, f"type {name}"
    is_nothing = value is None or value == [] or (isinstance(value, str) and not value.strip())
    if is_nothing:
        examination.report_shape(path, value, NO_VALUE, rule="ele-1")
    elif isinstance(value, str):
        examination.report(path, format_value(value), expected, rule=rule)
    else:
        examination.report_shape(path, value, expected, rule=rule)


_resource_id: Final = _primitive_check("id")


def _is_accepted(_value: Any) -> bool:
    return True


def _accept(_value: Any, _path: ElementPath, _examination: Examination) -> None:
    """Accept a value that has already been checked."""
