"""Marks by which a field of a model declares that it holds a secret: `Annotated[str, Secret()]`.

A field that names a secret file is marked with `FileRef(secret=True)` instead. The JSON Schema has each mark
as `x-secret`. Backups, support files, the console, shadows and fleet repositories all follow the marks.
"""

from __future__ import annotations

import re
from typing import Any, ClassVar, Final

import msgspec
from pydantic import GetJsonSchemaHandler
from pydantic_core import CoreSchema

KEYWORD: Final = "x-secret"
LEFT_OUT: Final = "secret-left-out"  # replaces an inline secret in a backup without secrets


class SecretMark(msgspec.Struct, frozen=True):
    """Base class of the marks."""

    kind: ClassVar[str]  # the value of `x-secret`

    def __get_pydantic_json_schema__(
        self, schema: CoreSchema, handler: GetJsonSchemaHandler
    ) -> dict[str, Any]:
        return {**handler(schema), KEYWORD: self.kind}


class Secret(SecretMark, frozen=True, kw_only=True):
    """The value is a secret. In a list or mapping, every value is one.

    `public_keys`: keys of a mapping, in lower case, whose values are no secrets.
    `public_values`: a regular expression for values that are no secrets.
    """

    kind: ClassVar[str] = "value"
    public_keys: frozenset[str] = frozenset()
    public_values: str = ""

    def is_public(self, key: str, value: str) -> bool:
        """Return whether this entry is one of the exceptions."""
        return key.lower() in self.public_keys or re.fullmatch(self.public_values, value) is not None


class SecretInUrl(SecretMark, frozen=True):
    """The value is a URL whose login and query values are secrets. Its host and path are not."""

    kind: ClassVar[str] = "url"


class SecretEntries(SecretMark, frozen=True):
    """The value is free-form data. Entries with names such as `token` or `routing_key` are secrets."""

    kind: ClassVar[str] = "entries"


class NotSecret(msgspec.Struct, frozen=True):
    """The field is no secret, although its name suggests one. `reason` says what it is."""

    reason: str
