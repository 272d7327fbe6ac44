"""Translates documents into messages and other documents, without I/O. Each map is compiled once.

Fields are read from field paths in the source and written to field paths in the output. The path syntax
depends on the document kind, which drivers provide (`core/documents/document.py`). Errors give the path and
what was expected, never the actual content, because documents contain personal data.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from datetime import datetime
from functools import lru_cache
from typing import Any, Final, NamedTuple, TypeAlias

from gateway.core.documents.document import (
    ABSENT,
    ATTACHED_BYTES_MAX,
    DOCUMENT_BYTES_MAX,
    Absent,
    AttachingKind,
    Document,
    DocumentKind,
    DocumentTooLargeError,
    HeadedKind,
    Leaf,
    NodeKind,
)
from gateway.core.documents.document_envelope import DECLARATIONS
from gateway.core.documents.patients import FIELDS as PATIENT_FIELDS
from gateway.core.documents.patients import AssignedPatients
from gateway.core.errors import FoundExpectedError, Problem, split_found_expected
from gateway.pipeline.translate.body_fields import populated_inputs
from gateway.pipeline.translate.body_scope import Scope
from gateway.pipeline.translate.documents.document_body import compile_body
from gateway.pipeline.translate.documents.document_fields import (
    CompiledField,
    compile_conditions,
    compile_fields,
    meets_conditions,
)
from gateway.pipeline.translate.documents.document_spec import DocumentSpec, Form, OutputSpec, SetSpec
from gateway.pipeline.translate.documents.document_zone import NO_ZONE, SourceZone, ZonedKind, default_zone
from gateway.pipeline.translate.errors import RuleError, did_you_mean
from gateway.pipeline.translate.payload import rfc3339
from gateway.pipeline.translate.steps import to_text
from gateway.pipeline.translate.topic import TopicTemplate, check_topic

# Limit (Documents): Messages that a map produces from one document.
# Beyond: The map fails for this document.
MESSAGES_MAX: Final = 10_000  # per document
BUILTIN_PLACEHOLDERS: Final = ("gateway", "site")  # placeholders available in addition to fields
RECEIVED: Final = "received"  # placeholder for the time of receipt; not available in topics
_PLACEHOLDER: Final = re.compile(r"\{([^{}]*)\}")
_NO_SCOPE: Final = Scope(None, frozenset(), 1, {}, "")  # for the fields in `any`, which need no scope
Path: TypeAlias = tuple[str | int, ...]


class WrittenMessage(NamedTuple):
    """One message produced from a document."""

    topic: bytes
    document: Document


class _Output(NamedTuple):
    topic: TopicTemplate
    type: str
    write: Callable[[Scope], bytes | None]  # returns None if there is nothing to write
    needs_nodes: bool


class DocumentTranslator:
    """A compiled document map."""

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
        self._when: Final = compile_conditions(spec.when, kind)
        self._names: Final = names
        self._needs_nodes: Final = any(output.needs_nodes for output in outputs) or any(
            field.spec.body is not None for field in fields
        )
        self._populated: Final = populated_inputs(kind)
        self._find_zone: Final = kind.select(kind.zone_path) if isinstance(kind, ZonedKind) else None

    def forward(
        self,
        document: Document,
        zone: SourceZone = NO_ZONE,
        *,
        needs_topic: bool = True,
        declared: Collection[str] = (),
    ) -> list[WrittenMessage]:
        """Translate a document into messages, in order. Return none if the map does not apply to it.

        `zone` applies to times for which the document gives no time zone. Only brokers need a topic: without
        `needs_topic`, a topic that cannot be rendered is empty instead of an error. `declared` has the
        `DECLARATIONS` that the document's route sets, as `name` or `name=text`.

        Raises ValueError with a user-facing message that contains no document content.
        """
        if document.data is None or document.size_bytes > self.bytes_max:
            raise DocumentTooLargeError(
                f"found {document.size_bytes} bytes, expected at most {self.bytes_max}, held in memory"
            )
        self._without_attachments(document.data)
        parts = self.kind.parts(document.data, self.spec.each)
        nodes: Sequence[Any] = [None] * len(parts)
        if self._needs_nodes and isinstance(self.kind, NodeKind):
            nodes = self.kind.parse_nodes(document.data, self.spec.each)
        matching = [
            (part, node) for part, node in zip(parts, nodes, strict=True) if self._applies_to_part(part)
        ]
        if len(matching) * len(self._outputs) > MESSAGES_MAX:
            raise FoundExpectedError(
                f"{len(matching)} parts", f"at most {MESSAGES_MAX // len(self._outputs)}"
            )
        received = rfc3339(document.received_ns) if document.received_ns else None
        constants: dict[str, Leaf | Absent] = {**self._names, RECEIVED: received or ABSENT}
        constants |= dict.fromkeys(DECLARATIONS, ABSENT)
        for name, _, text in (declaration.partition("=") for declaration in sorted(declared)):
            constants[name] = text or "true"
        header = to_text(self._find_zone(matching[0][0])) if self._find_zone and matching else ""
        with default_zone(header, zone):
            scopes = [self._read(part, node, constants, document.digest) for part, node in matching]
            messages = (
                self._render_message(output, scope, needs_topic=needs_topic)
                for scope in scopes
                for output in self._outputs
            )
            return [message for message in messages if message is not None]

    def check_size(self, document: Document, load: Callable[[int], bytes]) -> None:
        """Raise `DocumentTooLargeError` if the document exceeds a size limit for maps.

        `load(0)` returns its bytes.
        """
        kind: object = self.kind
        if isinstance(kind, HeadedKind):
            return
        if document.size_bytes > self.bytes_max:
            raise DocumentTooLargeError(
                f"found {document.size_bytes} bytes, expected at most {self.bytes_max}"
            )
        if self._attaching is None:
            return
        try:
            self.kind.look(self._without_attachments(load(0)))
        except DocumentTooLargeError:
            raise
        except ValueError:
            return  # not a size error: `forward` reports it

    def _without_attachments(self, data: bytes) -> bytes:
        """Strip the attachments from an oversized document.

        Raises `DocumentTooLargeError` if it is still too large.
        """
        if len(data) <= DOCUMENT_BYTES_MAX or self._attaching is None:
            return data
        data = self._attaching.without_attachments(data)
        if len(data) > DOCUMENT_BYTES_MAX:
            raise DocumentTooLargeError(
                f"found {len(data)} bytes excluding attachments, expected at most {DOCUMENT_BYTES_MAX}"
            )
        return data

    def applies_to(self, data: bytes) -> bool:
        """Return whether the map applies to a document. Raises `ValueError` if it cannot be parsed."""
        return any(map(self._applies_to_part, self.kind.parts(data, self.spec.each)))

    def _applies_to_part(self, part: Any) -> bool:
        if not meets_conditions(self._when, part, {}):
            return False
        any_fields = [field for field in self._fields if field.spec.name in self.spec.one_of]
        return not any_fields or any(
            field.read(part, _NO_SCOPE, {}) not in {ABSENT, None} for field in any_fields
        )

    def _read(self, part: Any, node: Any, constants: Mapping[str, Leaf | Absent], digest: str) -> Scope:
        fields = dict(constants)
        scope = Scope(node, frozenset() if node is None else self._populated(node), 1, fields, digest)
        texts: dict[str, str] = {}
        for field in self._fields:
            fields[field.spec.name] = field.read(part, scope, texts)
        if self.spec.patient is not None:
            fields.update(self._patient_fields(*self.spec.patient, fields))
        return scope

    def _patient_fields(
        self, device: str, time: str, fields: Mapping[str, Leaf | Absent]
    ) -> dict[str, Leaf | Absent]:
        """Return the fields of the patient to whom the device was assigned at the given time."""
        moment = _parse_time_ns(fields[time])
        if moment is None or not isinstance(name := fields[device], str):
            raise ValueError(f"{time}, {device}: expected a time with a time zone, and a device name")
        patient = None if self._patients is None else self._patients.patient_of(name, moment)
        if patient is None and not self.spec.needs_patient:
            return dict.fromkeys(PATIENT_FIELDS, ABSENT)
        if patient is None:
            # The `refused:` cases of released maps quote this text.
            raise ValueError("patient: expected somebody to whom the device was assigned at that time")
        return {field: getattr(patient, attribute) or ABSENT for field, attribute in PATIENT_FIELDS.items()}

    @staticmethod
    def _render_message(output: _Output, scope: Scope, *, needs_topic: bool) -> WrittenMessage | None:
        data = output.write(scope)
        if data is None:
            return None
        named = {name: to_text(value) for name, value in scope.fields.items() if value is not ABSENT}
        named["site"] = named["site"] or "site"  # the site name is optional
        try:
            topic = output.topic.render(named)
        except RuleError:  # its message would reveal document content
            if not needs_topic:
                return WrittenMessage(b"", Document.of(output.type, data))
            listed = ", ".join(name for name in output.topic.names if name not in BUILTIN_PLACEHOLDERS)
            expected = f"expected values that are valid in a topic: {listed}"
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
    """Compile a document map, parsing each field path once. Raises `RuleError` with all problems."""
    problems: list[Problem] = []
    kind = _kind(spec.type, kinds, ("type",), problems)
    fields: list[CompiledField] = []
    outputs: list[_Output] = []
    if kind is not None:
        _check(problems, ("when",), lambda: compile_conditions(spec.when, kind))
        fields = compile_fields(spec, kind, (*BUILTIN_PLACEHOLDERS, RECEIVED), problems)
    field_forms = {field.name: field.form for field in spec.fields}
    problems += [
        Problem(
            ("any", number),
            f"no field {name!r}",
            f"one of {', '.join(field_forms)}{did_you_mean(name, field_forms)}",
        )
        for number, name in enumerate(spec.one_of)
        if name not in field_forms
    ]
    if spec.patient is not None:
        problems += _patient_problems(spec.patient, field_forms)
    more = () if spec.patient is None else tuple(PATIENT_FIELDS)
    for number, output in enumerate(spec.outputs):
        compiled_output = _compile_output(output, ("write", number), spec, more, kinds, problems)
        outputs += [compiled_output] if compiled_output is not None else []
    if problems or kind is None:
        raise RuleError(problems)
    return DocumentTranslator(
        spec, kind, fields, outputs, names={"gateway": gateway, "site": site}, patients=patients
    )


def _patient_problems(named: tuple[str, str], field_forms: Mapping[str, Form]) -> Iterable[Problem]:
    for key, name in zip(("device", "time"), named, strict=True):
        if name not in field_forms:
            yield Problem(
                ("patient", key),
                f"no field {name!r}",
                f"one of {', '.join(field_forms)}{did_you_mean(name, field_forms)}",
            )
    if field_forms.get(named[1], Form.TIME) is not Form.TIME:
        yield Problem(
            ("patient", "time"), f"the field {named[1]}, which is not a time", "a field with as: time"
        )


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
    topic_problems = check_topic(output.topic, attributes=names)  # patient fields are not allowed in topics
    problems += [
        Problem((*path, *problem.path), problem.found, problem.expected) for problem in topic_problems
    ]
    if output.body is not None:
        return _compile_body(output, path, spec, [*names, *more], kinds, problems)
    sets = output.sets or tuple(SetSpec(at=name, text=f"{{{name}}}") for name in names)
    names += more
    for assignment in sets:
        for name in (*_required_fields(assignment), *([assignment.needs] if assignment.needs else ())):
            if name not in names and name not in {*BUILTIN_PLACEHOLDERS, RECEIVED}:
                expected = f"one of {', '.join(names)}{did_you_mean(name, names)}"
                problems.append(Problem((*path, "set", assignment.at), f"no field {name!r}", expected))
    kind = _kind(output.type, kinds, (*path, "type"), problems)
    if kind is None or topic_problems:
        return None
    targets: dict[str, list[tuple[SetSpec, DocumentKind | None]]] = {}
    times = {
        f"{{{name}}}" for name in (RECEIVED, *(field.name for field in fields if field.form is Form.TIME))
    }
    for assignment in sets:
        targets.setdefault(assignment.at, []).append((assignment, kind if assignment.text in times else None))
    write = _check(problems, (*path, "set"), lambda: kind.write(list(targets)))
    topic = TopicTemplate(output.topic, attributes=[field.name for field in fields])
    return (
        None if write is None else _Output(topic, output.type, _filler(list(targets.values()), write), False)
    )


def _filler(
    # the kind is set for times, which it formats
    targets: Sequence[Sequence[tuple[SetSpec, DocumentKind | None]]],
    write: Callable[[Sequence[Leaf | Absent]], bytes],
) -> Callable[[Scope], bytes]:
    return lambda scope: write([_first(candidates, scope.fields) for candidates in targets])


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
        constants={name: name in times for name in (*BUILTIN_PLACEHOLDERS, RECEIVED, *DECLARATIONS)},
        problems=problems,
    )
    topic = TopicTemplate(output.topic, attributes=[field.name for field in spec.fields])
    return None if write is None else _Output(topic, output.type, write, needs_nodes=True)


def _kind(
    name: str, kinds: Mapping[str, DocumentKind], path: Path, problems: list[Problem]
) -> DocumentKind | None:
    if name not in kinds:
        problems.append(
            Problem(path, f"documents of type {name!r}", f"{', '.join(kinds)}{did_you_mean(name, kinds)}")
        )
    return kinds.get(name)


def _check(problems: list[Problem], path: Path, make: Any) -> Any:
    try:
        return make()
    except ValueError as error:
        actual, expected = split_found_expected(error)
        problems.append(Problem(path, actual, expected))
        return None


def _parse_time_ns(text: Leaf | Absent) -> int | None:
    """Parse an ISO 8601 time into nanoseconds since 1970.

    Return None if it is invalid or has no time zone.
    """
    try:
        parsed = datetime.fromisoformat(str(text))
    except ValueError:
        return None
    return None if parsed.tzinfo is None else round(parsed.timestamp() * 1000) * 1_000_000


def _required_fields(assignment: SetSpec) -> Sequence[str]:
    return _placeholders(assignment.text) if isinstance(assignment.text, str) else ()


@lru_cache(maxsize=1024)
def _placeholders(text: str) -> tuple[str, ...]:
    return tuple(_PLACEHOLDER.findall(text))


def _first(
    candidates: Sequence[tuple[SetSpec, DocumentKind | None]], fields: Mapping[str, Leaf | Absent]
) -> Leaf | Absent:
    values = (_fill_placeholders(assignment, fields, times) for assignment, times in candidates)
    return next((value for value in values if value is not ABSENT), ABSENT)


def _fill_placeholders(
    assignment: SetSpec, fields: Mapping[str, Leaf | Absent], times: DocumentKind | None
) -> Leaf | Absent:
    """Fill in an assignment's placeholders, or return `ABSENT` if a required field is missing.

    A lone placeholder keeps the field's type; otherwise the result is a string.
    """
    needed = _required_fields(assignment)
    for name in needed:
        if fields[name] is ABSENT or (fields[name] is None and len(needed) > 1):
            return ABSENT
    if assignment.needs and fields[assignment.needs] in {ABSENT, None}:
        return ABSENT
    if not isinstance(assignment.text, str):
        return assignment.text
    if needed and assignment.text == f"{{{needed[0]}}}":
        value = fields[needed[0]]
        return times.time_to(value) if times is not None and isinstance(value, str) else value
    return _PLACEHOLDER.sub(lambda match: to_text(fields[match[1]]), assignment.text)
