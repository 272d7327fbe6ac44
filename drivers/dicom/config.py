"""The configuration models of DICOM sources and destinations."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from typing import Annotated, Any, ClassVar, Final, Literal, Self

from pydantic import BeforeValidator, Field, PlainValidator, PrivateAttr, WithJsonSchema

from drivers.dicom.wire.terms import PROCEDURE_STEP
from drivers.dicom.worklist.attributes import KNOWN
from gateway.config.document_models import DestinationModel, ProbeTarget, SourceModel, Texts
from gateway.config.form_hints import FormHints
from gateway.config.keys.networks import AllowField, Network, read_network
from gateway.config.keys.tls_keys import TlsKeys
from gateway.config.kinds import DocumentModels
from gateway.config.model import Model
from gateway.config.parsing.scalars import choice, format_value
from gateway.config.plugins.installing import missing_library
from gateway.config.values import Duration, Host, HostPort, fault
from gateway.core.documents.document_envelope import CALLED_AE, CALLING_AE, SENDER_ADDRESS
from gateway.core.errors import Problem

PORT: Final = 11112  # registered with IANA; port 104 requires root
TYPE: Final = "dicom"
_CODECS: Final = (  # module and package
    ("gdcm", "python-gdcm"),
    ("pylibjpeg", "pylibjpeg"),
    ("openjpeg", "pylibjpeg-openjpeg"),
    ("numpy", "numpy"),
)


def missing_codecs() -> tuple[str, str] | None:
    """Return the found and expected texts for the first library that decompression lacks, if any."""
    lacks = (missing_library(module, package=name, extra="dicom-codecs") for module, name in _CODECS)
    return next(filter(None, lacks), None)


def _title(value: object) -> object:
    """Validate an AE title (PS3.5, 6.2)."""
    text = value.strip() if isinstance(value, str) else ""
    if not text or len(text) > 16 or not text.isascii() or not text.isprintable() or "\\" in text:
        raise fault(format_value(value), "an AE title of at most 16 characters, such as CT1")
    return text


Title = Annotated[str, BeforeValidator(_title)]


def _caller_origin(value: object) -> Network | str:
    """Parse a caller's network or certificate name. The last label of a name starts with a letter."""
    if isinstance(value, str) and _NAME.fullmatch(value):
        return value
    return read_network(value)


_NAME: Final = re.compile(r"(?:[\w-]+\.)*[A-Za-z][\w-]*")
CallerOrigin = Annotated[Any, PlainValidator(_caller_origin), WithJsonSchema({"type": "string"})]


def _keyword(value: object) -> object:
    if value not in KNOWN:
        raise fault(format_value(value), choice(str(value), KNOWN))
    return value


Keyword = Annotated[str, BeforeValidator(_keyword)]


class DicomSource(TlsKeys, SourceModel):
    """A source that receives images and other objects from modalities and archives (C-STORE) and responds to
    C-ECHO.
    """

    form_hints: ClassVar[FormHints] = FormHints(
        title="DICOM", common=("listen", "title", "callers", "allow"), labels={"title": "AE title"}
    )

    needed: ClassVar[tuple[str, ...]] = ("ca", "cert", "key_file")

    driver: Literal["dicom"] = Field(description="The driver of the source.")
    type: Literal["dicom"] = Field(TYPE, description="Always dicom.")
    listen: Annotated[HostPort, Host(default_port=PORT, port_low=0)] = Field(
        description="Address and port to listen on; `0.0.0.0` for all interfaces. The default port "
        f"is {PORT}."
    )
    title: Title | None = Field(
        None, description="The gateway's called AE title. Default: any title is accepted."
    )
    callers: dict[Title, list[CallerOrigin]] = Field(
        default_factory=dict,
        description="Allowed senders: AE titles with their networks, `{CT1: [10.0.3.7]}`. With TLS, a DNS "
        "name in the sender's certificate can replace a network. Default: any AE title.",
    )
    allow: AllowField = Field(
        default_factory=list,
        description="Addresses or networks that may connect, or `any`. Required without `callers`, if other "
        "machines can send without a certificate.",
    )
    # Limit (DICOM): Associations at a source.
    # Beyond: The association is rejected as transient.
    # Key: `associations` of the source
    associations: int = Field(20, ge=1, le=256, description="Maximum number of concurrent associations.")
    # Limit (DICOM): Associations from one address.
    # Beyond: The new connection is refused.
    # Key: `per_caller` of the source
    per_caller: int = Field(
        5,
        ge=1,
        le=256,
        description="Maximum number of associations from one address, so that no caller can lock out "
        "the others.",
    )
    query: dict[Title, list[CallerOrigin]] = Field(
        default_factory=dict,
        description="Callers that may query and retrieve stored objects (C-FIND, C-GET, C-MOVE), in the "
        "format of `callers`. Default: none.",
    )
    move_to: dict[Title, Annotated[HostPort, Host(default_port=PORT)]] = Field(
        default_factory=dict,
        description="Allowed C-MOVE destinations: AE titles with their addresses. Default: none.",
    )
    report_to: dict[Title, Annotated[HostPort, Host(default_port=PORT)]] = Field(
        default_factory=dict,
        description="Where to send storage commitment reports after a modality has closed its association: "
        "AE titles with their addresses.",
    )
    commit_within_ns: Annotated[int, Duration("1s", "7d")] = Field(
        "1h",
        validate_default=True,
        alias="commit_within",
        description="Time allowed for an archive to commit before modalities get a failure report.",
    )
    worklist: dict[Title, list[CallerOrigin]] = Field(
        default_factory=dict,
        description="Modalities that may query the worklist and report performed procedure steps, in the "
        "format of `callers`. Default: none.",
    )
    timeout_ns: Annotated[int, Duration("1s", "1h")] = Field(
        "60s",
        validate_default=True,
        alias="timeout",
        description="Idle timeout: an association is closed after this time without data.",
    )

    def envelope(self) -> dict[str, str | None]:
        return {SENDER_ADDRESS: None, CALLING_AE: None, CALLED_AE: self.title}

    def place(self) -> str | None:
        return f"dicom {self.listen}" if self.listen.port else None

    def unauthenticated_address(self) -> HostPort | None:
        return None if self.transport == "tls" or self.callers or self.allow else self.listen

    def problems(self) -> Iterable[Problem]:
        yield from super().problems()
        if lack := missing_library("pynetdicom", package="pynetdicom", extra="dicom"):
            yield Problem(("driver",), *lack)
        if self.move_to and not self.query:
            yield Problem(
                ("move_to",), "move_to without query", "query: with the callers that may use C-MOVE"
            )
        for key in ("callers", "query", "worklist") if self.transport == "tcp" else ():
            for title, origins in getattr(self, key).items():
                if names := [origin for origin in origins if isinstance(origin, str)]:
                    yield Problem((key, title), f"the certificate name {names[0]}", "transport: tls")


class WorklistKeys(Model):
    """Settings for turning orders into worklist entries."""

    keep_ns: Annotated[int, Duration("1h")] = Field(
        "7d",
        validate_default=True,
        alias="keep",
        description="How long an entry is kept after its scheduled day, or after the last message about it "
        "if that is later.",
    )
    places: dict[Keyword, Texts] = Field(
        default_factory=dict,
        description="Site-specific field paths of attributes in the orders: `{ScheduledStationAETitle: "
        "ZPS-3}`. If several paths are given, the first that has a value is used.",
    )


class FetchKeys(Model):
    """Settings for which studies are fetched and where they are sent."""

    move_to: Title | None = Field(
        None,
        description="AE title, as configured in the archive, to which it sends the studies (C-MOVE). "
        "Default: they are retrieved into the gateway's own DICOM source (C-GET).",
    )
    studies: int = Field(
        3, ge=1, le=1000, description="Maximum number of studies per request. The newest are fetched."
    )
    modalities: Texts = Field(
        (), description="Only studies with one of these modalities: `[CT, MR]`. Default: all."
    )


class DicomDestination(TlsKeys, DestinationModel):
    """An archive, to which each object is sent until it is confirmed, or the worklist, which
    receives orders.
    """

    form_hints: ClassVar[FormHints] = FormHints(
        title="DICOM",
        common=("host", "title", "calling"),
        labels={"title": "Called AE title", "calling": "Calling AE title"},
    )

    driver: Literal["dicom"] = Field(description="The driver of the destination.")
    host: Annotated[HostPort, Host(default_port=PORT)] = Field(  # type: ignore[assignment]  # see `problems`
        None,
        description=f"Address of the archive. The default port is {PORT}. Required unless `worklist` is set.",
    )
    title: Title = Field(  # type: ignore[assignment]  # as above
        None, description="AE title of the archive. Required unless `worklist` is set."
    )
    calling: Title = Field(
        "GATEWAY", description="The gateway's calling AE title, as configured in the archive."
    )
    timeout_ns: Annotated[int, Duration("1s", "1h")] = Field(
        "60s",
        validate_default=True,
        alias="timeout",
        description="Timeout for a response, and for the archive to accept more data.",
    )
    commit: bool = Field(
        False,
        description="Keep each object queued until the archive has also committed to storing it (storage "
        "commitment).",
    )
    commit_within_ns: Annotated[int, Duration("1s", "30d")] = Field(
        "1d",
        validate_default=True,
        alias="commit_within",
        description="Time allowed for the archive to commit before the object is resent.",
    )
    deidentify: bool = Field(
        False,
        description="De-identify objects (PS3.15, basic profile). Objects that cannot be de-identified are "
        "rejected.",
    )
    decompress: bool = Field(
        False,
        description="Decompress an object if the archive does not accept its transfer syntax. Needs the "
        "extra `dicom-codecs`.",
    )
    procedure_steps: bool = Field(
        False,
        description="Send the performed procedure steps that modalities report (N-CREATE, N-SET) instead "
        "of images.",
    )
    fetch: FetchKeys | None = Field(
        None,
        description="For each new order (HL7 v2) routed here, fetch the patient's prior studies from this "
        "archive instead of sending anything. Use `{}` for the defaults.",
    )
    worklist: WorklistKeys | None = Field(
        None,
        description="Enter orders (HL7 v2) routed here in the gateway's worklist, which DICOM sources serve "
        "to modalities, instead of sending anything. Use `{}` for the defaults.",
    )
    _site_zone: str | None = PrivateAttr(None)

    @property
    def site_zone(self) -> str | None:
        """The time zone of the worklist, if `gateway: time_zone` is set."""
        return self._site_zone

    def with_site_zone(self, time_zone: str | None) -> Self:
        if self.worklist is None:
            return self
        model = self.model_copy()
        model._site_zone = time_zone  # noqa: SLF001 - a copy of this model
        return model

    def place(self) -> str | None:
        return f"dicom {self.host}" if self.worklist is None else None

    def probe_target(self) -> ProbeTarget | None:
        if self.worklist is not None:
            return None
        files = self.ca, self.cert, self.key_file
        return ProbeTarget(self.host.host, self.host.port, self.transport == "tls", files)

    def required_fields(self) -> Mapping[str, tuple[str, ...]]:
        if self.fetch is not None or self.worklist is not None:
            return {}
        return {"SOPClassUID": (PROCEDURE_STEP if self.procedure_steps else f"!{PROCEDURE_STEP}",)}

    def discards_edit(self, path: str, *, each: str) -> str:
        from drivers.dicom.confidentiality import is_discarded

        return "deidentify" if self.deidentify and is_discarded(path, each=each) else ""

    def order_field_paths(self) -> Iterable[tuple[tuple[str, ...], str]]:
        """Return the configured order field paths with their keys.

        See `DestinationModel.order_field_paths`.
        """
        paths = {} if self.worklist is None else self.worklist.places
        return [(("worklist", "places", name), path) for name, texts in paths.items() for path in texts]

    def problems(self) -> Iterable[Problem]:
        yield from super().problems()
        if lack := missing_library("pynetdicom", package="pynetdicom", extra="dicom"):
            yield Problem(("driver",), *lack)
        if self.decompress and (lack := missing_codecs()):
            yield Problem(("decompress",), *lack)
        present = [name for name in ("host", "title") if getattr(self, name) is not None]
        if self.worklist is None:
            for name in [key for key in ("host", "title") if key not in present]:
                yield Problem((), f"no {name}", f"the archive's {name}, or worklist: {{}} for orders")
        kinds = {
            "worklist": self.worklist,
            "fetch": self.fetch,
            "procedure_steps": self.procedure_steps or None,
        }
        others = [name for name, setting in kinds.items() if setting is not None]
        for name in others[1:]:
            yield Problem(
                (name,), f"{name} together with {others[0]}", "only one of them: use two destinations"
            )
        for name in ("commit", "deidentify", "decompress"):
            if others and getattr(self, name):
                yield Problem(
                    (name,),
                    f"{name} together with {others[0]}",
                    "only one of them: this destination receives no images",
                )
        for name in present if self.worklist is not None else ():
            yield Problem(
                (name,),
                f"{name} together with worklist",
                "only one of them: the worklist is local to the gateway",
            )


MODELS: Final = DocumentModels(source=DicomSource, destination=DicomDestination)
