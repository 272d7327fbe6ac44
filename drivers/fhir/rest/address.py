"""Parsing of FHIR server URLs as users paste them."""

from __future__ import annotations

from urllib.parse import quote, urlsplit

from gateway.config.keys.web_address import PATH_SAFE, PORTS, WebAddress
from gateway.config.parsing.scalars import format_value
from gateway.config.values import fault, host_port


def read_address(value: object) -> WebAddress:
    """Parse a URL such as `https://fhir.example/r4/`, dropping a trailing slash or /metadata.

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
    return WebAddress(parts.scheme, host_port(parts.netloc, PORTS[parts.scheme]), quote(path, safe=PATH_SAFE))
