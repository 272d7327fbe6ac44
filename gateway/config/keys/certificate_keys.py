"""The keys `ca`, `cert` and `key_file` in any section: their types, their files and their combination."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Annotated, Final, Protocol, TypeAlias

from pydantic import Field

from gateway.config.values import FileRef, Text
from gateway.core.errors import Problem

CERTIFICATE_KEYS: Final = ("ca", "cert", "key_file")
TLS_KEYS: Final = dict.fromkeys((*CERTIFICATE_KEYS, "server_name"), frozenset({"tls"}))
"""The keys of a link that apply only to `transport: tls`."""

# Not a base class, because the order of a model's fields is that of its form and its reference page.
CaFile: TypeAlias = Annotated[
    Annotated[str, FileRef()] | None,
    Field(
        description="File with the CA certificates that verify the peer (PEM). Default, if the gateway "
        "connects: the system's. Requires tls, as do the next three keys."
    ),
]
CertFile: TypeAlias = Annotated[
    Annotated[str, FileRef()] | None, Field(description="File with the gateway's certificate (PEM).")
]
KeyFile: TypeAlias = Annotated[
    Annotated[str, FileRef(secret=True)] | None,
    Field(description="File with the private key of this certificate (PEM)."),
]
ServerName: TypeAlias = Annotated[
    Text | None,
    Field(
        min_length=1,
        description="Name expected in the peer's certificate, if the gateway connects. Default: the host.",
    ),
]


class KeyPair(Protocol):
    """A section that may name the gateway's certificate and its private key."""

    @property
    def cert(self) -> str | None: ...
    @property
    def key_file(self) -> str | None: ...


class CertificateKeys(KeyPair, Protocol):
    """A section that may also name the CA certificates used to verify the peer."""

    @property
    def ca(self) -> str | None: ...


def certificate_files(section: CertificateKeys) -> tuple[str, ...]:
    """Return the certificate and key files that the section names."""
    return tuple(file for file in (section.ca, section.cert, section.key_file) if file is not None)


def pair_problems(section: KeyPair) -> Iterator[Problem]:
    """Yield a problem if only one of `cert` and `key_file` is set."""
    if (section.cert is None) != (section.key_file is None):
        key, other = ("cert", "key_file") if section.key_file is None else ("key_file", "cert")
        yield Problem((key,), f"{key} without {other}", "both or neither")


def server_problems(section: CertificateKeys) -> Iterator[Problem]:
    """Yield a problem for each of `ca`, `cert` and `key_file` that is missing.

    A TLS server needs all three.
    """
    for key in CERTIFICATE_KEYS:
        if getattr(section, key) is None:
            yield Problem((), f"no '{key}'", f"{key}: mutual TLS is required")


def all_or_none_problems(section: CertificateKeys) -> Iterator[Problem]:
    """Yield a problem for each missing key if only some of `ca`, `cert` and `key_file` are set."""
    if certificate_files(section):
        for key in CERTIFICATE_KEYS:
            if getattr(section, key) is None:
                yield Problem((), f"no '{key}'", f"{key}: ca, cert and key_file must be set together")
