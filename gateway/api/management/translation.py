"""`/maps` and `/translate`: what maps make of registers and documents, and whether their cases hold.

Nothing is sent to a device or broker.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, Final, Literal

import msgspec

from gateway.aio.threads import Worker
from gateway.api.request import Answer, Refused, Request, answer
from gateway.api.route import Route
from gateway.config.document_maps import DocumentMaps
from gateway.config.document_models import DocumentsSpec
from gateway.config.documents import load_document_map
from gateway.config.files import MAIN_FILE
from gateway.config.maps import Given, Maps, load_map
from gateway.core.document import Document
from gateway.core.errors import ConfigError
from gateway.core.point import Value
from gateway.core.quality import Quality, describe
from gateway.core.role import Role
from gateway.pipeline.maps.document_cases import PatientsOfCase, faults_of_cases
from gateway.pipeline.maps.seen import seen
from gateway.pipeline.maps.trial import run_cases, try_map, untested
from gateway.pipeline.plan.compiled import Compiled
from gateway.pipeline.plan.documents import document_translator
from gateway.pipeline.plan.kinds import kinds
from gateway.pipeline.plan.rehearsal import Rehearsal
from gateway.pipeline.plan.words import shown

Kind = Literal["device", "document"]
_EXPECTED: Final = "bytes in hexadecimal, such as '4366 3334', or numbers from 0 to 65535"


class MapView(msgspec.Struct, frozen=True, kw_only=True):
    """One map that the configuration can use."""

    name: str
    kind: Kind
    about: str
    is_own: bool  # of this site; others came with the gateway
    cases: int
    fault: str = ""  # why it cannot be used


class CasesView(msgspec.Struct, frozen=True, kw_only=True):
    """Whether the cases of a map hold."""

    name: str
    cases: int
    faults: tuple[str, ...]
    untested: tuple[str, ...]  # tags without a case


class Registers(msgspec.Struct, frozen=True, kw_only=True):
    """What a device has: address → hexadecimal bytes, or a list of numbers. By a map or a device."""

    given: dict[str, str | list[int]]
    map: str = ""
    device: str = ""


class TagReading(msgspec.Struct, frozen=True, kw_only=True):
    """One tag that was in them."""

    tag: str
    value: Any
    unit: str
    description: str
    quality: str


class MessageView(msgspec.Struct, frozen=True, kw_only=True):
    """What would be published."""

    uplink: str
    topic: str
    payload: str


class Reading(msgspec.Struct, frozen=True, kw_only=True):
    """What registers come to."""

    tags: tuple[TagReading, ...]
    messages: tuple[MessageView, ...] = ()


class Incoming(msgspec.Struct, frozen=True, kw_only=True):
    """A message on a command topic."""

    topic: str
    payload: str
    uplink: str | None = None


class DriverWrite(msgspec.Struct, frozen=True, kw_only=True):
    """What it would make a driver do."""

    tag: str
    value: Any
    sent: tuple[str, ...]  # requests, in hexadecimal digits


class GivenDocument(msgspec.Struct, frozen=True, kw_only=True):
    """A document, and the map for it."""

    map: str
    text: str


class TranslationResource:
    """Works on a thread: maps are compiled as the drivers have them."""

    def __init__(self, home: Path, *, compiled: Callable[[], Compiled], worker: Worker) -> None:
        """`home`: of the configuration, which may have maps of its own."""
        self._home: Final = home
        self._compiled: Final = compiled
        self._worker: Final = worker

    def routes(self) -> tuple[Route, ...]:
        """Of maps and translations."""

        def route(
            method: str, path: str, work: Callable[[Request], object], summary: str, **more: Any
        ) -> Route:
            async def handle(request: Request) -> Answer:
                try:
                    return answer(await self._worker.run(lambda: work(request)))
                except (ConfigError, ValueError) as error:
                    raise Refused(422, str(error)) from None

            return Route(method=method, path=path, role=Role.ENGINEER, handle=handle, summary=summary, **more)

        return (
            route("GET", "/maps", self._maps, "Device maps and maps for documents.", gives=list[MapView]),
            route("POST", "/maps/{name}/cases", self._cases, "Run the cases of a map.", gives=CasesView),
            route(
                "POST",
                "/translate/registers",
                self._registers,
                "Tags and messages that registers come to.",
                body=Registers,
                gives=Reading,
            ),
            route(
                "POST",
                "/translate/message",
                self._message,
                "What a message on a command topic would write.",
                body=Incoming,
                gives=DriverWrite,
            ),
            route(
                "POST",
                "/translate/document",
                self._document,
                "Messages that a document comes to.",
                body=GivenDocument,
                gives=list[MessageView],
            ),
        )

    # Maps

    def _maps(self, _request: Request) -> list[MapView]:
        return [
            *self._listed("device", self._device_maps()),
            *self._listed("document", self._document_maps()),
        ]

    def _device_maps(self) -> Mapping[str, Path]:
        return Maps.of_site(self._home / MAIN_FILE, kinds().maps).paths

    def _document_maps(self) -> Mapping[str, Path]:
        return DocumentMaps(self._home, kinds().maps).paths

    def _listed(self, kind: Kind, paths: Mapping[str, Path]) -> Iterator[MapView]:
        for name, path in paths.items():
            about, cases, fault = "", 0, ""
            try:
                if kind == "device":
                    device = load_map(path)
                    about, cases = f"{device.about.maker} {device.about.model}", len(device.cases)
                else:
                    document = load_document_map(path)
                    about, cases = f"documents of the type {document.read.type}", len(document.cases)
            except ConfigError as error:
                fault = str(error).splitlines()[0]
            is_own = path.is_relative_to(self._home)
            yield MapView(name=name, kind=kind, about=about, is_own=is_own, cases=cases, fault=fault)

    def _cases(self, request: Request) -> CasesView:
        name = request.variables["name"]
        if (path := self._device_maps().get(name)) is not None:
            trial = try_map(load_map(path))
            faults = [str(fault) for fault in run_cases(trial)]
            count, missing = len(trial.map.cases), untested(trial)
        elif (path := self._document_maps().get(name)) is not None:
            count, faults = faults_of_cases(path)
            missing = []
        else:
            raise Refused(404, f"there is no map {name:.100}")
        return CasesView(name=name, cases=count, faults=tuple(faults), untested=tuple(missing))

    # Translations

    def _registers(self, request: Request) -> Reading:
        asked = request.json(Registers)
        if not asked.given or bool(asked.map) == bool(asked.device):
            raise Refused(400, "expected `given`, and either `map` or `device`")
        given: dict[str | int, Given] = {address: _data(data) for address, data in asked.given.items()}
        if asked.device:
            return self._by_device(asked.device, given)
        path = self._device_maps().get(asked.map)
        if path is None:
            raise Refused(404, f"there is no map {asked.map:.100}")
        trial = try_map(load_map(path))
        found = seen(trial.by, trial.cases.read_case(trial.parts, given))
        tags = trial.device.tags
        return Reading(tags=tuple([_reading(tags[tag].point, *found[tag]) for tag in tags if tag in found]))

    def _by_device(self, device: str, given: Mapping[str | int, Given]) -> Reading:
        compiled = self._compiled()
        spec = compiled.site.devices.get(device)
        if spec is None:
            raise Refused(404, f"there is no device {device:.100}")
        played = Rehearsal(compiled).played([{device: dict(given)}])
        found = played.readings
        return Reading(
            tags=tuple(
                [_reading(one.point, *found[name]) for name, one in spec.tags.items() if name in found]
            ),
            messages=tuple(
                [_message_view(one.rule.uplink, one.topic, one.payload) for one in played.messages]
            ),
        )

    def _message(self, request: Request) -> DriverWrite:
        asked = request.json(Incoming)
        found = Rehearsal(self._compiled()).written(asked.uplink, asked.topic, asked.payload.encode())
        sent = tuple([frame.hex(" ").upper() for frame in found.sent])
        return DriverWrite(tag=f"{found.device}/{found.tag}", value=shown(found.value), sent=sent)

    def _document(self, request: Request) -> Sequence[MessageView]:
        asked = request.json(GivenDocument)
        path = self._document_maps().get(asked.map)
        if path is None:
            raise Refused(404, f"there is no map {asked.map:.100} for documents")
        site = self._compiled().site
        translator = document_translator(
            load_document_map(path),
            gateway=site.name,
            site=site.site or "site",
            patients=PatientsOfCase(),
            systems={} if (documents := site.section(DocumentsSpec)) is None else documents.systems,
        )
        text = asked.text
        if translator.spec.type != "json" and text.lstrip()[:1] not in {"{", "["}:
            text = "\r".join(text.strip().splitlines()) + "\r"  # browsers know one kind of line end
        made = translator.forward(Document.of(translator.spec.type, text.encode()))
        return [_message_view("", one.topic.decode(), one.document.data or b"") for one in made]


def _data(data: str | list[int]) -> Given:
    """Raises `Refused`."""
    try:
        if isinstance(data, str):
            return bytes.fromhex(data.replace("0x", "").replace(",", " "))
        if data and all(0 <= one <= 0xFFFF for one in data):
            return tuple(data)
    except ValueError:
        pass
    raise Refused(400, f"found {str(data)!r:.100}, expected {_EXPECTED}", expected=_EXPECTED)


def _reading(point: Any, value: Value, quality: Quality) -> TagReading:
    return TagReading(
        tag=point.tag,
        value=shown(value),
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
