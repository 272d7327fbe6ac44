"""The URL of a broker."""

from __future__ import annotations

import re
from typing import Any, Final

import msgspec
from pydantic import GetCoreSchemaHandler, GetJsonSchemaHandler
from pydantic_core import CoreSchema, core_schema

from gateway.config.parsing.scalars import format_value
from gateway.config.values import HostPort, fault, url

PORTS: Final = {"mqtt": 1883, "mqtts": 8883, "ws": 80, "wss": 443}  # IANA; RFC 6455, section 3
# Limit (MQTT): Characters in the path of a `ws://` or `wss://` URL.
# Beyond: The configuration is rejected.
PATH_SIZE_MAX: Final = 1024
_WEBSOCKET_URL: Final = re.compile(r"(wss?://[^/?#]*)(.*)", re.IGNORECASE | re.DOTALL)
_PATH: Final = re.compile(r"(/[\w.~%!$&'()*+,;=:@/-]*)?", re.ASCII)  # RFC 3986, section 3.3


class BrokerUrl(msgspec.Struct, frozen=True):
    """A broker URL: `mqtt://host[:port]` or `ws://host[:port][/path]`; `mqtts` and `wss` use TLS."""

    scheme: str
    address: HostPort
    path: str = ""  # empty: the broker's usual path

    @property
    def is_tls(self) -> bool:
        """Whether the connection is encrypted."""
        return self.scheme in {"mqtts", "wss"}

    @property
    def is_websocket(self) -> bool:
        """Whether MQTT is carried in WebSocket frames."""
        return self.scheme in {"ws", "wss"}

    @property
    def tls_scheme(self) -> str:
        """The scheme of the same transport with TLS."""
        return "wss" if self.is_websocket else "mqtts"

    def __str__(self) -> str:
        return f"{self.scheme}://{self.address}{self.path}"

    @classmethod
    def __get_pydantic_core_schema__(cls, source: Any, handler: GetCoreSchemaHandler) -> CoreSchema:
        return core_schema.no_info_plain_validator_function(_parse)

    @classmethod
    def __get_pydantic_json_schema__(
        cls, schema: CoreSchema, handler: GetJsonSchemaHandler
    ) -> dict[str, Any]:
        return {"type": "string", "pattern": "^(mqtts?|wss?)://"}


def _parse(value: object) -> BrokerUrl:
    if isinstance(value, BrokerUrl):
        return value
    match = _WEBSOCKET_URL.fullmatch(value) if isinstance(value, str) else None
    if match is None:
        return BrokerUrl(*url(value, PORTS))
    origin, path = match.groups()
    if "?" in path:  # not quoted, because it may hold a token
        raise fault("a query in the URL", "only a path, and the login in username: and password_file:")
    if "@" in path and ":" in origin.partition("//")[2] and not origin.rpartition(":")[2].isdigit():
        # a password with a slash
        raise fault("a user name or password in the URL", "the separate keys username: and password_file:")
    scheme, address = url(origin, PORTS)
    if len(path) > PATH_SIZE_MAX:
        raise fault(f"a path of {len(path)} characters", f"at most {PATH_SIZE_MAX}")
    if not _PATH.fullmatch(path):
        raise fault(f"the path {format_value(path)}", "a path such as /mqtt, with other characters as %XX")
    return BrokerUrl(scheme, address, path)
