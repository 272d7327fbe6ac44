"""Parsing of server URLs as users paste them."""

from __future__ import annotations

from typing import Final
from urllib.parse import quote, urlsplit

import msgspec

from gateway.config.scalars import format_value
from gateway.config.values import HostPort, fault, host_port

PORTS: Final = {"http": 80, "https": 443}


class WebAddress(msgspec.Struct, frozen=True):
    """The URL of a web server. `path` has a leading slash but no trailing one, and is empty for the root."""

    scheme: str
    host: HostPort
    path: str

    def __str__(self) -> str:
        port = "" if self.host.port == PORTS[self.scheme] else f":{self.host.port}"
        host = f"[{self.host.host}]" if ":" in self.host.host else self.host.host
        return f"{self.scheme}://{host}{port}{self.path}"

    @property
    def authority(self) -> str:
        """The value for the Host header."""
        return str(self).partition("://")[2].removesuffix(self.path)


def read_address(value: object) -> WebAddress:
    """Parse a URL such as `https://fhir.example/r4/`, dropping a trailing /metadata.

    Raises a validation error like the parsers in `config.values`.
    """
    expected = "a URL such as https://fhir.example/r4"
    if not isinstance(value, str):
        raise fault(format_value(value), expected)
    try:
        parts = urlsplit(value.strip())
    except ValueError:
        raise fault(format_value(value), expected) from None
    if "@" in parts.netloc:
        raise fault("a user name or password in the URL", "the credentials in `client` and `secret_file`")
    if parts.scheme not in PORTS or not parts.netloc or parts.query or parts.fragment:
        raise fault(format_value(value), expected)
    path = parts.path.rstrip("/").removesuffix("/metadata").rstrip("/")
    return WebAddress(
        parts.scheme, host_port(parts.netloc, PORTS[parts.scheme]), quote(path, safe="/%:@~+,;=!$&'()*")
    )
