"""Configuration models for the `edit` steps of a document route."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Annotated, Any, ClassVar, Final, Literal, TypeAlias

from pydantic import BeforeValidator, Field, PlainValidator, WithJsonSchema

from gateway.config.form_hints import FormHints
from gateway.config.model import Model
from gateway.config.models import TimeZone
from gateway.config.parsing.scalars import format_choices, format_value
from gateway.config.plugin_files.names import FunctionName, FunctionRole, PluginFunction
from gateway.config.secret_marks import NotSecret
from gateway.config.values import fault
from gateway.core.errors import Problem

SEGMENT_ACTIONS: Final = ("insert", "join", "renumber", "split", "extract")
FIELD_ACTIONS: Final = ("set", "copy", "remove", "lookup", "replace", "charset", "build", "time")
ACTIONS: Final = (*FIELD_ACTIONS, *SEGMENT_ACTIONS, "python")

TableColumns: TypeAlias = tuple[str, str | None, str | None, str | None]
"""The file of a lookup table, the titles of its key and value columns, and its encoding, as configured."""
LookupTables: TypeAlias = Mapping[TableColumns, Mapping[str, str]]


def _texts(value: object) -> tuple[str, ...]:
    if isinstance(value, str):
        return (value,)
    if isinstance(value, list) and value and all(isinstance(item, str) for item in value):
        return tuple(value)
    raise fault(format_value(value), "a string, or a list of strings (quote a number to make it a string)")


Texts = Annotated[
    Any,  # tuple[str, ...]; `_texts` converts both forms to it
    PlainValidator(_texts),
    WithJsonSchema(
        {"anyOf": [{"type": "string"}, {"type": "array", "items": {"type": "string"}, "minItems": 1}]}
    ),
]


class Lookup(Model):
    """A table that translates the values of a field. The short form is just its file."""

    table: str = Field(min_length=1, description="A CSV file with a header row, relative to the main file.")
    key: Annotated[str | None, NotSecret("the title of a column")] = Field(
        None, min_length=1, description="Title of the column with the old values. Default: the first column."
    )
    value: str | None = Field(
        None, min_length=1, description="Title of the column with the new values. Default: the other column."
    )
    missing: Literal["reject", "keep"] = Field(
        "reject",
        description="What happens to a value that is not in the table: reject (the document is "
        "dead-lettered) or keep (the value stays).",
    )
    encoding: str | None = Field(
        None,
        min_length=1,
        description="Encoding of a table without a byte order mark, such as cp1252 or cp932. Default: UTF-8.",
    )

    @property
    def columns(self) -> TableColumns:
        """The key of this table in `LookupTables`."""
        return self.table, self.key, self.value, self.encoding


class Replacement(Model):
    """A regular expression, and the text that replaces each of its matches."""

    form_hints: ClassVar[FormHints] = FormHints(literal=("pattern", "with"))

    pattern: str = Field(min_length=1, description="A regular expression in the syntax of RE2.")
    text: str = Field(
        alias="with", description="The new text. `$1` or `$<name>` inserts a group, and `$$` a dollar sign."
    )


class TimeConversion(Model):
    """The conversion of a date or time to another format or zone."""

    form_hints: ClassVar[FormHints] = FormHints(
        common=("from", "to", "from_zone", "to_zone", "invalid"),
        examples={"from": "%d.%m.%Y", "to": "iso", "from_zone": "Europe/Berlin", "to_zone": "UTC"},
    )

    from_format: str | None = Field(
        None,
        alias="from",
        min_length=1,
        description="Format of the value: compact, iso, or a pattern such as %d.%m.%Y. `received` writes the "
        "time of arrival instead. Default: compact or iso.",
    )
    to_format: str | None = Field(
        None,
        alias="to",
        min_length=1,
        description="Format of the result. Default: that of the document type.",
    )
    from_zone: TimeZone | None = Field(None, description="Time zone of values that have no offset.")
    to_zone: TimeZone | None = Field(None, description="Time zone of the result. Default: unchanged.")
    invalid: Literal["reject", "keep", "remove"] = Field(
        "reject",
        description="What happens to a value that is not a valid time in that format: reject (the document "
        "is dead-lettered), keep or remove.",
    )


class Insertion(Model):
    """A new segment and its position, which by default is the end of the message."""

    form_hints: ClassVar[FormHints] = FormHints(common=("segment", "after", "before"))

    segment: str = Field(min_length=1, description="The segment, with paths in braces: `ZPI|1|{PID-3}`.")
    after: Texts = Field(None, description="It follows the last of these segments and its notes.")
    before: Texts = Field(None, description="It precedes the first of these segments.")


class Joining(Model):
    """A text whose lines are in consecutive segments."""

    form_hints: ClassVar[FormHints] = FormHints(common=("field",), literal=("with",))

    field: str = Field(min_length=1, description="Path of the text, in the segment of `each`.")
    separator: str | None = Field(
        None, alias="with", description="The text between two lines. Default: a line break."
    )
    ignore: Texts = Field(None, description="Other fields that may differ. The first line's values are kept.")


def _expand_lookup(value: object) -> object:
    return {"table": value} if isinstance(value, str) else value


class EditStep(Model):
    """One step of an edit. It has exactly one action, and optionally `each` and `when`."""

    form_hints: ClassVar[FormHints] = FormHints(
        common=ACTIONS, actions=ACTIONS, literal=("set", "build"), labels={"charset": "Character set"}
    )

    each: str = Field(
        "", description="A segment, repetition or item: the step is applied to each occurrence."
    )
    when: dict[str, Texts] = Field(
        default_factory=dict,
        description="Values that the document, as edited so far, must have. Written like a route's `where`.",
    )
    set_to: dict[str, str] | None = Field(
        None, alias="set", min_length=1, description="Field path → text, which is escaped for the format."
    )
    copy_from: dict[str, str] | None = Field(
        None, alias="copy", min_length=1, description="Path of the target → path of the source."
    )
    remove: Texts = Field(None, description="Paths of the fields or segments to remove.")
    lookup: (
        dict[str, Annotated[Lookup, BeforeValidator(_expand_lookup, json_schema_input_type=str | Lookup)]]
        | None
    ) = Field(None, min_length=1, description="Field path → table that translates its value.")
    replace: dict[str, Replacement] | None = Field(
        None, min_length=1, description="Field path → regular expression and its replacement."
    )
    charset: str | None = Field(
        None,
        min_length=1,
        description="The character set to convert the document to, as its format names it.",
    )
    build: dict[str, str] | None = Field(
        None, min_length=1, description="Field path → text with the paths of other fields in braces."
    )
    time: dict[str, TimeConversion] | None = Field(
        None, min_length=1, description="Field path → conversion of its date or time."
    )
    insert: Insertion | None = Field(None, description="Adds a segment.")
    join: Joining | None = Field(None, description="Joins the text lines that `each` and `when` select.")
    renumber: Texts = Field(None, description="Names of the segments whose set IDs are counted from 1 again.")
    split: Literal["order"] | None = Field(None, description="Sends one message for each order.")
    extract: str | None = Field(
        None, min_length=1, description="Path of an embedded file, which is sent instead of the document."
    )
    python: FunctionName | None = Field(
        None, description="A function of a plug-in file that changes the document: `lab.fix`. See python.md."
    )

    @property
    def function(self) -> PluginFunction | None:
        """The function that `python` names."""
        return None if self.python is None else PluginFunction.parse(FunctionRole.STEP, self.python)

    @property
    def has_parts(self) -> bool:
        """Whether the step replaces the document with any number of others."""
        return self.split is not None or self.extract is not None

    @property
    def writes(self) -> dict[str, list[str]]:
        """The paths to which the step writes values, by the key of its action."""
        actions: dict[str, Mapping[str, object] | None] = {
            "set": self.set_to,
            "copy": self.copy_from,
            "lookup": self.lookup,
            "replace": self.replace,
            "build": self.build,
            "time": self.time,
        }
        return {key: list(paths) for key, paths in actions.items() if paths}

    @property
    def targets(self) -> list[str]:
        """The paths that the step writes or removes."""
        return [path for paths in (*self.writes.values(), self.remove or ()) for path in paths]

    @property
    def actions(self) -> list[str]:
        """The keys of the actions that the step has. A valid step has one."""
        names = {"set": "set_to", "copy": "copy_from"}
        return [key for key in ACTIONS if getattr(self, names.get(key, key)) is not None]

    def problems(self) -> Iterator[Problem]:
        """Check that the step has exactly one action, and that its other keys suit it."""
        actions = self.actions
        if not actions:
            yield Problem((), "a step without an action", f"one of {format_choices(ACTIONS)}")
        elif len(actions) > 1:
            found = f"{' and '.join(actions)} in one step"
            yield Problem((), found, "a separate step for each action, so that their order is clear")
        elif self.charset is not None and self.each:
            yield Problem(("each",), "each with charset", "no each: a document has one character set")
        elif self.each and (self.split or self.renumber or self.python):
            yield Problem(("each",), f"each with {actions[0]}", "no each: it applies to the whole message")
        elif not self.each and (self.join or self.extract):
            yield Problem((), f"{actions[0]} without each", "`each` with the segment, such as `each: OBX`")
        elif self.insert and self.insert.after and self.insert.before:
            yield Problem(("insert",), "after and before", "one of them")
        elif self.insert and self.each and not (self.insert.after or self.insert.before):
            yield Problem(("insert",), "each without a position", 'after or before, such as `after: "."`')
