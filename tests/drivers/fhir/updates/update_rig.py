"""Sends ADT messages through the shipped map to the simulator over HTTP, or to the gateway's own server."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

from drivers.fhir.definitions.resource import read_json
from drivers.fhir.server.client_connection import ClientConnection
from drivers.fhir.server.http_session import Request, Response
from drivers.fhir.tools.simulation import SimulatedServer
from gateway.aio.clock import SystemClock
from gateway.aio.server.listener import Listener
from tests.drivers.fhir.rest.fhir_servers import destination, outgoing
from tests.drivers.fhir.server.stored_resources import search_resources, store_documents
from tests.drivers.fhir.validation.map_rig import bundle

NULL = '""'
Fields = Mapping[int, str]
EMPTY: Fields = {}


def segment(name: str, fields: Fields) -> str:
    return "|".join([name, *(fields.get(number, "") for number in range(1, max(fields) + 1))])


def adt(
    event: str, pid: Fields = EMPTY, pv1: Fields = EMPTY, *more: str, at: str = "20200131080000+0100"
) -> Any:
    """Return the transaction for a message about patient A and visit V."""
    return bundle(
        "hl7/adt-to-fhir",
        f"MSH|^~\\&|HIS|CLINIC|||{at}||ADT^{event}|1|P|2.5",
        segment("PID", {3: "A^^^CLINIC", **pid}),
        segment("PV1", {19: "V", **pv1}),
        *more,
    )


class Server(SimulatedServer):
    """The simulator, with a callback that runs between the gateway's reads and its write."""

    def __init__(self) -> None:
        super().__init__(status=None, delay_s=0, print_line=lambda _line: None)
        self.before_write: Callable[[], Response | None] = lambda: None
        self.writes: list[Any] = []

    async def handle(self, request: Request, host: str, bound: tuple[str, int]) -> Response:
        if request.method != "GET":
            self.writes.append(read_json(request.body))
            if (instead := self.before_write()) is not None:
                return instead
        return await super().handle(request, host, bound)

    def resources_of_type(self, type_: str) -> list[Any]:
        return [resource for resource in self.kept.values() if resource["resourceType"] == type_]

    def change(self, type_: str, **elements: object) -> None:
        """Update the only resource of a type, as another system would."""
        (resource,) = self.resources_of_type(type_)
        self._write(f"{type_}/{resource['id']}", {**resource, **elements})

    def send(self, *bundles: object, state: Path | None = None) -> list[str | None]:
        async def work() -> list[str | None]:
            async with listening(self) as port, destination(port, timeout="60s") as client:
                if state is not None:
                    client.set_state_dir(state)
                return [await client.send(outgoing(item, number)) for number, item in enumerate(bundles)]

        return asyncio.run(work())


@asynccontextmanager
async def listening(server: Server) -> AsyncIterator[int]:
    tasks = asyncio.TaskGroup()
    listener = Listener(
        "fhir",
        "127.0.0.1",
        0,
        accept=lambda connection: ClientConnection(connection, server, tasks, lambda: ("127.0.0.1", 0)),
        clock=SystemClock(),
    )
    async with tasks:
        serving = tasks.create_task(listener.serve())
        while listener.bound is None:  # noqa: ASYNC110 - the listener has no event for it
            await asyncio.sleep(0)
        try:
            yield int(listener.address.rpartition(":")[2])
        finally:
            serving.cancel()


def remote(*bundles: object) -> Callable[[str], list[Any]]:
    """Deliver transactions to the simulator. Return a function that lists its resources of a type."""
    server = Server()
    assert server.send(*bundles) == [None] * len(bundles)
    return server.resources_of_type


def local(folder: Path, *bundles: object) -> Callable[[str], list[Any]]:
    """As `remote`, for the gateway's own server."""
    rejections, store = store_documents(folder, *bundles)
    resources = {type_: search_resources(store, type_) for type_ in ("Patient", "Encounter")}
    store.close()
    assert rejections == [None] * len(bundles)
    return resources.__getitem__
