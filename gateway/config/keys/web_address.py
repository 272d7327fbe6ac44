"""The URL of an HTTP server."""

from __future__ import annotations

from typing import Final
from urllib.parse import quote, urlsplit

import msgspec

from gateway.config.values import HostPort, fault, host_port

PORTS: Final = {"http": 80, "https": 443}
PATH_SAFE: Final = "/%:@~+,;=!$&'()*"  # not percent-encoded (RFC 3986, 3.3)


class WebAddress(msgspec.Struct, frozen=True):
    """A parsed URL. `path` is empty or starts with a slash. `str` omits the query, which may be a secret."""

    scheme: str
    host: HostPort
    path: str
    query: str = ""

    def __str__(self) -> str:
        return f"{self.scheme}://{self.authority}{self.path}"

    @property
    def authority(self) -> str:
        """The value for the Host header."""
        port = "" if self.host.port == PORTS[self.scheme] else f":{self.host.port}"
        return f"[{self.host.host}]{port}" if ":" in self.host.host else f"{self.host.host}{port}"

    @property
    def target(self) -> str:
        """The path and query, for the request line."""
        return (self.path or "/") + (self.query and f"?{self.query}")


def parse_url(text: str) -> WebAddress:
    """Parse an http or https URL. Raises a validation error that does not quote it."""
    expected = "a URL such as https://server.example/path"
    try:
        parts = urlsplit(text.strip())
        path, query = quote(parts.path, safe=PATH_SAFE), quote(parts.query, safe=f"{PATH_SAFE}?")
    except ValueError:
        raise fault("an invalid URL", expected) from None
    if "@" in parts.netloc:
        raise fault("a user name or password in the URL", "them in `username` and `password_file`")
    if parts.scheme not in PORTS or not parts.netloc:
        raise fault("a URL that does not start with http://HOST or https://HOST", expected)
    if parts.fragment:
        raise fault("a URL with '#'", "%23 instead")
    if not parts.netloc.isascii():
        raise fault("a host name that is not ASCII", "its ASCII form, which starts with xn--")
    return WebAddress(parts.scheme, host_port(parts.netloc, PORTS[parts.scheme]), path, query)
