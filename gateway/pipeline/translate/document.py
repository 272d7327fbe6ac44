"""Documents to messages, and to other documents: places → fields → places. Compiled once, and pure.

What a place is only the document's kind knows: drivers bring these (`core/document.py`). Errors name places
and what was expected there, never what was found: documents are about people.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from datetime import datetime
from functools import lru_cache
from typing import Any, Final, NamedTuple, TypeAlias

from gateway.core.document import (
    ABSENT,
    ATTACHED_BYTES_MAX,
    DOCUMENT_BYTES_MAX,
    Absent,
    AttachingKind,
    Document,
    DocumentKind,
    DocumentTooLarge,
    HeadedKind,
    Leaf,
    NodeKind,
)
from gateway.core.errors import Problem, found_and_expected
from gateway.core.patients import FIELDS as PATIENT_FIELDS
from gateway.core.patients import AssignedPatients
from gateway.pipeline.translate.body_parts import Scope
from gateway.pipeline.translate.document_body import compile_body
from gateway.pipeline.translate.document_fields import CompiledField, compile_fields, conditions, holds
from gateway.pipeline.translate.document_spec import DocumentSpec, Form, OutputSpec, SetSpec
from gateway.pipeline.translate.document_zone import NO_ZONE, SourceZone, ZonedKind, default_zone
from gateway.pipeline.translate.faults import RuleError, nearest
from gateway.pipeline.translate.payload import rfc3339
from gateway.pipeline.translate.steps import plain_text
from gateway.pipeline.translate.topic import TopicTemplate, check_topic

# Limit (Documents): Messages that a map makes of one document.
# Beyond: The map fails for this document.
MESSAGES_MAX: Final = 10_000  # out of one document
OURS: Final = ("gateway", "site")  # what {…} may name besides fields
RECEIVED: Final = "received"  # and, outside of topics, when the document came
_PLACEHOLDER: Final = re.compile(r"\{([^{}]*)\}")
_NO_SCOPE: Final = Scope(None, {}, "", {})  # for the fields of `any`, which need none
Path: TypeAlias = tuple[str | int, ...]


class WrittenMessage(NamedTuple):
    """One message out of a document."""

    topic: bytes
    document: Document


class _Output(NamedTuple):
    topic: TopicTemplate
    type: str
    write: Callable[[Scope], bytes | None]  # None: there is nothing to be written
    needs_nodes: bool


class DocumentTranslator:
    """One map, compiled."""

    def __init__(
        self,
        spec: DocumentSpec,
        kind: DocumentKind,
        fields: Sequence[CompiledField],
        outputs: Sequence[_Output],
        *,
        names: Mapping[str, str],
        patients: AssignedPatients | None,
    ) -> None:
        self.spec: Final = spec
        self._patients: Final = patients
        self.kind: Final = kind
        extended: object = kind
        self._attaching: Final = extended if isinstance(extended, AttachingKind) else None
        self.bytes_max: Final = DOCUMENT_BYTES_MAX if self._attaching is None else ATTACHED_BYTES_MAX
        self._fields: Final = fields
        self._outputs: Final = outputs
        self._when: Final = conditions(spec.when, kind)
        self._names: Final = names
        self._needs_nodes: Final = any(output.needs_nodes for output in outputs) or any(
            field.spec.body is not None for field in fields
        )
        self._find_zone: Final = kind.select(kind.zone_place) if isinstance(kind, ZonedKind) else None

    def forward(
        self, document: Document, zone: SourceZone = NO_ZONE, *, needs_topic: bool = True
    ) -> list[WrittenMessage]:
        """The messages, in order; none where the map is not for such a document.

        `zone` applies to times for which the document gives none. Only brokers need a topic: without
        `needs_topic`, a topic that cannot be rendered is empty instead of an error.
        Raises ValueError, for people, with nothing of the document in it.
        """
        if document.data is None or document.size_bytes > self.bytes_max:
            raise DocumentTooLarge(
                f"found {document.size_bytes} bytes, expected {self.bytes_max} at most, in memory"
            )
        self._without_attachments(document.data)
        parts = self.kind.parts(document.data, self.spec.each)
        nodes: Sequence[Any] = [None] * len(parts)
        if self._needs_nodes and isinstance(self.kind, NodeKind):
            nodes = self.kind.nodes_of(document.data, self.spec.each)
        meant = [(part, node) for part, node in zip(parts, nodes, strict=True) if self._is_for(part)]
        if len(meant) * len(self._outputs) > MESSAGES_MAX:
            raise ValueError(
                f"found {len(meant)} parts, expected {MESSAGES_MAX // len(self._outputs)} at most"
            )
        received = rfc3339(document.received_ns) if document.received_ns else None
        known = {**self._names, RECEIVED: received or ABSENT}
        header = plain_text(self._find_zone(meant[0][0])) if self._find_zone and meant else ""
        with default_zone(header, zone):
            scopes = [self._read(part, node, known, document.digest) for part, node in meant]
            made = (
                self._written(output, scope, needs_topic=needs_topic)
                for scope in scopes
                for output in self._outputs
            )
            return [one for one in made if one is not None]

    def check_size(self, document: Document, load: Callable[[int], bytes]) -> None:
        """Raise `DocumentTooLarge` if the document exceeds a limit of maps. `load(0)` returns its bytes."""
        kind: object = self.kind
        if isinstance(kind, HeadedKind):
            return
        if document.size_bytes > self.bytes_max:
            raise DocumentTooLarge(f"found {document.size_bytes} bytes, expected {self.bytes_max} at most")
        if self._attaching is None:
            return
        try:
            self.kind.look(self._without_attachments(load(0)))
        except DocumentTooLarge:
            raise
        except ValueError:
            return  # not a matter of size: `forward` reports it

    def _without_attachments(self, data: bytes) -> bytes:
        """Shorten a large document. Raises `DocumentTooLarge` if it is not large because of attachments."""
        if len(data) <= DOCUMENT_BYTES_MAX or self._attaching is None:
            return data
        data = self._attaching.without_attachments(data)
        if len(data) > DOCUMENT_BYTES_MAX:
            raise DocumentTooLarge(
                f"found {len(data)} bytes besides attachments, expected {DOCUMENT_BYTES_MAX} at most"
            )
        return data

    def takes(self, data: bytes) -> bool:
        """Whether it is for a document with these bytes. Raises `ValueError` where they cannot be read."""
        return any(map(self._is_for, self.kind.parts(data, self.spec.each)))

    def _is_for(self, part: Any) -> bool:
        if not holds(self._when, part, {}):
            return False
        wanted = [field for field in self._fields if field.spec.name in self.spec.one_of]
        return not wanted or any(field.read(part, _NO_SCOPE, {}) not in {ABSENT, None} for field in wanted)

    def _read(self, part: Any, node: Any, known: Mapping[str, Leaf | Absent], digest: str) -> Scope:
        fields = dict(known)
        scope = Scope(node, fields, digest, {}, texts={})
        texts: dict[str, str] = {}
        for field in self._fields:
            fields[field.spec.name] = field.read(part, scope, texts)
        if self.spec.patient is not None:
            fields.update(self._patient(*self.spec.patient, fields))
        return scope

    def _patient(
        self, device: str, time: str, fields: Mapping[str, Leaf | Absent]
    ) -> dict[str, Leaf | Absent]:
        """Of whom the values are."""
        moment = _moment(fields[time])
        if moment is None or not isinstance(name := fields[device], str):
            raise ValueError(f"{time}, {device}: expected a time with its zone, and the name of a device")
        found = None if self._patients is None else self._patients.patient_of(name, moment)
        if found is None and not self.spec.needs_patient:
            return dict.fromkeys(PATIENT_FIELDS, ABSENT)
        if found is None:
            raise ValueError("patient: expected somebody to whom the device was assigned at that time")
        return {field: getattr(found, attribute) or ABSENT for field, attribute in PATIENT_FIELDS.items()}

    @staticmethod
    def _written(output: _Output, scope: Scope, *, needs_topic: bool) -> WrittenMessage | None:
        data = output.write(scope)
        if data is None:
            return None
        named = {name: plain_text(value) for name, value in scope.fields.items() if value is not ABSENT}
        named["site"] = named["site"] or "site"  # nobody has to name one
        try:
            topic = output.topic.render(named)
        except RuleError:  # which would show what the document says
            if not needs_topic:
                return WrittenMessage(b"", Document.of(output.type, data))
            listed = ", ".join(name for name in output.topic.names if name not in OURS)
            expected = f"expected texts that can stand in a topic: {listed}"
            raise ValueError(f"{output.topic.text}: {expected}") from None
        return WrittenMessage(topic, Document.of(output.type, data))


def compile_document_map(
    spec: DocumentSpec,
    kinds: Mapping[str, DocumentKind],
    *,
    gateway: str,
    site: str,
    patients: AssignedPatients | None = None,
) -> DocumentTranslator:
    """Understand every place once. Raises `RuleError` with every fault."""
    problems: list[Problem] = []
    kind = _kind(spec.type, kinds, ("type",), problems)
    fields: list[CompiledField] = []
    outputs: list[_Output] = []
    if kind is not None:
        _check(problems, ("when",), lambda: conditions(spec.when, kind))
        fields = compile_fields(spec, kind, (*OURS, RECEIVED), problems)
    known = {field.name: field.form for field in spec.fields}
    problems += [
        Problem(("any", number), f"no field {name!r}", f"one of {', '.join(known)}{nearest(name, known)}")
        for number, name in enumerate(spec.one_of)
        if name not in known
    ]
    if spec.patient is not None:
        problems += _unfit_patient(spec.patient, known)
    more = () if spec.patient is None else tuple(PATIENT_FIELDS)
    for number, output in enumerate(spec.outputs):
        made_output = _compile_output(output, ("write", number), spec, more, kinds, problems)
        outputs += [made_output] if made_output is not None else []
    if problems or kind is None:
        raise RuleError(problems)
    return DocumentTranslator(
        spec, kind, fields, outputs, names={"gateway": gateway, "site": site}, patients=patients
    )


def _unfit_patient(named: tuple[str, str], known: Mapping[str, Form]) -> Iterable[Problem]:
    for key, name in zip(("device", "time"), named, strict=True):
        if name not in known:
            yield Problem(
                ("patient", key), f"no field {name!r}", f"one of {', '.join(known)}{nearest(name, known)}"
            )
    if known.get(named[1], Form.TIME) is not Form.TIME:
        yield Problem(("patient", "time"), f"the field {named[1]}, which is no time", "a field with as: time")


def _compile_output(
    output: OutputSpec,
    path: Path,
    spec: DocumentSpec,
    more: Sequence[str],
    kinds: Mapping[str, DocumentKind],
    problems: list[Problem],
) -> _Output | None:
    fields = spec.fields
    names = [field.name for field in fields]
    found = check_topic(output.topic, attributes=names)  # no topic says who somebody is
    problems += [Problem((*path, *one.path), one.found, one.expected) for one in found]
    if output.body is not None:
        return _compile_body(output, path, spec, [*names, *more], kinds, problems)
    sets = output.sets or tuple(SetSpec(at=name, text=f"{{{name}}}") for name in names)
    names += more
    for one in sets:
        for name in (*_needed(one), *([one.needs] if one.needs else ())):
            if name not in names and name not in {*OURS, RECEIVED}:
                expected = f"one of {', '.join(names)}{nearest(name, names)}"
                problems.append(Problem((*path, "set", one.at), f"no field {name!r}", expected))
    kind = _kind(output.type, kinds, (*path, "type"), problems)
    if kind is None or found:
        return None
    places: dict[str, list[tuple[SetSpec, DocumentKind | None]]] = {}
    times = {f"{{{name}}}" for name in (RECEIVED, *(one.name for one in fields if one.form is Form.TIME))}
    for one in sets:
        places.setdefault(one.at, []).append((one, kind if one.text in times else None))
    write = _check(problems, (*path, "set"), lambda: kind.write(list(places)))
    topic = TopicTemplate(output.topic, attributes=[field.name for field in fields])
    return (
        None if write is None else _Output(topic, output.type, _filler(list(places.values()), write), False)
    )


def _filler(
    places: Sequence[Sequence[tuple[SetSpec, DocumentKind | None]]],  # the kind for a time, which it writes
    write: Callable[[Sequence[Leaf | Absent]], bytes],
) -> Callable[[Scope], bytes]:
    return lambda scope: write([_first(place, scope.fields) for place in places])


def _compile_body(
    output: OutputSpec,
    path: Path,
    spec: DocumentSpec,
    names: Sequence[str],
    kinds: Mapping[str, DocumentKind],
    problems: list[Problem],
) -> _Output | None:
    target = _kind(output.type, kinds, (*path, "type"), problems)
    if target is None or spec.type not in kinds:
        return None
    times = {RECEIVED, *(field.name for field in spec.fields if field.form is Form.TIME)}
    write = compile_body(
        output.body,
        (*path, "body"),
        source=kinds[spec.type],
        target=target,
        shared=(spec.shapes, spec.tables),
        fields={name: name in times for name in names},
        constants={name: name in times for name in (*OURS, RECEIVED)},
        problems=problems,
    )
    topic = TopicTemplate(output.topic, attributes=[field.name for field in spec.fields])
    return None if write is None else _Output(topic, output.type, write, needs_nodes=True)


def _kind(
    name: str, kinds: Mapping[str, DocumentKind], path: Path, problems: list[Problem]
) -> DocumentKind | None:
    if name not in kinds:
        problems.append(
            Problem(path, f"documents of type {name!r}", f"{', '.join(kinds)}{nearest(name, kinds)}")
        )
    return kinds.get(name)


def _check(problems: list[Problem], path: Path, make: Any) -> Any:
    try:
        return make()
    except ValueError as error:
        found, expected = found_and_expected(error)
        problems.append(Problem(path, found, expected))
        return None


def _moment(text: Leaf | Absent) -> int | None:
    """Nanoseconds since 1970; None where it is no time with a zone."""
    try:
        found = datetime.fromisoformat(str(text))
    except ValueError:
        return None
    return None if found.tzinfo is None else round(found.timestamp() * 1000) * 1_000_000


def _needed(one: SetSpec) -> Sequence[str]:
    return _placeholders(one.text) if isinstance(one.text, str) else ()


@lru_cache(maxsize=1024)
def _placeholders(text: str) -> tuple[str, ...]:
    return tuple(_PLACEHOLDER.findall(text))


def _first(
    place: Sequence[tuple[SetSpec, DocumentKind | None]], fields: Mapping[str, Leaf | Absent]
) -> Leaf | Absent:
    made = (_filled(one, fields, times) for one, times in place)
    return next((value for value in made if value is not ABSENT), ABSENT)


def _filled(one: SetSpec, fields: Mapping[str, Leaf | Absent], times: DocumentKind | None) -> Leaf | Absent:
    """A field alone keeps its type; among other text it is text. What lacks a field is left out."""
    needed = _needed(one)
    for name in needed:
        if fields[name] is ABSENT or (fields[name] is None and len(needed) > 1):
            return ABSENT
    if one.needs and fields[one.needs] in {ABSENT, None}:
        return ABSENT
    if not isinstance(one.text, str):
        return one.text
    if needed and one.text == f"{{{needed[0]}}}":
        value = fields[needed[0]]
        return times.time_to(value) if times is not None and isinstance(value, str) else value
    return _PLACEHOLDER.sub(lambda match: plain_text(fields[match[1]]), one.text)
