"""What users write of FHIR servers: those that get resources, and the gateway's own."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Annotated, Any, Final, Literal

from pydantic import Field, PlainValidator, WithJsonSchema

from drivers.fhir.rest.address import WebAddress, read_address
from drivers.fhir.server.search_parameters import PARAMETERS
from gateway.config.document_models import DestinationModel, ProbeTarget, SourceModel, Texts
from gateway.config.kinds import DocumentModels
from gateway.config.networks import NetworkField
from gateway.config.scalars import choice, shown
from gateway.config.secret_marks import SecretInUrl
from gateway.config.values import Duration, FileRef, Host, HostPort, Size, Text, fault
from gateway.core.errors import Problem

PORT: Final = 8443
TYPE: Final = "fhir"
HERE: Final = frozenset({"localhost", "127.0.0.1", "::1"})


def _resource_types(value: object) -> tuple[str, ...]:
    """One, or a list of them."""
    names = value if isinstance(value, list | tuple) else [value]
    for name in names:
        if not isinstance(name, str) or name not in PARAMETERS:
            raise fault(shown(name), choice(str(name), PARAMETERS))
    return tuple(names)


_TYPE: Final = {"enum": [*PARAMETERS]}
ResourceTypes = Annotated[
    Any,  # tuple[str, ...], as `FileChanges`
    PlainValidator(_resource_types),
    WithJsonSchema({"anyOf": [_TYPE, {"type": "array", "items": _TYPE}]}),
]
Address = Annotated[
    Any,  # WebAddress, which `read_address` makes of a text
    PlainValidator(lambda value: value if isinstance(value, WebAddress) else read_address(value)),
    WithJsonSchema({"type": "string", "pattern": "^https?://"}),
    SecretInUrl(),
]


class FhirSource(SourceModel):
    """A FHIR server for what the gateway holds. Resources that others write there become documents."""

    driver: Literal["fhir"] = Field(description="The kind of the source.")
    type: Literal["fhir"] = Field(TYPE, description="Always fhir.")
    listen: Annotated[HostPort, Host(default_port=PORT, port_low=0)] = Field(
        description=f"Address and port to listen on: `0.0.0.0` for all; without a port {PORT}."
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
        description="File with the issuer's public keys (JWK set). Default: the issuer is asked for them.",
    )
    audience: Text = Field(
        min_length=1,
        description="Audience that tokens must have (`aud`): usually the address of this server.",
    )
    write: ResourceTypes = Field(
        (),
        description="Types of resources that callers may create and update, if their token says so too. "
        "Default: none.",
    )
    packages: list[Annotated[str, FileRef()]] = Field(
        default_factory=list,
        description="FHIR packages (.tgz) with profiles and codes for validating written resources.",
    )
    profiles: list[Text] = Field(
        default_factory=list,
        description="Profiles that each written resource of their type has to follow, as URLs.",
    )
    keep_ns: Annotated[int, Duration("1h")] = Field(
        "30d",
        validate_default=True,
        alias="keep",
        description="How long a resource is shown after it has changed last.",
    )
    # Limit (FHIR): All resources that the FHIR server shows.
    # Beyond: The oldest are deleted.
    # Key: `max` of the source
    max_bytes: Annotated[int, Size("1MB")] = Field(
        "1GB",
        validate_default=True,
        alias="max",
        description="Largest size of all resources that are shown. Above it the oldest ones go.",
    )
    allow: list[NetworkField] = Field(
        default_factory=list, description="Networks from which callers may connect. Default: all."
    )
    connections: int = Field(64, ge=1, le=1024, description="Most connections at once.")
    connections_per_peer: int | None = Field(
        None, ge=1, description="Most connections from one address. Default: all, until others need room."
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
                yield Problem(("issuer",), shown(self.issuer), "an address with https://, or keys_file")


class FhirDestination(DestinationModel):
    """A FHIR server that gets every resource until it has answered, or the gateway's own."""

    driver: Literal["fhir"] = Field(description="The kind of the destination.")
    url: Address = Field(
        None, description="Address of the server: `https://fhir.clinic.example/r4`. Needed without `serve`."
    )
    write: Literal["create", "update"] = Field(
        "create",
        description="create: each resource is a new one; update: it replaces the one with its id, or else "
        "with its identifier.",
    )
    conflict: Literal["overwrite", "refuse"] = Field(
        "overwrite",
        description="With `write: update`, what happens if the server has a newer version than the document "
        "names. overwrite: it is replaced; refuse: the document is refused.",
    )
    connections: int = Field(
        1,
        ge=1,
        le=64,
        description="Connections to the server, each with one resource under way. Above 1, resources can "
        "overtake each other.",
    )
    timeout_ns: Annotated[int, Duration("100ms", "1h")] = Field(
        "30s",
        validate_default=True,
        alias="timeout",
        description="Longest wait for an answer. Then the same resource is sent again, after a pause.",
    )
    ca: Annotated[str, FileRef()] | None = Field(
        None,
        description="CA certificates that verify the server and `token_url` (PEM). Default: the system's.",
    )
    cert: Annotated[str, FileRef()] | None = Field(
        None, description="The gateway's certificate (PEM), for servers that want one."
    )
    key_file: Annotated[str, FileRef(secret=True)] | None = Field(
        None, description="Private key of this certificate (PEM)."
    )
    client: Text | None = Field(
        None,
        description="The name under which the authorization server knows this gateway (client_id). Default: "
        "no token is needed.",
    )
    secret_file: Annotated[str, FileRef(secret=True)] | None = Field(
        None, description="File with the secret of this client, or credential:NAME."
    )
    signing_key: Annotated[str, FileRef(secret=True)] | None = Field(
        None,
        description="Instead of a secret: private key (PEM) with which the gateway authenticates, as in "
        "SMART Backend Services: P-384 for ES384, or RSA for RS384.",
    )
    key_id: Text = Field("", description="Name of this key at the authorization server (`kid`).")
    scopes: Texts = Field(("system/*.write", "system/*.read"), description="Scopes to request for a token.")
    token_url: Address = Field(
        None,
        description="Where tokens are issued. Default: from the SMART configuration of the FHIR server.",
    )

    validation: Literal["none", "report", "refuse"] = Field(
        "none",
        alias="validate",
        description="Whether resources are validated before they are sent. refuse: one with errors is not "
        "sent and counts as refused; report: it is sent, and each kind of error is logged once.",
    )
    packages: list[Annotated[str, FileRef()]] = Field(
        default_factory=list,
        description="FHIR packages (.tgz) with profiles and codes for validating resources.",
    )
    profiles: list[Text] = Field(
        default_factory=list,
        description="Profiles that each resource of their type has to follow, as URLs.",
    )

    serve: bool = Field(
        False,
        description="Keep the resources in the gateway, for its own FHIR server (a source with this "
        "driver). Nothing is sent.",
    )

    def files(self) -> tuple[str, ...]:
        named = (self.ca, self.cert, self.key_file, self.secret_file, self.signing_key)
        return (*(file for file in named if file is not None), *self.packages)

    def place(self) -> str | None:
        return None if self.url is None else f"fhir {self.url.host}"

    def probe_target(self) -> ProbeTarget | None:
        if self.url is None:
            return None
        files = self.ca, self.cert, self.key_file
        return ProbeTarget(self.url.host.host, self.url.host.port, self.url.scheme == "https", files)

    def at_once(self) -> int:
        return self.connections

    def problems(self) -> Iterable[Problem]:
        yield from super().problems()
        if self.serve:
            for name in sorted(self.model_fields_set - {"driver", "max_bytes", "refused", "serve"}):
                key = type(self).model_fields[name].alias or name
                yield Problem((key,), f"{key} together with serve", "one of them: nothing is sent")
            return
        if self.url is None:
            yield Problem((), "no url", "url: of the server, or serve: true for the gateway's own")
        if (self.cert is None) is not (self.key_file is None):
            yield Problem((), "cert or key_file alone", "both or none of them")
        for name in ("packages", "profiles"):
            if self.validation == "none" and getattr(self, name):
                yield Problem((name,), f"{name} without validate", "validate: refuse, or report")
        yield from self._wrong_login()

    def _wrong_login(self) -> Iterable[Problem]:
        secrets = [name for name in ("secret_file", "signing_key") if getattr(self, name) is not None]
        if self.client is None:
            for name in ("secret_file", "signing_key", "key_id", "scopes", "token_url"):
                if name in self.model_fields_set:
                    yield Problem((name,), f"{name} without client", "client: the name of the gateway there")
            return
        if len(secrets) != 1:
            found = "secret_file and signing_key" if secrets else "client alone"
            yield Problem((), found, "one of secret_file and signing_key")
        for name in ("url", "token_url"):
            address = getattr(self, name)
            if address is not None and not is_private(address):
                yield Problem(
                    (name,), f"{address}, where anybody on the way could read the token", "https://"
                )


def is_private(address: WebAddress) -> bool:
    """Whether nobody on the way can read what is sent there."""
    return address.scheme == "https" or address.host.host in HERE


MODELS: Final = DocumentModels(source=FhirSource, destination=FhirDestination)
