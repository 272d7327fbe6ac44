"""Optional TLS settings for the connections of document sources and destinations."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Annotated, ClassVar, Literal

from pydantic import Field

from gateway.config.keys.certificate_keys import certificate_files
from gateway.config.model import Model
from gateway.config.values import FileRef
from gateway.core.errors import Problem


class TlsKeys(Model):
    """Transport and certificate settings of a connection.

    `needed` lists the keys that are required with TLS.
    """

    transport: Literal["tcp", "tls"] = Field(
        "tcp", description="tcp, or tls: encrypted, with certificates on both sides."
    )
    ca: Annotated[str, FileRef()] | None = Field(
        None, description="CA certificates used to verify the peer (PEM). Only with tls."
    )
    cert: Annotated[str, FileRef()] | None = Field(
        None, description="The gateway's certificate (PEM). Only with tls."
    )
    key_file: Annotated[str, FileRef(secret=True)] | None = Field(
        None, description="Private key of this certificate (PEM)."
    )

    needed: ClassVar[tuple[str, ...]] = ()

    def files(self) -> tuple[str, ...]:
        """Return the certificate and key files in use, like `SourceModel.files`."""
        return certificate_files(self)

    def problems(self) -> Iterable[Problem]:
        yield from super().problems()
        for key in ("ca", "cert", "key_file"):
            if self.transport == "tcp" and key in self.model_fields_set:
                yield Problem((key,), f"{key} with transport: tcp", f"no {key}, or transport: tls")
            elif self.transport == "tls" and key in self.needed and getattr(self, key) is None:
                yield Problem((), f"no '{key}'", f"{key}: mutual TLS is required")
        if (self.cert is None) is not (self.key_file is None):
            yield Problem((), "only one of cert and key_file", "both or neither")
