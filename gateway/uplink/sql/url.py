"""The URL of an SQL database."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any, ClassVar, Final, Self
from urllib.parse import quote, unquote

import msgspec
from pydantic import GetCoreSchemaHandler, GetJsonSchemaHandler
from pydantic_core import CoreSchema, core_schema

from gateway.config.values import HostPort, fault, host_port

_URL: Final = re.compile(
    r"(?P<scheme>[a-z]+)://(?P<user>[^@/?#]+)@(?P<host>[^@/?#]+)/(?P<database>[^@/?#]+)"
    r"(?:\?(?P<query>.*))?",
    re.DOTALL,
)
_PASSWORD: Final = re.compile(r"[^:]*://[^:@/]*:.*@", re.DOTALL)


class DatabaseUrl(msgspec.Struct, frozen=True):
    """`SCHEME://user@host[:port][,host…]/database[?query]`. A subclass describes one kind of server."""

    schemes: ClassVar[tuple[str, ...]]  # the usual one first
    default_port: ClassVar[int]
    parameters: ClassVar[Mapping[str, tuple[str, ...]]]  # the allowed values of each
    keys_for_parameters: ClassVar[Mapping[str, str]]  # the uplink's keys that replace other parameters
    tls_query: ClassVar[str]  # turns verified TLS on
    plain_query: ClassVar[str]  # turns TLS off

    user: str
    addresses: tuple[HostPort, ...]
    database: str
    is_tls: bool | None = None  # whether TLS is required and verified; None to try it, unverified

    @property
    def address(self) -> str:
        """All hosts with their ports."""
        return ",".join(map(str, self.addresses))

    @property
    def login(self) -> str:
        """The user name as it is written in the URL."""
        return quote(self.user, "")

    def __str__(self) -> str:
        query = {None: "", False: f"?{self.plain_query}", True: f"?{self.tls_query}"}[self.is_tls]
        return f"{self.schemes[0]}://{self.login}@{self.address}/{quote(self.database, '')}{query}"

    @classmethod
    def __get_pydantic_core_schema__(cls, source: Any, handler: GetCoreSchemaHandler) -> CoreSchema:
        return core_schema.no_info_plain_validator_function(cls._parse)

    @classmethod
    def __get_pydantic_json_schema__(
        cls, schema: CoreSchema, handler: GetJsonSchemaHandler
    ) -> dict[str, Any]:
        return {"type": "string", "pattern": f"^({'|'.join(cls.schemes)})://"}

    @classmethod
    def name_problem(cls, name: str) -> tuple[str, str] | None:
        """Return (found, expected) if the server cannot use a name as it is."""
        if not name or not name.isprintable():
            return "a name that is empty or has control characters", "printable characters"
        return None

    def with_query(self, query: Mapping[str, str]) -> Self:
        """Return the URL with the settings of a valid query. Raises the result of `fault`."""
        raise NotImplementedError

    @classmethod
    def _parse(cls, value: object) -> Self:
        """Parse a URL. Errors never quote it, because it may hold a password."""
        if isinstance(value, cls):
            return value
        if isinstance(value, str) and _PASSWORD.match(value):
            raise fault("a password in the URL", "the separate key password_file:")
        match = _URL.fullmatch(value) if isinstance(value, str) else None
        if match is None or match["scheme"] not in cls.schemes:
            raise fault(
                "a URL of another form", f"{cls.schemes[0]}://USER@HOST[:{cls.default_port}]/DATABASE"
            )
        query = {} if match["query"] is None else cls._parse_query(match["query"])
        user, database = unquote(match["user"]), unquote(match["database"])
        if problem := cls.name_problem(user) or cls.name_problem(database):
            raise fault(*problem)
        addresses = dict.fromkeys(host_port(host, cls.default_port) for host in match["host"].split(","))
        return cls(user, tuple(addresses), database).with_query(query)

    @classmethod
    def _parse_query(cls, text: str) -> dict[str, str]:
        query: dict[str, str] = {}
        for pair in text.split("&"):
            name, _, value = pair.partition("=")
            if name in cls.keys_for_parameters:
                raise fault(f"{name} in the URL", f"the separate key {cls.keys_for_parameters[name]}:")
            if name not in cls.parameters or name in query:
                raise fault(
                    "an unsupported query in the URL", f"at most one each of {', '.join(cls.parameters)}"
                )
            if value not in cls.parameters[name]:
                raise fault(f"an unsupported {name} in the URL", f"one of {', '.join(cls.parameters[name])}")
            query[name] = value
        return query
