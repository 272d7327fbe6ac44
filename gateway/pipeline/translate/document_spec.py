"""What a map between documents says, before it is compiled."""

from __future__ import annotations

from collections.abc import Mapping
from enum import Enum
from typing import Any, Final

import msgspec

from gateway.pipeline.translate.steps import Tables

JSON: Final = "json"


class Form(Enum):
    """What a field is taken for."""

    TEXT = "text"
    NUMBER = "number"  # with all its digits
    TIME = "time"  # ISO 8601, as exact as the document has it


class FieldSpec(msgspec.Struct, frozen=True, kw_only=True):
    """One field: where it stands, and what is made of it."""

    name: str
    at: str = ""
    body: Any = None  # instead of `at`: a body that gives one value; it can use earlier fields
    unless: tuple[str, ...] = ()  # earlier fields; if one of them exists, this one is absent
    form: Form = Form.TEXT
    values: tuple[tuple[str, str], ...] = ()  # codes of the document → ours; another code is refused
    when: tuple[tuple[str, tuple[str, ...]], ...] = ()  # place → what must stand there, else it is absent


class SetSpec(msgspec.Struct, frozen=True, kw_only=True):
    """What stands at one place of a document that is made: a text with {fields} in it, or a value."""

    at: str
    text: str | int | bool
    needs: str = ""  # a field without which it is left out, for texts without one


class OutputSpec(msgspec.Struct, frozen=True, kw_only=True):
    """One message for each part: an object of fields, or a document.

    Of several `sets` at one place the first that is not left out counts. A `body` is written instead of them:
    see `translate/body.py`.
    """

    topic: str
    type: str = JSON
    sets: tuple[SetSpec, ...] = ()  # none: all fields by their names
    body: Any = None


class DocumentSpec(msgspec.Struct, frozen=True, kw_only=True):
    """A whole map for documents of one type."""

    type: str
    when: tuple[tuple[str, tuple[str, ...]], ...] = ()  # which documents, or parts, it is for
    one_of: tuple[str, ...] = ()  # fields of which one must be there, else it is not for that part
    each: str = ""
    fields: tuple[FieldSpec, ...] = ()
    shapes: Mapping[str, Any] = {}  # for bodies
    tables: Tables = {}
    patient: tuple[str, str] | None = None  # names of the fields with device and time
    needs_patient: bool = True  # a document of a device that nobody had is refused
    outputs: tuple[OutputSpec, ...]
