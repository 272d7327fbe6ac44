"""An address space made from YAML, its services, and a client's session that asks them without a network."""

from __future__ import annotations

import asyncio
from collections.abc import Coroutine
from pathlib import Path
from typing import Any, Final

from drivers.opcua import structures
from drivers.opcua.assemble_server import ServerParts
from drivers.opcua.services import ServiceError
from drivers.opcua.wire.values import DataValue, NodeId, QualifiedName
from gateway.api.users.store import Role
from gateway.config.load import load
from gateway.core import quality as q
from gateway.core.batch import Batch
from gateway.core.command import CommandResult, Outcome
from gateway.pipeline.flow.image import Image
from gateway.pipeline.plan.compiled import Compiled, compile_site
from tests.config.kinds import kinds

S: Final = 1_000_000_000
NOW: Final = 1_800_000_000 * S
SITE: Final = """\
version: 1
gateway: {name: g1, site: plant}
links:
  plc: {driver: modbus, host: 127.0.0.1}
  mes: {driver: opcua, role: server, listen: "127.0.0.1:0"}
templates:
  press:
    defaults: {scan: normal}
    tags:
      temp: {at: "hr:0", type: float32, unit: °C, range: [0, 200], attributes: {description: Oil}}
      sp: {at: "hr:2", type: float32, unit: °C, write: {max: 90}}
      mode: {at: "hr:4", type: uint16, enum: {0: Off, 1: Auto, 2: Manual}, write: {}}
      run: {at: "co:0", enum: {0: stopped, 1: running}}
      name: {at: "hr:10", type: string, length: 8}
      count: {at: "hr:20", type: uint32}
devices:
  press-1: {link: plc, unit: 1, use: press}
  press-2: {link: plc, unit: 2, use: press}
  lamp: {link: plc, unit: 3, tags: {on: {at: "co:1", scan: normal, write: {}}}}
expose:
  - {link: mes, points: %s}
"""
ALL: Final = '{"*/*": {}, "*/sp": {write: true}, "press-1/mode": {write: true}}'


def point(name: str) -> NodeId:
    """Of the gateway's own nodes."""
    return NodeId(1, name)


class Session:
    """A client that is logged in."""

    id = NodeId(1, 1)
    name = "test"
    client = "10.0.0.5:50000"
    user = "anna"
    locale_ids = ()
    response_size_max = 1 << 20
    is_connected = True

    def __init__(self, role: Role = Role.OPERATOR) -> None:
        self.role = role
        self.answers: list[Any] = []

    def answer(self, request: Any, response: Any) -> bool:
        self.answers.append(response)
        return True


class Commands:
    """Remembers commands, and answers as it is told."""

    def __init__(self) -> None:
        self.seen: list[tuple[str, str, Any, str]] = []
        self.result: dict[str, Any] = {"outcome": Outcome.VERIFIED}

    def offline_reason(self, device: str) -> str:
        return ""

    async def command(self, device: str, tag: str, value: Any, *, issuer: str, role: Role) -> Any:
        self.seen.append((device, tag, value, issuer))
        await asyncio.sleep(0)
        return CommandResult(id="1", **self.result)


class Clock:
    """Stands still until somebody moves it."""

    def __init__(self) -> None:
        self.now_ns = NOW

    def wall_ns(self) -> int:
        return self.now_ns

    def monotonic_ns(self) -> int:
        return self.now_ns - NOW + 1_000 * S

    def is_synchronised(self) -> bool:
        return True


class ServedSite:
    """One server with its last values."""

    def __init__(self, folder: Path, points: str = ALL, text: str = SITE) -> None:
        self._folder = folder
        self.clock = Clock()
        self.commands = Commands()
        self._tasks: list[Coroutine[Any, Any, None]] = []
        self.compiled = self.compile(points, text)
        self.image = Image(self._layouts())
        self.server = self.parts.make_server(
            command_service=self.commands, launch=lambda _, task: self._tasks.append(task), clock=self.clock
        )
        self.server.bind(self.image.snapshot)
        self.services = self.server.services

    def compile(self, points: str = ALL, text: str = SITE) -> Compiled:
        """A configuration."""
        (self._folder / "gateway.yaml").write_text(text % points)
        return compile_site(load(self._folder, kinds()))

    def reload(self, points: str) -> None:
        """As the gateway does it where `made_from` is the same; here all values are new."""
        self.compiled = self.compile(points)
        self.image = Image(self._layouts())
        self.server.adapt(self.parts)
        self.server.bind(self.image.snapshot)

    @property
    def parts(self) -> ServerParts:
        """What the server is made of."""
        found = self.compiled.servers["mes"]
        assert isinstance(found, ServerParts)
        return found

    def _layouts(self) -> list[Any]:
        compiled = self.compiled
        return [*[one for link in compiled.links.values() for one in link.layouts], *compiled.virtual.layouts]

    def put(self, name: str, value: Any, quality: int = q.GOOD, source_ns: int | None = None) -> None:
        """A reading of one tag, now."""
        place = self.image.place(*name.split("/"))
        assert place is not None, name
        layout, column = place
        self.image.update(
            Batch(
                layout=layout,
                columns=(column,),
                values=(value,),
                quality=quality,
                received_ns=self.clock.wall_ns(),
                monotonic_ns=self.clock.monotonic_ns(),
                source_time_ns=source_ns,
            )
        )

    def ask(self, request: Any, session: Session | None = None) -> Any:
        """What a service answers; its status code where it fails as a whole."""
        session = session or Session()
        try:
            response = self.services[type(request)](session, request, self.clock.wall_ns())
        except ServiceError as error:
            return error.status
        if response is None:
            before = len(session.answers)
            self.finish()
            (response,) = session.answers[before:]
        return structures.decode(structures.encode(response))  # as a client gets it

    def finish(self) -> None:
        """What was launched."""

        async def all_of_them() -> None:
            tasks, self._tasks = self._tasks, []
            await asyncio.gather(*tasks)

        asyncio.run(all_of_them())

    def read(
        self, *nodes: NodeId, attribute: int = 13, index_range: str | None = None, **more: Any
    ) -> list[DataValue]:
        """Some attributes."""
        asked = [
            structures.ReadValueId(node_id=one, attribute_id=attribute, index_range=index_range)
            for one in nodes
        ]
        request = structures.ReadRequest(nodes_to_read=asked, **({"timestamps_to_return": 2} | more))
        answer = self.ask(request)
        return answer if isinstance(answer, int) else list(answer.results)

    def browse(self, node: NodeId, *, session: Session | None = None, most: int = 0, **more: Any) -> Any:
        """The references of one node."""
        asked = structures.BrowseDescription(
            node_id=node, **({"result_mask": 63, "include_subtypes": True} | more)
        )
        request = structures.BrowseRequest(nodes_to_browse=[asked], requested_max_references_per_node=most)
        answer = self.ask(request, session)
        return answer if isinstance(answer, int) else answer.results[0]

    def names(self, node: NodeId, **more: Any) -> list[str]:
        """The browse names that references lead to."""
        return [one.browse_name.name for one in self.browse(node, **more).references]

    def path(self, start: NodeId, *names: QualifiedName, **more: Any) -> Any:
        """Where a path leads."""
        elements = [
            structures.RelativePathElement(
                **({"reference_type_id": NodeId(0, 33), "include_subtypes": True, "target_name": name} | more)
            )
            for name in names
        ]
        path = structures.BrowsePath(
            starting_node=start, relative_path=structures.RelativePath(elements=elements)
        )
        return self.ask(structures.TranslateBrowsePathsToNodeIdsRequest(browse_paths=[path])).results[0]
