"""Configuration models for FHIR: destination servers, and the gateway's own server."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Annotated, Any, ClassVar, Final, Literal

from pydantic import Field, PlainValidator, WithJsonSchema

from drivers.fhir.rest.address import read_address
from drivers.fhir.server.search_parameters import PARAMETERS
from gateway.config.document_models import DestinationModel, ProbeTarget, SourceModel, Texts
from gateway.config.form_hints import FormHints
from gateway.config.keys.networks import AllowField
from gateway.config.keys.proxy import HttpProxy, proxy_problems
from gateway.config.keys.web_address import WebAddress
from gateway.config.kinds import DocumentModels
from gateway.config.parsing.scalars import choice, format_value
from gateway.config.secret_marks import SecretInUrl
from gateway.config.values import Duration, FileRef, Host, HostPort, Size, Text, fault
from gateway.core.errors import Problem

PORT: Final = 8443
TYPE: Final = "fhir"
LOOPBACK_HOSTS: Final = frozenset({"localhost", "127.0.0.1", "::1"})


def _resource_types(value: object) -> tuple[str, ...]:
    """Validate one resource type or a list of them, and return a tuple."""
    names: Sequence[Any] = value if isinstance(value, list | tuple) else [value]
    for name in names:
        if not isinstance(name, str) or name not in PARAMETERS:
            raise fault(format_value(name), choice(str(name), PARAMETERS))
    return tuple(names)


_TYPE: Final = {"enum": [*PARAMETERS]}
ResourceTypes = Annotated[
    Any,  # tuple[str, ...], declared like `FileChanges`
    PlainValidator(_resource_types),
    WithJsonSchema({"anyOf": [_TYPE, {"type": "array", "items": _TYPE}]}),
]
Address = Annotated[
    Any,  # WebAddress, parsed from a string by `read_address`
    PlainValidator(lambda value: value if isinstance(value, WebAddress) else read_address(value)),
    WithJsonSchema({"type": "string", "pattern": "^https?://"}),
    SecretInUrl(),
]


class FhirSource(SourceModel):
    """A FHIR server for the resources stored in the gateway.

    Resources that clients write to it become documents.
    """

    form_hints: ClassVar[FormHints] = FormHints(title="FHIR")

    driver: Literal["fhir"] = Field(description="The source's driver.")
    type: Literal["fhir"] = Field(TYPE, description="Always fhir.")
    listen: Annotated[HostPort, Host(default_port=PORT, port_low=0)] = Field(
        description="Address and port to listen on; `0.0.0.0` means all interfaces. The default port "
        f"is {PORT}."
    )
    cert: Annotated[str, FileRef()] = Field(description="The gateway's certificate (PEM).")
    key_file: Annotated[str, FileRef(secret=True)] = Field(
        description="Private key of this certificate (PEM)."
    )
    ca: Annotated[str, FileRef()] | None = Field(
        None,
        description="CA certificates that verify clients (PEM). Default: clients need only a token, no "
        "certificate.",
    )
    issuer: Annotated[Text, SecretInUrl()] = Field(
        description="Issuer of the clients' tokens, exactly as in the tokens: "
        "`https://login.clinic.example/realms/fhir`."
    )
    issuer_ca: Annotated[str, FileRef()] | None = Field(
        None, description="CA certificates that verify the issuer. Default: the system's."
    )
    keys_file: Annotated[str, FileRef()] | None = Field(
        None,
        description="File with the issuer's public keys (JWK set). Default: the keys are fetched from "
        "the issuer.",
    )
    audience: Text = Field(
        min_length=1,
        description="Audience that tokens must have (`aud`): usually the address of this server.",
    )
    write: ResourceTypes = Field(
        (),
        description="Resource types that clients may create and update, if their token also permits it. "
        "Default: none.",
    )
    packages: list[Annotated[str, FileRef()]] = Field(
        default_factory=list,
        description="FHIR packages (.tgz) with profiles and codes for validating written resources.",
    )
    profiles: list[Text] = Field(
        default_factory=list,
        description="URLs of profiles to which each written resource of the profile's type must conform.",
    )
    keep_ns: Annotated[int, Duration("1h")] = Field(
        "30d",
        validate_default=True,
        alias="keep",
        description="How long a resource is served after its last change. A patient's record, allergies, "
        "insurance and appointments stay this long after the patient's last change or appointment.",
    )
    # Limit (FHIR): Total size of the resources on the gateway's FHIR server.
    # Beyond: The oldest are deleted.
    # Key: `max` of the source
    max_bytes: Annotated[int, Size("1MB")] = Field(
        "1GB",
        validate_default=True,
        alias="max",
        description="Maximum total size of the served resources. Above it, the oldest are deleted; "
        "patients, allergies, insurance and appointments go last.",
    )
    allow: AllowField = Field(
        default_factory=list, description="Networks from which clients may connect. Default: all."
    )
    connections: int = Field(64, ge=1, le=1024, description="Maximum number of concurrent connections.")
    connections_per_peer: int | None = Field(
        None,
        ge=1,
        description="Maximum number of connections from one address. Default: no limit until other clients "
        "need a connection.",
    )

    def files(self) -> tuple[str, ...]:
        named = (self.cert, self.key_file, self.ca, self.issuer_ca, self.keys_file)
        return (*(file for file in named if file is not None), *self.packages)

    def place(self) -> str | None:
        return f"fhir {self.listen}" if self.listen.port else None

    def problems(self) -> Iterable[Problem]:
        yield from super().problems()
        if self.keys_file is None:
            try:
                issuer = read_address(self.issuer)
            except ValueError:
                issuer = None
            if issuer is None or not is_private(issuer):
                yield Problem(("issuer",), format_value(self.issuer), "an https:// URL, or keys_file")


class FhirDestination(DestinationModel):
    """A FHIR server to which each resource is sent until it responds, or the gateway's own server."""

    form_hints: ClassVar[FormHints] = FormHints(title="FHIR", common=("url", "client", "secret_file"))

    driver: Literal["fhir"] = Field(description="The destination's driver.")
    url: Address = Field(
        None,
        description="Base URL of the server: `https://fhir.clinic.example/r4`. Required unless "
        "`serve` is set.",
    )
    write: Literal["create", "update"] = Field(
        "create",
        description="create: always create a new resource; update: replace the resource that has the same "
        "id, or else the same identifier.",
    )
    conflict: Literal["overwrite", "refuse"] = Field(
        "overwrite",
        description="With `write: update`, what happens if the server has a newer version than the document "
        "specifies. overwrite: the server's version is replaced; refuse: the document is rejected.",
    )
    connections: int = Field(
        1,
        ge=1,
        le=64,
        description="Number of connections to the server, each with one resource in flight. Above 1, "
        "resources can arrive out of order.",
    )
    timeout_ns: Annotated[int, Duration("100ms", "1h")] = Field(
        "30s",
        validate_default=True,
        alias="timeout",
        description="Response timeout. When it expires, the resource is resent after a delay.",
    )
    ca: Annotated[str, FileRef()] | None = Field(
        None,
        description="CA certificates that verify the server and `token_url` (PEM). Default: the system's.",
    )
    cert: Annotated[str, FileRef()] | None = Field(
        None, description="The gateway's certificate (PEM), for servers that require a client certificate."
    )
    key_file: Annotated[str, FileRef(secret=True)] | None = Field(
        None, description="Private key of this certificate (PEM)."
    )
    client: Text | None = Field(
        None,
        description="The gateway's client ID at the authorization server (client_id). Default: no token "
        "is used.",
    )
    secret_file: Annotated[str, FileRef(secret=True)] | None = Field(
        None, description="File that contains the client secret, or credential:NAME."
    )
    signing_key: Annotated[str, FileRef(secret=True)] | None = Field(
        None,
        description="Instead of a secret: private key (PEM) with which the gateway authenticates, as in "
        "SMART Backend Services: P-384 for ES384, or RSA for RS384.",
    )
    key_id: Text = Field("", description="ID of this key at the authorization server (`kid`).")
    scopes: Texts = Field(("system/*.write", "system/*.read"), description="Scopes to request for a token.")
    token_url: Address = Field(
        None,
        description="URL of the token endpoint. Default: from the FHIR server's SMART configuration.",
    )
    proxy: HttpProxy | None = Field(
        None, description="An HTTP proxy through which the server and its token endpoint are reached."
    )

    validation: Literal["none", "report", "refuse"] = Field(
        "none",
        alias="validate",
        description="Whether resources are validated before they are sent. refuse: an invalid resource is "
        "not sent and counts as rejected; report: it is sent, and each kind of error is logged once.",
    )
    packages: list[Annotated[str, FileRef()]] = Field(
        default_factory=list,
        description="FHIR packages (.tgz) with profiles and codes for validating resources.",
    )
    profiles: list[Text] = Field(
        default_factory=list,
        description="URLs of profiles to which each resource of the profile's type must conform.",
    )

    serve: bool = Field(
        False,
        description="Store the resources in the gateway for its own FHIR server (a source with this driver). "
        "Nothing is sent.",
    )

    def files(self) -> tuple[str, ...]:
        proxy_password = None if self.proxy is None else self.proxy.password_file
        named = (self.ca, self.cert, self.key_file, self.secret_file, self.signing_key, proxy_password)
        return (*(file for file in named if file is not None), *self.packages)

    def place(self) -> str | None:
        return None if self.url is None else f"fhir {self.url.host}"

    def probe_target(self) -> ProbeTarget | None:
        if self.url is None:
            return None
        files = self.ca, self.cert, self.key_file
        return ProbeTarget(
            self.url.host.host, self.url.host.port, self.url.scheme == "https", files, proxy=self.proxy
        )

    def at_once(self) -> int:
        return self.connections

    def problems(self) -> Iterable[Problem]:
        yield from super().problems()
        if self.serve:
            for name in sorted(
                self.model_fields_set - {"driver", "max_bytes", "optional", "refused", "serve"}
            ):
                key = type(self).model_fields[name].alias or name
                yield Problem(
                    (key,), f"{key} together with serve", "only one of them, because serve sends nothing"
                )
            return
        if self.url is None:
            yield Problem(
                (), "no url", "url with the server's address, or serve: true for the gateway's own server"
            )
        if (self.cert is None) is not (self.key_file is None):
            yield Problem((), "only one of cert and key_file", "both or neither")
        for name in ("packages", "profiles"):
            if self.validation == "none" and getattr(self, name):
                yield Problem((name,), f"{name} without validate", "validate: refuse, or report")
        yield from proxy_problems(self.proxy)
        yield from self._login_problems()

    def _login_problems(self) -> Iterable[Problem]:
        secrets = [name for name in ("secret_file", "signing_key") if getattr(self, name) is not None]
        if self.client is None:
            for name in ("secret_file", "signing_key", "key_id", "scopes", "token_url"):
                if name in self.model_fields_set:
                    yield Problem((name,), f"{name} without client", "client with the gateway's client ID")
            return
        if len(secrets) != 1:
            found = "secret_file and signing_key" if secrets else "client without credentials"
            yield Problem((), found, "either secret_file or signing_key")
        has_remote_proxy = self.proxy is not None and self.proxy.address.host not in LOOPBACK_HOSTS
        for name in ("url", "token_url"):
            address = getattr(self, name)
            if address is not None and (
                not is_private(address) or (has_remote_proxy and address.scheme == "http")
            ):
                yield Problem((name,), f"{address}, which would send the token unencrypted", "https://")


def is_private(address: WebAddress) -> bool:
    """Return whether traffic to this address is safe from eavesdropping: it uses HTTPS or stays
    on this host.
    """
    return address.scheme == "https" or address.host.host in LOOPBACK_HOSTS


MODELS: Final = DocumentModels(source=FhirSource, destination=FhirDestination)
