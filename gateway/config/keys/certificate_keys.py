"""Helpers for the keys `ca`, `cert` and `key_file` in any section: list their files and validate their
combination.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final, Protocol

from gateway.core.errors import Problem

CERTIFICATE_KEYS: Final = ("ca", "cert", "key_file")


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
