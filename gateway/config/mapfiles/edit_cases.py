"""Test cases for the edits of document routes. They are in a site's `cases/*.yaml`: see `cases.py`."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Annotated, Any, Final

from pydantic import Field, PlainValidator

from gateway.config.model import Model
from gateway.config.parsing.scalars import format_choices, format_value
from gateway.config.values import fault
from gateway.core.documents.document_envelope import ENVELOPE_PATHS
from gateway.core.errors import Problem

EDIT_CASE_KEYS: Final = ("document", "file", "to")
"""A case with one of these keys is an `EditCase`."""


def _is_texts(value: object) -> bool:
    return isinstance(value, list) and all(isinstance(item, str) for item in value)


def _document(value: object) -> object:
    if value and (isinstance(value, str | dict) or _is_texts(value)):
        return value
    raise fault(format_value(value), "a document: a string, a list of its lines, or an object")


def _expectation(value: object) -> object:
    if not value or not (isinstance(value, dict) or _is_texts(value)):
        raise fault(format_value(value), "field path: TEXT, or a list of all lines of the edited message")
    for path, texts in value.items() if isinstance(value, dict) else ():
        if not isinstance(path, str) or not (isinstance(texts, str | None) or _is_texts(texts)):
            expected = "a text (put the value in quotes), a list of texts, or null for an absent field"
            raise fault(f"{format_value(texts)} for {path}", expected)
    return value


class EditCase(Model):
    """A document, and what one destination must receive for it."""

    name: str = Field(min_length=1, max_length=256, description="Name that describes what the case tests.")
    source: str | None = Field(
        None, alias="from", description="The source that receives the document, if several could."
    )
    to: str = Field(min_length=1, description="The destination whose document is checked.")
    envelope: dict[str, str] = Field(
        default_factory=dict, description="Values of $sender_address, $calling_ae and $called_ae."
    )
    document: Annotated[Any, PlainValidator(_document)] = Field(
        None, description="The document: a string, a list of its lines, or an object."
    )
    file: str | None = Field(
        None, min_length=1, description="A file with the document, relative to the file of this case."
    )
    part: int | None = Field(None, ge=1, description="The document to check, if the edit produces several.")
    expect: Annotated[Any, PlainValidator(_expectation)] = Field(
        None, description="Field path → text after the edit, or a list of all lines of the edited message."
    )
    changed: list[str] | None = Field(
        None, description="Paths of all fields and segments that differ from the original."
    )
    refused: str | None = Field(
        None, min_length=1, description="Text that the reason for not sending the document must contain."
    )

    def problems(self) -> Iterable[Problem]:
        """Check that the case has one input and a consistent expectation."""
        if (self.document is None) == (self.file is None):
            yield Problem(("name",), "both document and file, or neither", "exactly one of them")
        if (self.expect is None and self.changed is None) == (self.refused is None):
            expected = "either expect or changed, or refused: the reason"
            yield Problem(("name",), "a missing or conflicting expected result", expected)
        for path in self.envelope:
            if path not in ENVELOPE_PATHS:
                yield Problem(("envelope", path), format_value(path), format_choices(ENVELOPE_PATHS))
