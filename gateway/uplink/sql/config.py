"""The configuration model that the uplinks to SQL databases share."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import Annotated

from pydantic import Field

from gateway.config.keys.certificate_keys import certificate_files, pair_problems
from gateway.config.keys.publish import Publish
from gateway.config.secret_marks import SecretInUrl
from gateway.config.values import FileRef, HostPort
from gateway.core.errors import Problem
from gateway.uplink.batching.config import RULE_KEYS, BatchingModel
from gateway.uplink.sql.url import DatabaseUrl


class SqlUplink(BatchingModel):
    """An uplink that stores values and alarms in an SQL database. See databases.md."""

    url: Annotated[DatabaseUrl, SecretInUrl()] = Field(description="The server and the database.")
    password_file: Annotated[str, FileRef(secret=True)] | None = Field(
        None, description="File with the password, or credential:NAME. A newline at its end is ignored."
    )
    ca: Annotated[str, FileRef()] | None = Field(
        None,
        description="File with the CA certificates that verify the server (PEM). It turns TLS on. Default: "
        "the system's.",
    )
    cert: Annotated[str, FileRef()] | None = Field(
        None, description="File with the client certificate (PEM). It turns TLS on."
    )
    key_file: Annotated[str, FileRef(secret=True)] | None = Field(
        None, description="File with the private key of the client certificate (PEM), or credential:NAME."
    )

    @property
    def is_tls(self) -> bool:
        """Whether the connection is encrypted, and the server's certificate verified."""
        return bool(self.url.is_tls or certificate_files(self))

    @property
    def own_schema(self) -> str:
        """The schema or database with the uplink's tables and views."""
        return self.url.database

    def tcp_peers(self) -> tuple[HostPort, ...]:
        return self.url.addresses

    def problems(self) -> Iterable[Problem]:
        yield from super().problems()
        yield from pair_problems(self)
        if self.url.is_tls is False and certificate_files(self):
            expected = f"{self.url.tls_query}, or no {self.url.tls_query.partition('=')[0]}"
            yield Problem(("url",), f"{self.url.plain_query} with certificates", expected)

    def listeners_problems(self, is_local: Callable[[str], bool]) -> Iterable[Problem]:
        hosts = [address.host for address in self.url.addresses]
        if self.password_file is not None and not self.is_tls and not all(map(is_local, hosts)):
            tls = "TLS" if self.url.is_tls is False else "verified TLS"
            found = f"a password login without {tls} at {self.url.address}"
            yield Problem(("url",), found, f"?{self.url.tls_query}, or a server on this machine")

    def topic_problem(self, topic: str, purpose: str) -> tuple[str, str] | None:  # noqa: ARG002 - only alarms
        if topic == self.alarm_topic:
            return None
        return f"the topic '{topic}'", f"no topic: alarms go into the table {self.own_schema}.alarms"

    def rule_keys(self, section: str) -> frozenset[str]:  # noqa: ARG002 - there are no command rules
        return RULE_KEYS | {"table", "time_column"}

    def complete_rule(self, written: Mapping[str, object]) -> Mapping[str, object]:
        report = written.get("report", {})
        if "table" not in written or not isinstance(report, Mapping):
            return written
        return {**written, "report": {"on": "scan", **report}}

    def rule_problems(self, rule: Publish) -> Iterable[Problem]:
        if not rule.table:
            return
        names = rule.table.split(".")
        if len(names) > 2:
            yield Problem(("table",), "a name with several dots", "TABLE or SCHEMA.TABLE")
        elif problem := next(filter(None, map(self.url.name_problem, names)), None):
            yield Problem(("table",), *problem)
        if rule.report.on != "scan":
            expected = "on: scan, because a row with only the changed tags would have NULL for the others"
            yield Problem(("report", "on"), f"on: {rule.report.on} with table", expected)
