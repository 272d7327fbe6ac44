"""The URL of a PostgreSQL database."""

from __future__ import annotations

from collections.abc import Mapping
from typing import ClassVar, Final, Self

import msgspec

from gateway.config.values import fault
from gateway.uplink.sql.url import DatabaseUrl

# Limit (Databases and HTTP): Bytes in the name of a PostgreSQL user, database, schema, table or column.
# Beyond: The configuration is rejected, because the server would truncate the name.
NAME_BYTES_MAX: Final = 63

_VERIFYING_MODES: Final = ("verify-full", "verify-ca", "require")
_PARAMETERS: Final = {
    "sslmode": (*_VERIFYING_MODES, "prefer", "disable"),
    "channel_binding": ("require", "prefer", "disable"),
    "target_session_attrs": ("read-write", "primary", "any"),  # the uplink always needs a writable server
}
_KEYS_FOR_PARAMETERS: Final = {
    "connect_timeout": "timeout",
    "password": "password_file",
    "sslcert": "cert",
    "sslkey": "key_file",
    "sslrootcert": "ca",
}


class PostgresUrl(DatabaseUrl, frozen=True):
    """`postgresql://user@host[:port][,host…]/database[?sslmode=…]`."""

    schemes: ClassVar[tuple[str, ...]] = ("postgresql", "postgres")
    default_port: ClassVar[int] = 5432
    parameters: ClassVar[Mapping[str, tuple[str, ...]]] = _PARAMETERS
    keys_for_parameters: ClassVar[Mapping[str, str]] = _KEYS_FOR_PARAMETERS
    tls_query: ClassVar[str] = "sslmode=verify-full"
    plain_query: ClassVar[str] = "sslmode=disable"

    requests_channel_binding: bool = False

    @classmethod
    def name_problem(cls, name: str) -> tuple[str, str] | None:
        if name.isprintable() and (size_bytes := len(name.encode())) > NAME_BYTES_MAX:
            return f"a name of {size_bytes} bytes", f"at most {NAME_BYTES_MAX}"
        return super().name_problem(name)

    def with_query(self, query: Mapping[str, str]) -> Self:
        mode, is_binding = query.get("sslmode"), query.get("channel_binding") == "require"
        if is_binding and mode == "disable":
            raise fault("channel_binding=require with sslmode=disable", "sslmode=verify-full")
        is_tls = True if is_binding or mode in _VERIFYING_MODES else False if mode == "disable" else None
        return msgspec.structs.replace(self, is_tls=is_tls, requests_channel_binding=is_binding)
