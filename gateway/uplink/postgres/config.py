"""The configuration model of the PostgreSQL uplink."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Annotated, ClassVar, Literal

from pydantic import Field

from gateway.config.form_hints import FormHints
from gateway.config.secret_marks import SecretInUrl
from gateway.core.errors import Problem
from gateway.uplink.postgres.url import PostgresUrl
from gateway.uplink.sql.config import SqlUplink


class PostgresUplink(SqlUplink):
    """An uplink that stores values and alarms in PostgreSQL or TimescaleDB. See databases.md."""

    form_hints: ClassVar[FormHints] = FormHints(
        title="PostgreSQL or TimescaleDB",
        common=("url", "password_file", "schema"),
        labels={"url": "URL", "ca": "CA certificates"},
        examples={"url": "postgresql://gateway@10.0.0.5/plant"},
    )

    url_schemes = PostgresUrl.schemes

    kind: Literal["postgres"] = Field(description="A PostgreSQL database, directly or through PgBouncer.")
    url: Annotated[PostgresUrl, SecretInUrl()] = Field(
        description="postgresql://USER@HOST[:5432]/DATABASE, without a password. TLS is used if the "
        "server offers it. Append ?sslmode=verify-full to require it and verify the server."
    )
    schema_name: str = Field(
        "gateway", alias="schema", description="The schema in which the uplink creates its tables and views."
    )

    @property
    def own_schema(self) -> str:
        return self.schema_name

    def problems(self) -> Iterable[Problem]:
        yield from super().problems()
        if problem := self.url.name_problem(self.schema_name):
            yield Problem(("schema",), *problem)
