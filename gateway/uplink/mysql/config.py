"""The configuration model of the uplink to MariaDB and MySQL."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Annotated, ClassVar, Final, Literal, Self

import msgspec
from pydantic import Field

from gateway.config.form_hints import FormHints
from gateway.config.secret_marks import SecretInUrl
from gateway.config.values import fault
from gateway.uplink.sql.config import SqlUplink
from gateway.uplink.sql.url import DatabaseUrl

# Limit (Databases and HTTP): Characters in the name of a MariaDB or MySQL user, database or table.
# Beyond: The configuration is rejected.
NAME_LENGTH_MAX: Final = 64


class MysqlUrl(DatabaseUrl, frozen=True):
    """`mysql://user@host[:port]/database[?ssl-mode=…]`."""

    schemes: ClassVar[tuple[str, ...]] = ("mysql", "mariadb")
    default_port: ClassVar[int] = 3306
    parameters: ClassVar[Mapping[str, tuple[str, ...]]] = {
        "ssl-mode": ("VERIFY_IDENTITY", "VERIFY_CA", "REQUIRED", "DISABLED")
    }
    keys_for_parameters: ClassVar[Mapping[str, str]] = {
        "connect-timeout": "timeout",
        "password": "password_file",
        "ssl-ca": "ca",
        "ssl-cert": "cert",
        "ssl-key": "key_file",
    }
    tls_query: ClassVar[str] = "ssl-mode=VERIFY_IDENTITY"
    plain_query: ClassVar[str] = "ssl-mode=DISABLED"

    @classmethod
    def name_problem(cls, name: str) -> tuple[str, str] | None:
        if len(name) > NAME_LENGTH_MAX:
            return f"a name of {len(name)} characters", f"at most {NAME_LENGTH_MAX}"
        if max(name, default="") > "\uffff":
            return "a name with a character beyond U+FFFF", "characters that the server allows in names"
        return super().name_problem(name)

    def with_query(self, query: Mapping[str, str]) -> Self:
        if len(self.addresses) > 1:
            raise fault("several hosts in the URL", "one host")
        mode = query.get("ssl-mode")
        return msgspec.structs.replace(self, is_tls=None if mode is None else mode != "DISABLED")


class MysqlUplink(SqlUplink):
    """An uplink that stores values and alarms in MariaDB or MySQL. See mariadb.md."""

    form_hints: ClassVar[FormHints] = FormHints(
        title="MariaDB or MySQL",
        common=("url", "password_file"),
        labels={"url": "URL", "ca": "CA certificates"},
        examples={"url": "mysql://gateway@10.0.0.5/plant"},
    )

    url_schemes = MysqlUrl.schemes

    kind: Literal["mysql"] = Field(description="A MariaDB or MySQL database.")
    url: Annotated[MysqlUrl, SecretInUrl()] = Field(
        description="mysql://USER@HOST[:3306]/DATABASE, without a password. TLS is used if the "
        "server offers it. Append ?ssl-mode=VERIFY_IDENTITY to require it and verify the server."
    )
