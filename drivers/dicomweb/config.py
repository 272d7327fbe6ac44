"""Configuration models for DICOMweb sources and destinations."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from typing import Annotated, ClassVar, Final, Literal

from pydantic import AfterValidator, Field

from drivers.dicom.config import missing_codecs
from gateway.config.document_models import DestinationModel, ProbeTarget, SourceModel
from gateway.config.form_hints import FormHints
from gateway.config.keys.certificate_keys import certificate_files, pair_problems
from gateway.config.keys.networks import AllowField, is_local
from gateway.config.keys.web_address import parse_url
from gateway.config.keys.web_client import SECRET_FILE_KEYS, Url, WebClientKeys
from gateway.config.kinds import DocumentModels
from gateway.config.model import Model
from gateway.config.parsing.scalars import format_value
from gateway.config.plugins.installing import missing_library
from gateway.config.values import Duration, FileRef, Host, HostPort, Size, fault
from gateway.core.errors import Problem

PORT: Final = 8042
Right = Literal["store", "search", "retrieve"]


def _matching(pattern: str, expected: str) -> AfterValidator:
    def check(text: str) -> str:
        if not re.fullmatch(pattern, text, re.ASCII):
            raise fault(format_value(text), expected)
        return text

    return AfterValidator(check)


ClientName = Annotated[str, _matching(r"[\w.-]{1,64}", "a name of letters, digits, '.', '_' and '-'")]
BasePath = Annotated[str, _matching(r"/|(/[\w.~-]+)+/?", "a path such as /dicom-web")]
Origin = Annotated[
    str, _matching(r"https?://[a-z0-9.:\[\]-]+", "an origin without a path, such as https://viewer.example")
]


class DicomWebClient(Model):
    """A system that may use a DICOMweb source."""

    token_file: Annotated[str, FileRef(secret=True)] = Field(
        description="File with the client's token, or credential:NAME. The client sends it as a bearer "
        "token, or as the password of Basic authentication."
    )
    may: list[Right] = Field(
        ["store"],
        min_length=1,
        description="The client's rights: store (STOW-RS), search (QIDO-RS) and retrieve (WADO-RS).",
    )


class DicomWebSource(SourceModel):
    """A DICOMweb server that receives objects (STOW-RS), and may serve them (QIDO-RS, WADO-RS)."""

    form_hints: ClassVar[FormHints] = FormHints(
        title="DICOMweb",
        common=("listen", "clients", "allow", "cert", "key_file"),
        labels={"public_url": "Public URL"},
    )

    driver: Literal["dicomweb"] = Field(description="The driver of the source.")
    type: Literal["dicom"] = Field("dicom", description="Always dicom.")
    listen: Annotated[HostPort, Host(default_port=PORT, port_low=0)] = Field(
        description=f"Address and port to listen on; `0.0.0.0` for all interfaces. Default port: {PORT}."
    )
    path: BasePath = Field("/dicom-web", description="The path below which the service is offered.")
    clients: dict[ClientName, DicomWebClient] = Field(
        default_factory=dict,
        description="The clients by name, with their tokens and rights. Default: whoever may connect may "
        "store, and nobody may search or retrieve.",
    )
    allow: AllowField = Field(
        default_factory=list,
        description="Addresses or networks that may connect, or `any`. Required if other machines can store "
        "without a token or a certificate.",
    )
    cert: Annotated[str, FileRef()] | None = Field(
        None, description="File with the gateway's certificate (PEM). It turns TLS on."
    )
    key_file: Annotated[str, FileRef(secret=True)] | None = Field(
        None, description="File with the private key of `cert` (PEM), or credential:NAME."
    )
    ca: Annotated[str, FileRef()] | None = Field(
        None, description="File with CA certificates (PEM). Clients then need a certificate from one of them."
    )
    public_url: Url | None = Field(
        None,
        description="The base URL that responses refer to, if clients connect through a proxy or a forwarded "
        "port. Default: the request's Host and `path`.",
    )
    origins: list[Origin] = Field(
        default_factory=list,
        description="Origins of web pages that may call the service (CORS): `[https://viewer.example]`.",
    )
    connections: int = Field(32, ge=1, le=1024, description="Maximum number of simultaneous connections.")
    connections_per_peer: int | None = Field(
        None, ge=1, le=1024, description="Maximum number of connections from one address. Default: no limit."
    )
    # Limit (DICOMweb): One object in a store request.
    # Beyond: The object is not stored, and is listed with the failure reason 0110.
    # Key: `max_object` of the source
    object_bytes_max: Annotated[int, Size("1kB")] = Field(
        "10GB", validate_default=True, alias="max_object", description="Maximum size of one received object."
    )
    timeout_ns: Annotated[int, Duration("100ms", "1h")] = Field(
        "60s",
        validate_default=True,
        alias="timeout",
        description="A connection is closed after this time without a request, or without progress in one.",
    )

    @property
    def is_queried(self) -> bool:
        """Whether any client may search or retrieve."""
        return any(set(client.may) - {"store"} for client in self.clients.values())

    def files(self) -> tuple[str, ...]:
        return (*(client.token_file for client in self.clients.values()), *certificate_files(self))

    def place(self) -> str | None:
        return f"dicomweb {self.listen}" if self.listen.port else None

    def problems(self) -> Iterable[Problem]:
        yield from super().problems()
        yield from pair_problems(self)
        if self.ca is not None and self.cert is None:
            yield Problem(("ca",), "ca without cert", "cert and key_file as well, which turn TLS on")
        if any("retrieve" in client.may for client in self.clients.values()):
            yield from _library_problems("clients")

    def unauthenticated_address(self) -> HostPort | None:
        return None if self.clients or self.allow or self.ca else self.listen

    def weaknesses(self) -> Iterator[Problem]:
        """Yield a warning if tokens cross the network unencrypted."""
        if self.clients and self.cert is None and not is_local(self.listen.host):
            found = f"DICOMweb over unencrypted HTTP on {self.listen}: tokens and images can be intercepted"
            yield Problem(("listen",), found, "cert and key_file, or 127.0.0.1 behind a TLS proxy")


class DicomWebDestination(WebClientKeys, DestinationModel):
    """An archive to which objects are sent with STOW-RS."""

    form_hints: ClassVar[FormHints] = FormHints(
        title="DICOMweb", common=("url", "token_file"), examples={"url": "https://pacs.example/dicom-web"}
    )

    driver: Literal["dicomweb"] = Field(description="The driver of the destination.")
    url: Url = Field(
        description="Base URL of the archive's DICOMweb service. The gateway appends `/studies`."
    )
    timeout_ns: Annotated[int, Duration("100ms", "1h")] = Field(
        "60s",
        validate_default=True,
        alias="timeout",
        description="Timeout to connect, for the archive to accept more data, and for its response.",
    )
    deidentify: bool = Field(
        False,
        description="De-identify objects as a DICOM destination does. Objects that cannot be de-identified "
        "are rejected.",
    )
    decompress: bool = Field(
        False,
        description="Send all objects in Explicit VR Little Endian, which every archive accepts. Needs the "
        "extra `dicom-codecs`.",
    )

    def studies_target(self, query: str = "") -> str:
        """Return the path and query of the archive's studies. `url` may already end in `/studies`."""
        address = self.address
        queries = "&".join(filter(None, (address.query, query)))
        return f"{address.path.rstrip('/').removesuffix('/studies')}/studies" + (queries and f"?{queries}")

    def files(self) -> tuple[str, ...]:
        return (*filter(None, (getattr(self, key) for key in SECRET_FILE_KEYS)), *certificate_files(self))

    def place(self) -> str | None:
        return f"dicomweb {self.address.host}"

    def discards_edit(self, path: str, *, each: str) -> str:
        from drivers.dicom.confidentiality import is_discarded

        return "deidentify" if self.deidentify and is_discarded(path, each=each) else ""

    def probe_target(self) -> ProbeTarget | None:
        address = parse_url(self.url)
        files = self.ca, self.cert, self.key_file
        return ProbeTarget(
            address.host.host, address.host.port, address.scheme == "https", files, "", self.proxy
        )

    def problems(self) -> Iterable[Problem]:
        yield from super().problems()
        yield from self.client_problems()
        if self.deidentify or self.decompress:
            yield from _library_problems("deidentify" if self.deidentify else "decompress")
        if self.decompress and (lack := missing_codecs()):
            yield Problem(("decompress",), *lack)

    def weaknesses(self) -> Iterator[Problem]:
        """Yield a warning if a secret crosses the network unencrypted."""
        return self.plaintext_problems(is_local)


def _library_problems(key: str) -> Iterator[Problem]:
    if lack := missing_library("pynetdicom", package="pynetdicom", extra="dicom"):
        yield Problem((key,), *lack)


MODELS: Final = DocumentModels(source=DicomWebSource, destination=DicomWebDestination)
