"""The specification of a document map, before it is compiled."""

from __future__ import annotations

from collections.abc import Mapping
from enum import Enum
from typing import Any, Final

import msgspec

from gateway.pipeline.translate.steps import Tables

JSON: Final = "json"


class Form(Enum):
    """The type as which a field is interpreted."""

    TEXT = "text"
    NUMBER = "number"  # keeps all its digits
    TIME = "time"  # ISO 8601, with the precision that the document has


class FieldSpec(msgspec.Struct, frozen=True, kw_only=True):
    """A field of a document map: its path and how its value is converted."""

    name: str
    at: str = ""
    body: Any = None  # instead of `at`: a body that gives one value; it can use earlier fields
    unless: tuple[str, ...] = ()  # earlier fields; if one of them exists, this field is absent
    form: Form = Form.TEXT
    values: tuple[tuple[str, str], ...] = ()  # document code → output code; any other code is rejected
    # path → allowed values; the field is absent if there is no match
    when: tuple[tuple[str, tuple[str, ...]], ...] = ()


class SetSpec(msgspec.Struct, frozen=True, kw_only=True):
    """An assignment to one path of the output document: a text with {field} placeholders, or a constant."""

    at: str
    text: str | int | bool
    needs: str = ""  # for texts without placeholders: skip the assignment if this field is absent


class OutputSpec(msgspec.Struct, frozen=True, kw_only=True):
    """An output that produces one message per document part: an object of fields, or a document.

    If several `sets` have the same path, the first that is not skipped applies. A `body` replaces `sets`: see
    `translate/body.py`.
    """

    topic: str
    type: str = JSON
    sets: tuple[SetSpec, ...] = ()  # if empty, all fields are written under their names
    body: Any = None


class DocumentSpec(msgspec.Struct, frozen=True, kw_only=True):
    """A complete map for documents of one type."""

    type: str
    # selects the documents or parts to which the map applies
    when: tuple[tuple[str, tuple[str, ...]], ...] = ()
    one_of: tuple[str, ...] = ()  # the map applies to a part only if at least one of these fields is present
    each: str = ""
    fields: tuple[FieldSpec, ...] = ()
    shapes: Mapping[str, Any] = {}  # named templates that bodies can use
    tables: Tables = {}
    patient: tuple[str, str] | None = None  # names of the fields that hold the device and the time
    needs_patient: bool = True  # reject a document if no patient was assigned to its device
    outputs: tuple[OutputSpec, ...]
