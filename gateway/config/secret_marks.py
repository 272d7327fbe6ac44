"""Annotations that mark a model field as holding a secret: `Annotated[str, Secret()]`.

A field that names a secret file is marked with `FileRef(secret=True)` instead. Each mark appears in the JSON
Schema as `x-secret`. Backups, support files, the console, shadows and fleet repositories all honour the
marks.
"""

from __future__ import annotations

import re
from typing import Any, ClassVar, Final, Protocol, runtime_checkable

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
    """Marks the value as a secret. In a list or mapping, every value is a secret.

    `public_keys` lists the mapping keys, in lower case, whose values are not secrets. `public_values` is a
    regular expression for values that are not secrets.
    """

    kind: ClassVar[str] = "value"
    public_keys: frozenset[str] = frozenset()
    public_values: str = ""

    def is_public(self, key: str, value: str) -> bool:
        """Return whether an entry matches `public_keys` or `public_values`."""
        return key.lower() in self.public_keys or re.fullmatch(self.public_values, value) is not None


class SecretInUrl(SecretMark, frozen=True):
    """The value is a URL whose login and query values are secrets. Its host and path are not."""

    kind: ClassVar[str] = "url"


@runtime_checkable
class ParsedLoginUrl(Protocol):
    """A parsed value of a `SecretInUrl` key in which only the login can be a secret."""

    @property
    def login(self) -> str:
        """The percent-encoded text between `//` and `@`."""
        ...


class SecretEntries(SecretMark, frozen=True):
    """The value is free-form data. Entries with names such as `token` or `routing_key` are secrets."""

    kind: ClassVar[str] = "entries"


class NotSecret(msgspec.Struct, frozen=True):
    """Marks a field that is not a secret although its name suggests it. `reason` describes what it holds."""

    reason: str
