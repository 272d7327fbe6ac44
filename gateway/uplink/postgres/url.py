"""The URL of a PostgreSQL database."""

from __future__ import annotations

import re
from typing import Any, Final
from urllib.parse import quote, unquote

import msgspec
from pydantic import GetCoreSchemaHandler, GetJsonSchemaHandler
from pydantic_core import CoreSchema, core_schema

from gateway.config.values import HostPort, fault, host_port

PORT: Final = 5432
# Limit (Databases and HTTP): Bytes in the name of a PostgreSQL user, database, schema, table or column.
# Beyond: The configuration is rejected, because the server would truncate the name.
NAME_BYTES_MAX: Final = 63

_EXPECTED: Final = "postgresql://USER@HOST[:5432]/DATABASE"
_URL: Final = re.compile(
    r"postgres(?:ql)?://(?P<user>[^@/?#]+)@(?P<host>[^@/?#]+)/(?P<database>[^@/?#]+)(?:\?(?P<query>.*))?",
    re.DOTALL,
)
_PASSWORD: Final = re.compile(r"[^:]*://[^:@/]*:.*@", re.DOTALL)
_IS_TLS_BY_QUERY: Final = {
    "sslmode=disable": False,
    "sslmode=require": True,
    "sslmode=verify-ca": True,
    "sslmode=verify-full": True,
}


class DatabaseUrl(msgspec.Struct, frozen=True):
    """`postgresql://user@host[:port]/database[?sslmode=…]`."""

    user: str
    address: HostPort
    database: str
    is_tls: bool | None = None  # None without `sslmode`

    @property
    def login(self) -> str:
        """The user name as it is written in the URL."""
        return quote(self.user, "")

    def __str__(self) -> str:
        query = {None: "", False: "?sslmode=disable", True: "?sslmode=verify-full"}[self.is_tls]
        return f"postgresql://{self.login}@{self.address}/{quote(self.database, '')}{query}"

    @classmethod
    def __get_pydantic_core_schema__(cls, source: Any, handler: GetCoreSchemaHandler) -> CoreSchema:
        return core_schema.no_info_plain_validator_function(_parse)

    @classmethod
    def __get_pydantic_json_schema__(
        cls, schema: CoreSchema, handler: GetJsonSchemaHandler
    ) -> dict[str, Any]:
        return {"type": "string", "pattern": "^postgres(ql)?://"}


def name_problem(name: str) -> tuple[str, str] | None:
    """Return (found, expected) if PostgreSQL cannot use a name as it is."""
    if not name or not name.isprintable():
        return "a name that is empty or has control characters", "printable characters"
    if (size_bytes := len(name.encode())) > NAME_BYTES_MAX:
        return f"a name of {size_bytes} bytes", f"at most {NAME_BYTES_MAX}"
    return None


def _parse(value: object) -> DatabaseUrl:
    """Parse a URL. Errors never quote it, because it may hold a password."""
    if isinstance(value, DatabaseUrl):
        return value
    if isinstance(value, str) and _PASSWORD.match(value):
        raise fault("a password in the URL", "the separate key password_file:")
    if not isinstance(value, str) or (match := _URL.fullmatch(value)) is None:
        raise fault("a URL of another form", _EXPECTED)
    query = match["query"]
    if query is not None and query not in _IS_TLS_BY_QUERY:
        raise fault("an unsupported query in the URL", "?sslmode=verify-full, ?sslmode=disable, or none")
    user, database = unquote(match["user"]), unquote(match["database"])
    if problem := name_problem(user) or name_problem(database):
        raise fault(*problem)
    return DatabaseUrl(user, host_port(match["host"], PORT), database, _IS_TLS_BY_QUERY.get(query or ""))
