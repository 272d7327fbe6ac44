"""A FHIR resource that is being edited. The R4 definitions decide the types and the lists."""

from __future__ import annotations

from collections.abc import Callable, Hashable, Iterator, Sequence
from functools import partial
from typing import Final, NamedTuple

from drivers.fhir.editing.elements import (
    TYPE,
    UNDEFINED,
    Element,
    check_value,
    child_type,
    choice_keys,
    definition,
    find_type,
)
from drivers.fhir.editing.json_elements import JsonElement
from drivers.fhir.editing.paths import Step, paired
from drivers.fhir.editing.xml_elements import parse_xml
from drivers.fhir.fhirpath.model import ValueType
from drivers.fhir.validation.files import is_xml
from gateway.core.documents.document_editing import Content, PendingWrite
from gateway.pipeline.translate.json_editing.draft import check_character_set
from gateway.pipeline.translate.json_editing.paths import (
    ALL,
    NEW,
    Budget,
    Path,
    Steps,
    appending_steps,
    check_appended,
    pick,
    shared_steps,
)
from gateway.pipeline.translate.json_editing.tree import JsonText, read_content

_EXTENSION_HEAD: Final = frozenset({"id", "url"})


class Node(NamedTuple):
    """An element with its type and its place."""

    element: Element
    type: ValueType
    parent: Node | None = None
    name: str = ""
    depth: int = 0


class _Copy(NamedTuple):
    """The content of an element, independent of the document."""

    text: str
    children: Sequence[tuple[str, _Copy]]

    def size(self) -> int:
        return len(self.text) + sum(child.size() for _, child in self.children)


class FhirDraft:
    """Implements `Draft`. A scope is a `Node`.

    Elements that become empty are removed by `finish`, so that indexes do not shift between steps.
    """

    def __init__(self, content: Content) -> None:
        """Raises ValueError if the content is neither a JSON object nor FHIR XML, or is too large."""
        self._content: Final = content
        self._budget: Final = Budget()
        data = read_content(content)
        self._document: Final = parse_xml(data, self._budget) if is_xml(data) else JsonText(data)
        root: Element = (
            JsonElement(self._budget, None, self._document.root, None)
            if isinstance(self._document, JsonText)
            else self._document
        )
        self._root: Final = Node(root, find_type(root.resource_type))
        self._changed: Final[dict[Element, Node]] = {}  # includes all their ancestors
        self._added: Final[list[Node]] = []
        # Added for `[+]` without a value, so that `[-1]` does not mean an existing item.
        self._reserved: Final[set[Element]] = set()

    def scopes(self, path: Path) -> Sequence[Node]:
        """Return the elements at a path. A list without an index stands for its items."""
        if not path.has_type_condition:
            self._check_bundle(path, None, is_search=True)
        return self._find(self._root, paired(path.steps))

    def resolve(self, path: Path, scope: Node) -> Iterator[tuple[Hashable, Path, Node]]:
        """Identify a path by the element at which it starts."""
        yield self._start(path, scope).element, path, scope

    def texts(self, path: Path, scope: Node | None) -> Sequence[str]:
        """Return the values at a path. A wildcard gives an empty text for each item without a value."""
        if not path.has_type_condition:
            self._check_bundle(path, scope)
        count = shared_steps(path, path)
        texts = [
            self._text(item, paired(path.steps[count:]))
            for item in self._find(self._start(path, scope), paired(path.steps[:count]))
        ]
        return texts if count else list(filter(None, texts))

    def set(self, path: Path, text: str, scope: Node | None) -> None:
        """Set the value of a primitive, and keep its extensions. An empty text removes the value."""
        self._check_bundle(path, scope, is_search=not text)
        start, steps = self._start(path, scope), paired(path.steps)
        for node in self._create(start, steps) if text else self._find(start, steps):
            _check_single(node, steps)
            self._set(node, text)
        if not text:
            self._reserve(start, path.steps)

    def copies(self, target: Path, source: Path, scope: Node | None) -> Iterator[PendingWrite]:
        """Read an element or a list, with extensions. A wildcard in both paths means the same item."""
        self._check_bundle(target, scope)
        self._check_bundle(source, scope)
        count = shared_steps(target, source)
        pairs = [(self._start(target, scope), self._start(source, scope))]
        if count:
            pairs = [(item, item) for item in self._find(pairs[0][0], paired(target.steps[:count]))]
        target_steps, source_steps = paired(target.steps[count:]), paired(source.steps[count:])
        if any(step.is_extras for step in (*target_steps[-1:], *source_steps[-1:])):
            raise ValueError("found a path that ends with a `_` element, expected its id or extension")
        for target_start, source_start in pairs:
            sources = [(node.type, self._read(node)) for node in self._find(source_start, source_steps)]
            if source_steps[-1:] and source_steps[-1].name == TYPE and not sources:
                sources = [(UNDEFINED, _Copy(self._text(source_start, source_steps), ()))]
            sources = [(type_, copy) for type_, copy in sources if copy.text or copy.children]
            values = [copy for _, copy in sources]
            write = partial(self._copy, target_start, target.steps[count:], sources)
            yield PendingWrite(target_start.element, values, sum(map(_Copy.size, values)), write)

    def remove(self, path: Path, scope: Node | None) -> None:
        """Remove elements with their extensions."""
        start, steps = self._start(path, scope), paired(path.steps)
        self._check_bundle(path, scope, is_search=True)
        self._remove(start, steps)
        if steps and steps[-1].index is None:  # `value` stands for all types of `value[x]`
            for parent in self._find(start, steps[:-1]):
                for key in choice_keys(parent.type, steps[-1].name):
                    self._remove(parent, [steps[-1]._replace(name=key)])

    def transform(self, path: Path, function: Callable[[str], str], scope: Node | None) -> None:
        """Change the values at a path, as `set` does."""
        start, steps = self._start(path, scope), paired(path.steps)
        self._check_bundle(path, scope, is_search=True)
        for node in self._find(start, steps):
            _check_single(node, steps)
            if text := node.element.text():
                self._set(node, function(text))

    def recode(self, character_set: str) -> None:
        """Accept UTF-8, which the document already uses."""
        check_character_set(character_set)

    def finish(self) -> Content:
        """Return the edited resource. Raises ValueError if an element has got a second type."""
        if not self._changed:
            return self._content
        levels: dict[int, list[Node]] = {}
        for node in self._changed.values():
            levels.setdefault(node.depth, []).append(node)
        for depth in sorted(levels, reverse=True):
            for node in levels[depth]:
                if _is_empty(node):
                    node.element.remove()
            for parent, name in {
                (node.parent.element, node.name): None for node in levels[depth] if node.parent
            }:
                parent.tidy(name)
        for node in self._added:
            _check_choice(node)
        return Content.joined(list(self._document.pieces()))

    def _start(self, path: Path, scope: Node | None) -> Node:
        return scope if path.is_relative and scope is not None else self._root

    def _check_bundle(self, path: Path, scope: Node | None, *, is_search: bool = False) -> None:
        """Raise ValueError if a path may be meant for the resources in a Bundle, which it would miss.

        `is_search` is true for a step that does nothing if the element is absent.
        """
        start = self._start(path, scope)
        if start.type.path != "Bundle" or not path.steps:
            return
        first = paired(path.steps)[0]
        if first.name in {TYPE, "entry"}:
            return
        if first.name not in start.type.keys:
            raise ValueError(
                f"found a Bundle, expected a type with the element {first.name}: start the path with "
                f"entry[*].resource, or limit the step to other types with `when` and {TYPE}"
            )
        if start is not self._root or path.has_type_condition or not (is_search or first.index is not None):
            return
        if self._find(start, paired(("entry", ALL, "resource", first.name))):
            raise ValueError(
                f"found a Bundle whose resources have {first.name} too, expected a path that starts with "
                f"entry[*].resource, or `when: {{{TYPE}: Bundle}}` for that of the Bundle itself"
            )

    def _reserve(self, start: Node, steps: Steps) -> None:
        if appending := appending_steps(steps):
            self._reserved.update(node.element for node in self._create(start, paired(appending)))

    def _text(self, start: Node, steps: Sequence[Step]) -> str:
        """Return the value at a path without wildcards."""
        if steps and steps[-1].name == TYPE:
            for parent in self._find(start, steps[:-1]):
                if parent.type.is_resource:
                    return parent.element.resource_type
        for node in self._find(start, steps):
            _check_single(node, steps)
            return node.element.text()
        return ""

    def _find(self, start: Node, steps: Sequence[Step]) -> list[Node]:
        nodes = [start]
        for number, step in enumerate(steps, 1):
            nodes = [child for node in nodes for child in self._children(node, step)]
            if number < len(steps) and step.index is None:
                for node in nodes:
                    _check_index(node, step)
        return nodes

    def _children(self, parent: Node, step: Step) -> list[Node]:
        if step.index == NEW:
            return []
        index = ALL if step.index is None else step.index
        elements = pick(parent.element.children(step.name), index, self._budget)
        if index == ALL and self._reserved:
            elements = [
                item for item in elements if item not in self._reserved or item.text() or any(item.names())
            ]
        return [_node(parent, step.name, element) for element in elements]

    def _create(self, start: Node, steps: Sequence[Step]) -> list[Node]:
        """Return the elements at a path. Those that are missing after the last wildcard are added."""
        count = max((number for number, step in enumerate(steps, 1) if step.index == ALL), default=0)
        nodes = self._find(start, steps[:count])
        for step in steps[count:]:
            nodes = [
                next(iter(self._children(node, step)), None) or self._append(node, step) for node in nodes
            ]
            for node in nodes:
                _check_index(node, step)
        return nodes

    def _append(self, parent: Node, step: Step) -> Node:
        child = definition(parent.type, step.name)
        if step.index is not None and not child.is_list:
            raise ValueError(
                f"found an index, expected none: {step.name} is not a list in {parent.type.path}"
            )
        if child.type.is_resource:
            raise ValueError(f"found no resource in {step.name}, expected one: only a map can create it")
        check_appended(len(parent.element.children(step.name)), step.index or 0)
        self._budget.visit(1)
        node = _node(parent, step.name, parent.element.add(step.name, parent.type))
        self._mark(node)
        if child.name != step.name:
            self._added.append(node)
        return node

    def _set(self, node: Node, text: str) -> None:
        if node.element.text() == text:
            return
        if text:
            check_value(text, node.type)
        self._budget.write(len(text))
        node.element.set_text(text, node.type)
        self._mark(node)

    def _remove(self, start: Node, steps: Sequence[Step]) -> None:
        nodes = self._find(start, steps)
        if steps and steps[-1].is_extras:
            nodes = [child for node in nodes for child in self._all_children(node)]
        self._discard(nodes)

    def _discard(self, nodes: Sequence[Node]) -> None:
        for node in nodes:
            node.element.remove()
            self._mark(node)

    def _mark(self, node: Node) -> None:
        while node.parent is not None and node.element not in self._changed:
            self._changed[node.element] = node
            node = node.parent

    def _all_children(self, node: Node) -> list[Node]:
        steps = [Step(name, None, is_extras=False) for name in node.element.names()]
        return [child for step in steps for child in self._children(node, step)]

    def _read(self, node: Node) -> _Copy:
        if node.type.is_resource:
            raise ValueError("found a resource, expected one of its elements: only a map can copy a resource")
        children = [(child.name, self._read(child)) for child in self._all_children(node)]
        return _Copy(node.element.text(), children)

    def _copy(self, start: Node, target: Steps, sources: Sequence[tuple[ValueType, _Copy]]) -> None:
        steps = paired(target)
        if not sources:
            self._remove(start, steps)
            self._reserve(start, target)
            return
        if not steps or steps[-1].index is not None:
            _check_one(sources)
            for node in self._create(start, steps):
                self._write(node, *sources[0])
            return
        last = steps[-1]
        for parent in self._create(start, steps[:-1]):
            if not definition(parent.type, last.name).is_list:
                _check_one(sources)
            nodes = self._children(parent, last)
            self._discard(nodes[len(sources) :])
            for number, source in enumerate(sources):
                self._write(nodes[number] if number < len(nodes) else self._append(parent, last), *source)

    def _write(self, node: Node, source_type: ValueType, copy: _Copy) -> None:
        is_related = node.type.names & source_type.names - {"Element", "BackboneElement"}
        is_same = node.type.path == source_type.path or (copy.text and node.type.is_primitive)
        if not (is_same or is_related):
            raise ValueError(f"found the type {source_type.path}, expected {node.type.path}: copy its parts")
        if self._read(node) != copy:
            self._discard(self._all_children(node))
            self._fill(node, copy)

    def _fill(self, node: Node, copy: _Copy) -> None:
        self._set(node, copy.text)
        for name, child in copy.children:
            if name not in node.type.keys:  # the name is content of the document
                raise ValueError(
                    f"found an unknown element in the source, expected those of {node.type.path}"
                )
            self._fill(self._append(node, Step(name, None, is_extras=False)), child)


def _node(parent: Node, name: str, element: Element) -> Node:
    child = parent.type.keys.get(name)
    type_ = UNDEFINED if child is None else child_type(parent.type, name)
    if type_.is_resource:
        type_ = find_type(element.resource_type)
    return Node(element, type_, parent, name, parent.depth + 1)


def _is_empty(node: Node) -> bool:
    """Return whether an element has no content. An extension needs more than its URL (rule ext-1)."""
    if node.type.is_resource or node.element.text():
        return False
    names = set(node.element.names())
    if node.name == "modifierExtension" and names and names <= _EXTENSION_HEAD:
        raise ValueError(
            "found a modifierExtension without a value after the last step, expected one: it changes the "
            "meaning of the resource, so only a step that names it can remove it"
        )
    return not names or (node.name == "extension" and names <= _EXTENSION_HEAD)


def _check_index(node: Node, step: Step) -> None:
    child = node.parent and node.parent.type.keys.get(node.name)
    if step.index is None and child and child.is_list:
        raise ValueError(
            f"found a list in {step.name}, expected {step.name}[0] or {step.name}[*] in the path"
        )


def _check_single(node: Node, steps: Sequence[Step]) -> None:
    """Raise ValueError unless the path leads to one value."""
    if steps:
        _check_index(node, steps[-1])
        if steps[-1].is_extras:
            raise ValueError(
                f"found _{node.name}, expected its id or extension, or {node.name} for the value"
            )
    if not node.type.is_primitive and node.type is not UNDEFINED:
        check_value("", node.type)


def _check_one(sources: Sequence[object]) -> None:
    if len(sources) > 1:
        raise ValueError(f"found {len(sources)} values to copy, expected one: add an index, or use `each`")


def _check_choice(node: Node) -> None:
    assert node.parent is not None
    keys = node.parent.type.keys
    name = keys[node.name].name
    present = [key for key in node.parent.element.names() if key in keys and keys[key].name == name]
    if len(present) > 1:
        raise ValueError(
            f"found {' and '.join(present)} in {node.parent.type.path}, expected one type for {name}[x]: "
            "add a step that removes the other"
        )
