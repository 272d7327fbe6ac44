"""The interface of a link's certificate store, which a driver may offer for the Certificates page."""

from __future__ import annotations

import enum
from collections.abc import Callable, Iterable
from typing import NamedTuple, Protocol


class CertificateUse(enum.StrEnum):
    """The reason why the gateway has a certificate, in the order in which they are listed."""

    REJECTED = "rejected"  # a peer presented it, and was not trusted
    OWN = "own"  # the gateway presents it to peers
    TRUSTED = "trusted"
    ISSUER = "issuer"  # it completes chains, but grants no trust
    CONFIGURED = "configured"  # it is in a file that the configuration names


class StoredCertificate(NamedTuple):
    """A certificate in a store."""

    use: CertificateUse
    file: str  # for display
    der: bytes


class TrustStore(Protocol):
    """The certificates of one link. The methods run in a worker thread, and may raise `OSError`."""

    def certificates(self, on_error: Callable[[str], None]) -> Iterable[StoredCertificate]:
        """Return all certificates. Call `on_error` with a message for each file that cannot be parsed."""
        ...

    def trust(self, der: bytes) -> None:
        """Accept a rejected certificate from the next connection. Raises `ValueError` to decline."""
        ...

    def distrust(self, der: bytes) -> None:
        """Reject a trusted certificate from the next connection. Raises `ValueError` to decline."""
        ...
