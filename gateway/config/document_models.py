"""Configuration models for documents: routes, and the settings common to all sources and destinations."""

from __future__ import annotations

import hashlib
import json
from collections.abc import Callable, Iterable, Mapping
from typing import Annotated, ClassVar, Final, Generic, Literal, NamedTuple, Self, TypeVar

import msgspec
from pydantic import Field

from gateway.config.document_edits import EditStep, LookupTables, TableColumns
from gateway.config.document_edits import Texts as Texts  # noqa: PLC0414 - plug-ins import it from here
from gateway.config.form_hints import FormHints
from gateway.config.keys.patients import PatientsSection
from gateway.config.keys.proxy import HttpProxy
from gateway.config.mapfiles.documents import DocumentMap
from gateway.config.model import Model
from gateway.config.models import TimeZone
from gateway.config.values import HostPort, Size
from gateway.core.documents.document_envelope import DECLARATIONS, SENDER_ADDRESS

ANY_FILE: Final = "file"
"""Document type for opaque files, whose content is not parsed."""
UPLINK: Final = "uplink"
"""The `driver` value of a source or destination that is an uplink."""
PATIENTS: Final = "patients"
"""Name and `driver` of the destination that tracks patient locations from ADT messages."""


class ProbeTarget(NamedTuple):
    """The address or folder with which to test whether a destination is reachable."""

    host: str = ""
    port: int = 0
    has_tls: bool = False
    files: tuple[str | None, str | None, str | None] = (None, None, None)  # ca, cert and key_file
    folder: str = ""
    proxy: HttpProxy | None = None


class RouteEndpoint(Model):
    """Base class of document sources and destinations."""

    def files(self) -> tuple[str, ...]:
        """Return the files that this source or destination uses.

        A reload restarts it if their content has changed.
        """
        return ()

    def place(self) -> str | None:
        """Return a comparable identifier of the location, which only one source may read from, or None if
        there is no restriction.

        A destination must not have the same location as a source, because documents would loop.
        """
        return None


class SourceModel(RouteEndpoint):
    """Settings common to the document sources of all drivers."""

    driver: str = Field(description="The driver of the source.")
    type: str = Field(
        ANY_FILE,
        description="Document type: json, a type that a driver supports, or file for any content. Routes can "
        "only inspect documents of a known type.",
    )
    time_zone: TimeZone | None = Field(
        None,
        description="Time zone of the sender's clock, such as Europe/Berlin. Maps use it for times without a "
        "zone if the header (MSH-7, TimezoneOffsetFromUTC) has none either. Default: such times are left "
        "without a zone, with a warning.",
    )

    def envelope(self) -> Mapping[str, str | None]:
        """Return the envelope paths that this source can fill, each with its value if that is fixed."""
        return {SENDER_ADDRESS: None}

    def unauthenticated_address(self) -> HostPort | None:
        """Return the listen address, unless a credential is demanded or the settings say who may connect."""
        return None

    def completion(self) -> Callable[[bytes], bytes] | None:
        """Return the function with which this source completes a document before storing it, if any.

        Previews apply it to example files, and edits and maps to documents that were stored without it, so
        it must leave a completed document as it is. It may raise `ValueError`.
        """
        return None


class DestinationModel(RouteEndpoint):
    """Settings common to the document destinations of all drivers."""

    driver: str = Field(description="The driver of the destination.")
    # Limit (Documents): Documents queued for one destination.
    # Beyond: Sources do not accept further documents for it, or it misses them if it is `optional`.
    # Key: `max` of the destination
    max_bytes: Annotated[int, Size("1MB")] = Field(
        "1GB",
        validate_default=True,
        alias="max",
        description="Maximum total size of the documents queued for this destination. Above it, the sources "
        "that route to it are not read, unless it is `optional`.",
    )
    optional: bool = Field(
        default=False,
        description="Keep supplying the other destinations when this one's queue is full. It then misses "
        "documents, which raises an alarm; `gateway documents catch-up` sends those that are still stored.",
    )
    refused: Literal["aside", "hold"] = Field(
        "aside",
        description="What happens when the destination rejects a document: aside (it is dead-lettered and "
        "delivery continues) or hold (the queue is paused until an operator releases it).",
    )

    def with_site_zone(self, time_zone: str | None) -> Self:  # noqa: ARG002 - for subclasses
        """Return the destination with `gateway: time_zone` applied, if it depends on that."""
        return self

    def required_fields(self) -> Mapping[str, tuple[str, ...]]:
        """Return a filter of field path → patterns, like a route's `where`.

        The destination receives only matching documents, regardless of the routes.
        """
        return {}

    def probe_target(self) -> ProbeTarget | None:
        """Return the target to probe before and after a configuration change, or None if there is nothing to
        probe.
        """
        return None

    def discards_edit(self, path: str, *, each: str) -> str:  # noqa: ARG002 - for subclasses
        """Return the key of the setting that discards what an edit writes to a path, or an empty string.

        Raises `ValueError` if the path is invalid.
        """
        return ""

    def at_once(self) -> int:
        """Return the number of documents delivered concurrently. Above 1, they may arrive out of order."""
        return 1

    def order_field_paths(self) -> Iterable[tuple[tuple[str, ...], str]]:
        """Return (configuration path, document field path) for each field that is looked up in orders."""
        return ()


class DocumentRoute(Model):
    """Which documents go to which destinations. Every matching route applies."""

    form_hints: ClassVar[FormHints] = FormHints(
        refers={"to": ("destination", "uplink"), "from": ("source",), "map": ("document map",)},
        common=("from", "to", "map", "edit"),
        ordered=("edit",),
    )

    to: Texts = Field(
        description="Names of destinations, or of MQTT uplinks on which the output of `map` is published."
    )
    sources: Texts = Field(None, alias="from", description="Names of sources. Default: all.")
    type: Texts = Field(None, description="Document types. Default: all.")
    where: dict[str, Texts] = Field(
        default_factory=dict,
        description="Values that the document must have at these field paths: `{MSH-9.1: [ADT, ORM], MSH-4: "
        "LAB*}`. `*` matches any text, and a leading `!` negates. The paths `$sender_address` (addresses "
        "or ranges), `$calling_ae` and `$called_ae` refer to the connection.",
    )
    map: str | None = Field(
        None,
        min_length=1,
        max_length=128,
        description="Name of a map whose output is sent instead of the document. Documents that the map does "
        "not apply to do not take this route.",
    )
    edit: list[EditStep] | None = Field(
        None,
        min_length=1,
        description="Steps that change fields of the document before it is sent or mapped. Everything else "
        "stays as it is, and so does the stored original.",
    )
    whole_reports: bool = Field(
        default=False,
        description="Declares that the sender repeats all results in each version of a report. The included "
        "maps then withdraw the results that a version omits.",
    )
    complete_lists: bool = Field(
        default=False,
        description="Declares that the sender's ADT messages list all allergies or insurers of a patient, or "
        "all diagnoses of a visit, if they list any. With a map that carries them, those that a later "
        "list omits end.",
    )
    result_category: Literal["laboratory", "vital-signs", "imaging", "procedure", "exam", "survey"] | None = (
        Field(
            None,
            description="The category that the included maps give a result if neither its code nor "
            "its order states one.",
        )
    )
    ucum_units: bool = Field(
        default=False,
        description="Makes the included maps write the MDC units of vital signs as UCUM, which the "
        "standard profiles require. The numbers stay the same.",
    )

    @property
    def declarations(self) -> frozenset[str]:
        """The keys that declare something about the sender and are set, as `name` or `name=text`."""
        values = ((name, getattr(self, name)) for name in DECLARATIONS)
        return frozenset(name if value is True else f"{name}={value}" for name, value in values if value)

    @property
    def edit_id(self) -> str:
        """A digest that identifies the steps of `edit`, or an empty string if there are none."""
        if not self.edit:
            return ""
        steps = [step.model_dump(by_alias=True, exclude_defaults=True) for step in self.edit]
        return hashlib.sha256(json.dumps(steps).encode()).hexdigest()[:16]

    def carried_sources(self, sources: Mapping[str, EndpointSpec[SourceModel]]) -> list[str]:
        """Return the names of the sources whose documents can take this route."""
        return [
            name
            for name, source in sources.items()
            if name in (self.sources or (name,)) and source.model.type in (self.type or (source.model.type,))
        ]

    def carried_types(self, sources: Mapping[str, EndpointSpec[SourceModel]]) -> list[str]:
        """Return the types of the documents that can take this route."""
        return sorted({sources[name].model.type for name in self.carried_sources(sources)})


EndpointModel = TypeVar("EndpointModel", bound=RouteEndpoint)


class EndpointSpec(msgspec.Struct, Generic[EndpointModel], frozen=True, kw_only=True):
    """One source or destination."""

    name: str
    driver: str
    model: EndpointModel
    files: tuple[str, ...] = ()  # digests of the content of the files that it uses


class DocumentsSpec(msgspec.Struct, frozen=True, kw_only=True):
    """The validated `documents` section."""

    keep_ns: int
    max_bytes: int
    sources: dict[str, EndpointSpec[SourceModel]]
    destinations: dict[str, EndpointSpec[DestinationModel]]
    routes: tuple[DocumentRoute, ...]
    maps: dict[str, DocumentMap] = {}  # the maps that routes refer to, by name
    tables: LookupTables = {}  # the tables that edits refer to
    unusable_tables: frozenset[TableColumns] = frozenset()  # empty in `tables`; their documents wait
    gateway: str = ""  # gateway name, which maps can include in their output
    site: str = ""
    patients: PatientsSection | None = None
    readers: tuple[str, ...] = ()  # users who may view the content of documents
    systems: Mapping[str, str] = {}  # names in messages → addresses

    def without_text(self) -> DocumentsSpec:
        """Return a copy without the maps' source text, like `Site.without_text`."""
        return msgspec.structs.replace(
            self, maps={name: document_map.without_text() for name, document_map in self.maps.items()}
        )
