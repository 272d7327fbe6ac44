"""`/maps` and `/translate`: preview how maps translate registers and documents, and run their test cases.

Nothing is sent to a device or broker.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, Final, Literal

import msgspec

from gateway.aio.tasks.threads import Worker
from gateway.api.request import ApiError, Request, Response, json_response
from gateway.api.route import Route
from gateway.config.document_models import DocumentsSpec
from gateway.config.files import MAIN_FILE
from gateway.config.mapfiles.document_maps import DocumentMaps
from gateway.config.mapfiles.documents import load_document_map
from gateway.config.mapfiles.maps import Maps, RawData, load_map, once_if_built_in
from gateway.core.documents.document import Document
from gateway.core.errors import ConfigError
from gateway.core.point import Value
from gateway.core.quality import Quality, describe
from gateway.core.role import Role
from gateway.pipeline.maps.device_cases import compile_test_map, run_cases, untested_tags
from gateway.pipeline.maps.document_cases import PatientsOfCase, document_case_failures
from gateway.pipeline.maps.final_values import final_readings
from gateway.pipeline.plan.compiled import CompiledSite
from gateway.pipeline.plan.descriptions import display_value
from gateway.pipeline.plan.documents import document_translator
from gateway.pipeline.plan.estimates.dry_run import DryRun
from gateway.pipeline.plan.kinds import kinds

Kind = Literal["device", "document"]
_EXPECTED: Final = "bytes in hexadecimal, such as '4366 3334', or numbers from 0 to 65535"


class MapView(msgspec.Struct, frozen=True, kw_only=True):
    """A device map or document map that the configuration can use."""

    name: str
    kind: Kind
    about: str
    is_own: bool  # true for this site's custom maps, false for built-in maps
    cases: int
    notes: tuple[str, ...] = ()  # of a device map
    fault: str = ""  # the error, if the map cannot be loaded


class CasesView(msgspec.Struct, frozen=True, kw_only=True):
    """The result of running a map's test cases."""

    name: str
    cases: int
    faults: tuple[str, ...]
    untested: tuple[str, ...]  # tags that no test case covers


class Registers(msgspec.Struct, frozen=True, kw_only=True):
    """Register contents to translate with a map or with a configured device.

    `given` maps each address to hexadecimal bytes or to a list of numbers.
    """

    given: dict[str, str | list[int]]
    map: str = ""
    device: str = ""


class TagReading(msgspec.Struct, frozen=True, kw_only=True):
    """A tag value decoded from the given registers."""

    tag: str
    value: Any
    unit: str
    description: str
    quality: str


class MessageView(msgspec.Struct, frozen=True, kw_only=True):
    """A message that would be published."""

    uplink: str
    topic: str
    payload: str


class Reading(msgspec.Struct, frozen=True, kw_only=True):
    """The tag values and messages that the given registers translate to."""

    tags: tuple[TagReading, ...]
    messages: tuple[MessageView, ...] = ()


class Incoming(msgspec.Struct, frozen=True, kw_only=True):
    """A message on a command topic."""

    topic: str
    payload: str
    uplink: str | None = None


class DriverWrite(msgspec.Struct, frozen=True, kw_only=True):
    """The write that a driver would perform for a command message."""

    tag: str
    value: Any
    sent: tuple[str, ...]  # the request frames, in hexadecimal


class GivenDocument(msgspec.Struct, frozen=True, kw_only=True):
    """A document and the name of the map with which to translate it."""

    map: str
    text: str


class TranslationResource:
    """The `/maps` and `/translate` routes. They run in a worker thread and compile maps as the drivers do."""

    def __init__(self, config_dir: Path, *, compiled: Callable[[], CompiledSite], worker: Worker) -> None:
        """`config_dir` is the configuration directory, which can contain custom maps."""
        self._config_dir: Final = config_dir
        self._compiled: Final = compiled
        self._worker: Final = worker

    def routes(self) -> tuple[Route, ...]:
        """Return the map and translation routes."""

        def route(
            method: str, path: str, work: Callable[[Request], object], summary: str, **more: Any
        ) -> Route:
            async def handle(request: Request) -> Response:
                try:
                    return json_response(await self._worker.run(lambda: work(request)))
                except (ConfigError, ValueError) as error:
                    raise ApiError(422, str(error)) from None

            return Route(method=method, path=path, role=Role.ENGINEER, handle=handle, summary=summary, **more)

        return (
            route("GET", "/maps", self._maps, "List device maps and document maps.", gives=list[MapView]),
            route("POST", "/maps/{name}/cases", self._cases, "Run a map's test cases.", gives=CasesView),
            route(
                "POST",
                "/translate/registers",
                self._registers,
                "Translate register contents into tag values and messages.",
                body=Registers,
                gives=Reading,
            ),
            route(
                "POST",
                "/translate/message",
                self._message,
                "Show what a message on a command topic would write.",
                body=Incoming,
                gives=DriverWrite,
            ),
            route(
                "POST",
                "/translate/document",
                self._document,
                "Translate a document into messages.",
                body=GivenDocument,
                gives=list[MessageView],
            ),
        )

    # Maps

    def _maps(self, _request: Request) -> list[MapView]:
        return [
            *self._list_entries("device", self._device_maps()),
            *self._list_entries("document", self._document_maps()),
        ]

    def _device_maps(self) -> Mapping[str, Path]:
        return Maps.of_site(self._config_dir / MAIN_FILE, kinds().maps).paths

    def _document_maps(self) -> Mapping[str, Path]:
        return DocumentMaps(self._config_dir, kinds().maps).paths

    def _list_entries(self, kind: Kind, paths: Mapping[str, Path]) -> Iterator[MapView]:
        for name, path in paths.items():
            view = MapView(
                name=name, kind=kind, about="", is_own=path.is_relative_to(self._config_dir), cases=0
            )
            try:
                about, cases, notes = (_device_summary if kind == "device" else _document_summary)(path)
            except ConfigError as error:
                yield msgspec.structs.replace(view, fault=str(error).splitlines()[0])
            else:
                yield msgspec.structs.replace(view, about=about, cases=cases, notes=notes)

    def _cases(self, request: Request) -> CasesView:
        name = request.variables["name"]
        if (path := self._device_maps().get(name)) is not None:
            dry_run = compile_test_map(load_map(path))
            failures = [str(failure) for failure in run_cases(dry_run)]
            count, missing = len(dry_run.map.cases), untested_tags(dry_run)
        elif (path := self._document_maps().get(name)) is not None:
            count, failures = document_case_failures(path)
            missing = []
        else:
            raise ApiError(404, f"there is no map {name:.100}")
        return CasesView(name=name, cases=count, faults=tuple(failures), untested=tuple(missing))

    # Translations

    def _registers(self, request: Request) -> Reading:
        body = request.json(Registers)
        if not body.given or bool(body.map) == bool(body.device):
            raise ApiError(400, "expected `given`, and either `map` or `device`")
        registers: dict[str | int, RawData] = {
            address: _parse_registers(data) for address, data in body.given.items()
        }
        if body.device:
            return self._by_device(body.device, registers)
        path = self._device_maps().get(body.map)
        if path is None:
            raise ApiError(404, f"there is no map {body.map:.100}")
        dry_run = compile_test_map(load_map(path))
        readings = final_readings(dry_run.by, dry_run.cases.read_case(dry_run.parts, registers))
        tags = dry_run.device.tags
        return Reading(
            tags=tuple([_reading(tags[tag].point, *readings[tag]) for tag in tags if tag in readings])
        )

    def _by_device(self, device: str, registers: Mapping[str | int, RawData]) -> Reading:
        compiled = self._compiled()
        spec = compiled.site.devices.get(device)
        if spec is None:
            raise ApiError(404, f"there is no device {device:.100}")
        played = DryRun(compiled).run_scans([{device: dict(registers)}])
        readings = played.readings
        return Reading(
            tags=tuple(
                [_reading(tag.point, *readings[name]) for name, tag in spec.tags.items() if name in readings]
            ),
            messages=tuple(
                [
                    _message_view(message.rule.uplink, message.topic, message.payload)
                    for message in played.messages
                ]
            ),
        )

    def _message(self, request: Request) -> DriverWrite:
        body = request.json(Incoming)
        write = DryRun(self._compiled()).run_command(body.uplink, body.topic, body.payload.encode())
        sent = tuple([frame.hex(" ").upper() for frame in write.sent])
        return DriverWrite(tag=f"{write.device}/{write.tag}", value=display_value(write.value), sent=sent)

    def _document(self, request: Request) -> Sequence[MessageView]:
        body = request.json(GivenDocument)
        path = self._document_maps().get(body.map)
        if path is None:
            raise ApiError(404, f"there is no document map {body.map:.100}")
        site = self._compiled().site
        translator = document_translator(
            load_document_map(path),
            gateway=site.public_name,
            site=site.site or "site",
            patients=PatientsOfCase(),
            systems={} if (documents := site.section(DocumentsSpec)) is None else documents.systems,
        )
        text = body.text
        if translator.spec.type != "json" and text.lstrip()[:1] not in {"{", "["}:
            # browsers normalise line endings; restore the CR separators
            text = "\r".join(text.strip().splitlines()) + "\r"
        messages = translator.forward(Document.of(translator.spec.type, text.encode()))
        return [
            _message_view("", message.topic.decode(), message.document.data or b"") for message in messages
        ]


@once_if_built_in
def _device_summary(path: Path) -> tuple[str, int, tuple[str, ...]]:
    """Return a map's title, its number of cases and its notes."""
    device = load_map(path)
    return f"{device.about.maker} {device.about.model}", len(device.cases), tuple(device.about.notes)


@once_if_built_in
def _document_summary(path: Path) -> tuple[str, int, tuple[str, ...]]:
    document = load_document_map(path)
    return f"documents of type {document.read.type}", len(document.cases), ()


def _parse_registers(data: str | list[int]) -> RawData:
    """Parse hexadecimal bytes or a list of 16-bit numbers. Raises `ApiError` if they are invalid."""
    try:
        if isinstance(data, str):
            return bytes.fromhex(data.replace("0x", "").replace(",", " "))
        if data and all(0 <= number <= 0xFFFF for number in data):
            return tuple(data)
    except ValueError:
        pass
    raise ApiError(400, f"found {str(data)!r:.100}, expected {_EXPECTED}", expected=_EXPECTED)


def _reading(point: Any, value: Value, quality: Quality) -> TagReading:
    return TagReading(
        tag=point.tag,
        value=display_value(value),
        unit=point.unit,
        description=point.description,
        quality=describe(quality),
    )


def _message_view(uplink: str, topic: str, payload: bytes) -> MessageView:
    try:
        text = payload.decode().replace("\r", "\n").rstrip("\n")
    except UnicodeDecodeError:
        text = payload.hex(" ").upper()
    return MessageView(uplink=uplink, topic=topic, payload=text)
