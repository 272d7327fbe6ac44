"""Document maps, which define the fields to extract from a message or resource and the output to build from
them.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Annotated, Any, Final, Literal

import msgspec
from pydantic import Field, PlainValidator

from gateway.config.faults import Collector, validate
from gateway.config.mapfiles.cases import parse_messages
from gateway.config.mapfiles.maps import Source, read_sections
from gateway.config.mapfiles.shapes import Shared, SharedFiles
from gateway.config.model import Model, Name
from gateway.config.parsing.bounded_read import read_bounded
from gateway.config.parsing.reader import read
from gateway.config.parsing.scalars import format_value
from gateway.config.parsing.tree import FilePosition, Mapping, position_of, to_python
from gateway.config.parsing.tree import Sequence as List
from gateway.config.values import fault
from gateway.core.errors import ConfigError, PathPart, Problem

SECTIONS: Final = ("map", "use", "tables", "shapes", "ignored", "read", "write", "cases")

Patterns = tuple[str, ...]


def _parse_patterns(value: object) -> Patterns:
    if isinstance(value, str):
        return (value,)
    if isinstance(value, list) and value and all(isinstance(item, str) for item in value):
        return tuple(value)
    raise fault(format_value(value), "a string, or a list of strings")


When = dict[str, Annotated[Any, PlainValidator(_parse_patterns)]]


class About(Model):
    """Metadata of a document map."""

    title: str = Field(min_length=1, max_length=256, description="What the map converts, and into what.")
    sources: list[Source] = Field(description="The references on which the map is based.")
    notes: list[str] = Field(default_factory=list, description="Notes for users of the map.")


class InputField(Model):
    """A field to extract from a document. The short form is just its path."""

    at: str | None = Field(
        None, min_length=1, description="Field path in the document, in the notation of its type: PID-5.1"
    )
    body: Any = Field(
        None,
        description="Instead of `at`: a body that produces one value. It can use the fields defined "
        "above it.",
    )
    unless: Annotated[Any, PlainValidator(_parse_patterns)] = Field(
        (), description="Fields defined above this one. If any of them exists, this field is absent."
    )
    form: Literal["text", "number", "time"] = Field(
        "text", alias="as", description="How the value is interpreted."
    )
    values: dict[str, str] = Field(
        default_factory=dict,
        description="Maps the document's codes to output codes. Any other code is rejected.",
    )
    when: When = Field(
        default_factory=dict,
        description="Field path → required value. If it does not match, the field is absent.",
    )


class OutputValue(Model):
    """The value to set at one path of the output. The short form is just its text."""

    text: str | int | bool = Field(description="A string with {fields}, or a literal value.")
    needs: Name | None = Field(
        None, alias="with", description="A required field: if it is absent, this value is omitted."
    )


def _field(value: object) -> InputField:
    return InputField.model_validate(value if isinstance(value, dict) else {"at": value})


def _sets(value: object) -> list[OutputValue]:
    several = value if isinstance(value, list) else [value]
    return [
        OutputValue.model_validate(item if isinstance(item, dict) else {"text": item}) for item in several
    ]


class PatientLookup(Model):
    """How to identify the patient: the one assigned to the device at the time of the values."""

    device: Name = Field(description="The field that contains the device name.")
    time: Name = Field(description="The field that contains the time of the values. It must have `as: time`.")
    needed: bool = Field(
        True,
        description="If false, a document for a device with no assigned patient has no patient fields "
        "instead of being rejected.",
    )


class Read(Model):
    """The documents that a map applies to, and the fields that it extracts."""

    type: Name = Field(description="Input document type: json, or a type that a driver supports.")
    when: When = Field(
        default_factory=dict, description="Field path → required value. `good*` matches by prefix."
    )
    one_of: list[Name] = Field(
        default_factory=list, alias="any", description="Fields of which at least one must be present."
    )
    each: str = Field("", description="A segment or list: one message is produced for each occurrence.")
    fields: dict[Name, Annotated[Any, PlainValidator(_field)]] = Field(
        default_factory=dict,
        description="Name → field path, or {at, body, as, values, when, unless}. A body does not need "
        "any fields.",
    )
    patient: PatientLookup | None = Field(
        None,
        description="Adds fields of the patient assigned to the device at that time: patient_number, "
        "patient_authority, patient_authority_id, patient_authority_type, patient_family, patient_given, "
        "patient_birth, patient_sex, patient_visit. If there is no patient, the document is rejected.",
    )


class Write(Model):
    """An output message: the fields as JSON, or a document."""

    topic: str = Field(min_length=1, description="The message's topic, with {fields}, {gateway} and {site}.")
    type: Name = Field("json", description="Output document type: json, or a type that a driver supports.")
    sets: dict[str, Annotated[Any, PlainValidator(_sets)]] = Field(
        default_factory=dict,
        alias="set",
        description="Field path → string with {fields}, or a list of them of which the first that applies is "
        "used. Default: every field.",
    )
    body: Any = Field(
        None,
        description="Instead of `set`: the output document as objects and lists, containing {places} and "
        "{fields}.",
    )

    def problems(self) -> Iterable[Problem]:
        if self.sets and self.body is not None:
            yield Problem(("body",), "both set and body", "only one of them")


def _parse_input_document(value: object) -> Any:
    if isinstance(value, str | dict) or (isinstance(value, list) and all(isinstance(v, str) for v in value)):
        return value
    raise fault(format_value(value), "a document: its text, a list of its lines, or an object")


class DocumentCase(Model):
    """A test case: an input document and all messages that it should produce."""

    name: str = Field(min_length=1, max_length=256, description="Name that describes what the case tests.")
    example: Literal["document", "computed"] = Field(
        description="document: the example is taken from a reference; computed: it was derived from the "
        "reference's rules."
    )
    source: str | None = Field(
        None,
        max_length=256,
        description="The reference, and the location in it, that the example comes from.",
    )
    patient: dict[str, str] = Field(
        default_factory=dict, description="The patient assigned to the device: {number: 4711, family: Doe …}."
    )
    given: Annotated[Any, PlainValidator(_parse_input_document)] = Field(
        description="The input document: a string, a list of its lines, or an object."
    )
    expect: Annotated[Any, PlainValidator(parse_messages)] = Field(None, description="Topic → payload.")
    refused: str | None = Field(
        None, min_length=1, description="Text that the reason for rejecting the document must contain."
    )

    def problems(self) -> Iterable[Problem]:
        if (self.expect is None) == (self.refused is None):
            yield Problem(("name",), "both expect and refused, or neither", "exactly one of them")


class DocumentMap(msgspec.Struct, frozen=True):
    """A parsed document map."""

    path: Path
    about: About
    read: Read
    write: tuple[Write, ...]
    cases: tuple[tuple[DocumentCase, FilePosition], ...]
    root: Mapping | None
    shared: Shared = Shared()  # shapes and tables, including those from the files in `use`

    def format_problems(self, problems: Iterable[Problem]) -> list[str]:
        """Format problems as messages with file positions. Their paths are relative to the map's root."""
        assert self.root is not None, "the source text of this map was discarded"
        return [
            f"{self._file_position(problem.path)}: found {problem.found}, expected {problem.expected}"
            for problem in problems
        ]

    def _file_position(self, path: tuple[PathPart, ...]) -> FilePosition:
        """Return the file position of a field path. A shape may be defined in another file."""
        root = self.shared.roots.get(str(path[1])) if path[0] == "shapes" else None
        return position_of(root or self.root, path)  # type: ignore[arg-type]  # `format_problems` has checked that root is set

    def without_text(self) -> DocumentMap:
        """Return a copy without the test cases and the YAML tree, for a running gateway to keep."""
        return msgspec.structs.replace(self, cases=(), root=None, shared=self.shared.without_text())


def is_document_map(path: Path) -> bool:
    """Return whether the file is a document map rather than a device map."""
    try:
        node, _errors = read(read_bounded(path), str(path))
    except OSError:  # the error is reported when the file is loaded
        return False
    return isinstance(node, Mapping) and "read" in node.items


def load_document_map(path: Path) -> DocumentMap:
    """Load a document map from a file. Raise `ConfigError` listing all errors if it is invalid."""
    errors = Collector()
    document_map = read_document_map(path, errors)
    if document_map is None or errors:
        raise ConfigError("\n".join(errors.errors()))
    return document_map


def read_document_map(
    path: Path, errors: Collector, read_file: Callable[[Path], bytes] = read_bounded
) -> DocumentMap | None:
    """Read a document map from a file and report errors to the collector.

    Return None if the map is unusable.
    """
    node = read_sections(path, SECTIONS, errors, what="a document map", read_file=read_file)
    if node is None:
        return None
    about = _section(About, node, ("map",), errors)
    reads = _section(Read, node, ("read",), errors)
    writes = [
        _section(Write, node, ("write", number), errors) for number in _list_indexes(node, "write", errors)
    ]
    cases = [
        (_section(DocumentCase, node, ("cases", n), errors), n) for n in _list_indexes(node, "cases", errors)
    ]
    shared = SharedFiles(read_file).definitions(node, path, errors)
    if about is None or reads is None:
        return None
    if not reads.fields and not all(write is None or write.body is not None for write in writes):
        errors.add(
            (position_of(node, ("read",)), "no fields", "fields: {NAME: PATH}, or a body in each `write`")
        )
    return DocumentMap(
        path=path,
        about=about,
        read=reads,
        write=tuple(write for write in writes if write is not None),
        cases=tuple((case, position_of(node, ("cases", n))) for case, n in cases if case is not None),
        root=node,
        shared=shared,
    )


def _list_indexes(node: Mapping, key: str, errors: Collector) -> range:
    items = node.items.get(key)
    if not isinstance(items, List) or not items.items:
        position = node.place if items is None else items.place
        errors.add((position, f"no list '{key}'", f"{key}: [{{…}}, …]"))
        return range(0)
    return range(len(items.items))


def _section(model: type[Any], root: Mapping, path: tuple[PathPart, ...], errors: Collector) -> Any:
    node: Any = root
    for part in path:
        node = node.items[part] if isinstance(part, int) else node.items.get(part)
        if node is None:
            errors.add((root.place, f"no '{part}'", f"{part}: {{…}}"))
            return None
    section, section_errors = validate(model, node, to_python(node), position_of(root, path))
    for error in section_errors:
        errors.add(error)
    return None if section_errors else section
