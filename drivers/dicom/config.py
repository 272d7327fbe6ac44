"""What users write of DICOM: where images come in, and where they go."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from typing import Annotated, Any, ClassVar, Final, Literal

from pydantic import BeforeValidator, Field, PlainValidator, WithJsonSchema

from drivers.dicom.wire.terms import PROCEDURE_STEP
from drivers.dicom.worklist.attributes import KNOWN
from gateway.config.document_models import DestinationModel, ProbeTarget, SourceModel, Texts
from gateway.config.installing import lacking
from gateway.config.kinds import DocumentModels
from gateway.config.model import Model
from gateway.config.networks import Network, read_network
from gateway.config.scalars import choice, shown
from gateway.config.tls_keys import TlsKeys
from gateway.config.values import Duration, Host, HostPort, fault
from gateway.core.errors import Problem

PORT: Final = 11112  # IANA dicom; 104 needs the rights of root
TYPE: Final = "dicom"


def _title(value: object) -> object:
    """PS3.5, 6.2: AE."""
    text = value.strip() if isinstance(value, str) else ""
    if not text or len(text) > 16 or not text.isascii() or not text.isprintable() or "\\" in text:
        raise fault(shown(value), "an AE title of at most 16 characters, such as CT1")
    return text


Title = Annotated[str, BeforeValidator(_title)]


def _place(value: object) -> Network | str:
    """A name in a certificate ends with letters, and an address does not."""
    if isinstance(value, str) and _NAME.fullmatch(value):
        return value
    return read_network(value)


_NAME: Final = re.compile(r"(?:[\w-]+\.)*[A-Za-z][\w-]*")
Place = Annotated[Any, PlainValidator(_place), WithJsonSchema({"type": "string"})]


def _keyword(value: object) -> object:
    if value not in KNOWN:
        raise fault(shown(value), choice(str(value), KNOWN))
    return value


Keyword = Annotated[str, BeforeValidator(_keyword)]


class DicomSource(TlsKeys, SourceModel):
    """Images and other objects that modalities and archives send (C-STORE), and answers to their C-ECHO."""

    needed: ClassVar[tuple[str, ...]] = ("ca", "cert", "key_file")

    driver: Literal["dicom"] = Field(description="The kind of the source.")
    type: Literal["dicom"] = Field(TYPE, description="Always dicom.")
    listen: Annotated[HostPort, Host(default_port=PORT, port_low=0)] = Field(
        description=f"Address and port to listen on: `0.0.0.0` for all; without a port {PORT}."
    )
    title: Title | None = Field(
        None, description="AE title by which the gateway is called. Default: any title will do."
    )
    callers: dict[Title, list[Place]] = Field(
        default_factory=dict,
        description="Who may send: AE titles with the networks from which they call, `{CT1: [10.0.3.7]}`, or "
        "with DNS names in their certificates, `{CT1: [ct1.clinic.example]}`. Default: anybody.",
    )
    # Limit (DICOM): Associations at a source.
    # Beyond: The association is rejected as transient.
    # Key: `associations` of the source
    associations: int = Field(20, ge=1, le=256, description="Most callers at once.")
    # Limit (DICOM): Associations of one address.
    # Beyond: The new connection is refused.
    # Key: `per_caller` of the source
    per_caller: int = Field(
        5, ge=1, le=256, description="Most associations of one address, so that none shuts out the others."
    )
    query: dict[Title, list[Place]] = Field(
        default_factory=dict,
        description="Who may search and fetch objects that are still there (C-FIND, C-GET, C-MOVE), as "
        "`callers`. Default: nobody.",
    )
    move_to: dict[Title, Annotated[HostPort, Host(default_port=PORT)]] = Field(
        default_factory=dict,
        description="Where C-MOVE may send objects: AE titles with their addresses. Default: nowhere.",
    )
    report_to: dict[Title, Annotated[HostPort, Host(default_port=PORT)]] = Field(
        default_factory=dict,
        description="Where storage commitment reports go after a modality has closed its association: AE "
        "titles with their addresses.",
    )
    commit_within_ns: Annotated[int, Duration("1s", "7d")] = Field(
        "1h",
        validate_default=True,
        alias="commit_within",
        description="How long an archive may take to commit, before modalities get a failure report.",
    )
    worklist: dict[Title, list[Place]] = Field(
        default_factory=dict,
        description="Modalities that may ask for the worklist and report what they perform, as `callers`. "
        "Default: none.",
    )
    timeout_ns: Annotated[int, Duration("1s", "1h")] = Field(
        "60s",
        validate_default=True,
        alias="timeout",
        description="An association is ended after this time without data.",
    )

    def place(self) -> str | None:
        return f"dicom {self.listen}" if self.listen.port else None

    def problems(self) -> Iterable[Problem]:
        yield from super().problems()
        if lack := lacking("pynetdicom", package="pynetdicom", extra="dicom"):
            yield Problem(("driver",), *lack)
        if self.move_to and not self.query:
            yield Problem(("move_to",), "move_to without query", "query: who may have objects sent there")
        for key in ("callers", "query", "worklist") if self.transport == "tcp" else ():
            for title, places in getattr(self, key).items():
                if names := [one for one in places if isinstance(one, str)]:
                    yield Problem((key, title), f"{names[0]}, a name in a certificate", "transport: tls")


class WorklistKeys(Model):
    """How orders become entries of the worklist."""

    keep_ns: Annotated[int, Duration("1h")] = Field(
        "7d",
        validate_default=True,
        alias="keep",
        description="How long an entry stays after its day, or after the last message about it if that is "
        "later.",
    )
    places: dict[Keyword, Texts] = Field(
        default_factory=dict,
        description="Where orders of this site have an attribute: `{ScheduledStationAETitle: ZPS-3}`. With "
        "several places, the first that has a value is used.",
    )


class FetchKeys(Model):
    """Which studies are fetched, and who gets them."""

    move_to: Title | None = Field(
        None,
        description="AE title to which the archive sends them (C-MOVE), as the archive knows it. Default: "
        "they come to the gateway's own DICOM source (C-GET).",
    )
    studies: int = Field(3, ge=1, le=1000, description="Most studies for one request: the newest.")
    modalities: Texts = Field(
        (), description="Only studies with one of these modalities: `[CT, MR]`. Default: all."
    )


class DicomDestination(TlsKeys, DestinationModel):
    """An archive that gets every object until it has confirmed it, or the worklist, which gets orders."""

    driver: Literal["dicom"] = Field(description="The kind of the destination.")
    host: Annotated[HostPort, Host(default_port=PORT)] = Field(  # type: ignore[assignment]  # see `problems`
        None, description=f"Address of the archive; without a port {PORT}. Needed without `worklist`."
    )
    title: Title = Field(  # type: ignore[assignment]  # as above
        None, description="AE title of the archive. Needed without `worklist`."
    )
    calling: Title = Field("GATEWAY", description="AE title of the gateway, as the archive knows it.")
    timeout_ns: Annotated[int, Duration("1s", "1h")] = Field(
        "60s",
        validate_default=True,
        alias="timeout",
        description="Longest wait for an answer, or for the archive to read on.",
    )
    commit: bool = Field(
        False,
        description="An object waits until the archive has also committed to keep it (storage commitment).",
    )
    commit_within_ns: Annotated[int, Duration("1s", "30d")] = Field(
        "1d",
        validate_default=True,
        alias="commit_within",
        description="How long the archive may take to commit, before it gets the object again.",
    )
    deidentify: bool = Field(
        False,
        description="Objects are de-identified (PS3.15, basic profile). Those that cannot be are refused.",
    )
    procedure_steps: bool = Field(
        False,
        description="It gets the performed procedure steps that modalities report (N-CREATE, N-SET), and no "
        "images.",
    )
    fetch: FetchKeys | None = Field(
        None,
        description="For each new order (HL7 v2) that comes here, earlier studies of the patient are fetched "
        "from this archive. `{}` will do. Nothing is sent.",
    )
    worklist: WorklistKeys | None = Field(
        None,
        description="Orders (HL7 v2) that come here are entered in the gateway's worklist, which sources of "
        "this driver show to modalities. `{}` will do. Nothing is sent.",
    )

    def place(self) -> str | None:
        return f"dicom {self.host}" if self.worklist is None else None

    def probe_target(self) -> ProbeTarget | None:
        if self.worklist is not None:
            return None
        files = self.ca, self.cert, self.key_file
        return ProbeTarget(self.host.host, self.host.port, self.transport == "tls", files)

    def wanted(self) -> Mapping[str, tuple[str, ...]]:
        if self.fetch is not None or self.worklist is not None:
            return {}
        return {"SOPClassUID": (PROCEDURE_STEP if self.procedure_steps else f"!{PROCEDURE_STEP}",)}

    def order_places(self) -> Iterable[tuple[tuple[str, ...], str]]:
        """As `DestinationModel.order_places`."""
        places = {} if self.worklist is None else self.worklist.places
        return [(("worklist", "places", name), place) for name, texts in places.items() for place in texts]

    def problems(self) -> Iterable[Problem]:
        yield from super().problems()
        if lack := lacking("pynetdicom", package="pynetdicom", extra="dicom"):
            yield Problem(("driver",), *lack)
        given = [name for name in ("host", "title") if getattr(self, name) is not None]
        if self.worklist is None:
            for name in [one for one in ("host", "title") if one not in given]:
                yield Problem((), f"no {name}", f"{name}: of the archive, or worklist: {{}} for orders")
        kinds = {
            "worklist": self.worklist,
            "fetch": self.fetch,
            "procedure_steps": self.procedure_steps or None,
        }
        others = [name for name, found in kinds.items() if found is not None]
        for name in others[1:]:
            yield Problem((name,), f"{name} together with {others[0]}", "one of them: use two destinations")
        for name in ("commit", "deidentify"):
            if others and getattr(self, name):
                yield Problem((name,), f"{name} together with {others[0]}", "one of them: it gets no images")
        for name in given if self.worklist is not None else ():
            yield Problem(
                (name,), f"{name} together with worklist", "one of them: the worklist is in the gateway"
            )


MODELS: Final = DocumentModels(source=DicomSource, destination=DicomDestination)
