"""Configuration models for the `edit` steps of a document route."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Annotated, Any, ClassVar, Final, Literal, TypeAlias

from pydantic import BeforeValidator, Field, PlainValidator, WithJsonSchema

from gateway.config.form_hints import FormHints
from gateway.config.model import Model
from gateway.config.scalars import format_choices, format_value
from gateway.config.secret_marks import NotSecret
from gateway.config.values import fault
from gateway.core.errors import Problem

ACTIONS: Final = ("set", "copy", "remove", "lookup", "replace", "charset")

TableColumns: TypeAlias = tuple[str, str | None, str | None]
"""The file of a lookup table, and the titles of its key and value columns, as the configuration has them."""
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

    @property
    def columns(self) -> TableColumns:
        """The key of this table in `LookupTables`."""
        return self.table, self.key, self.value


class Replacement(Model):
    """A regular expression, and the text that replaces each of its matches."""

    form_hints: ClassVar[FormHints] = FormHints(literal=("pattern", "with"))

    pattern: str = Field(min_length=1, description="A regular expression in the syntax of RE2.")
    text: str = Field(
        alias="with", description="The new text. `$1` or `$<name>` inserts a group, and `$$` a dollar sign."
    )


def _expand_lookup(value: object) -> object:
    return {"table": value} if isinstance(value, str) else value


class EditStep(Model):
    """One step of an edit. It has exactly one action, and optionally `each` and `when`."""

    form_hints: ClassVar[FormHints] = FormHints(
        common=ACTIONS, actions=ACTIONS, literal=("set",), labels={"charset": "Character set"}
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

    @property
    def actions(self) -> list[str]:
        """The keys of the actions that the step has. A valid step has one."""
        values = (self.set_to, self.copy_from, self.remove, self.lookup, self.replace, self.charset)
        return [key for key, value in zip(ACTIONS, values, strict=True) if value is not None]

    def problems(self) -> Iterator[Problem]:
        """Check that the step has exactly one action."""
        actions = self.actions
        if not actions:
            yield Problem((), "a step without an action", f"one of {format_choices(ACTIONS)}")
        elif len(actions) > 1:
            found = f"{' and '.join(actions)} in one step"
            yield Problem((), found, "a separate step for each action, so that their order is clear")
        elif self.charset is not None and self.each:
            yield Problem(("each",), "each with charset", "no each: a document has one character set")
