"""An address space built from YAML, its services, and a client session that calls them without a network."""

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
from gateway.core.command import Assignment, CommandResult, Outcome, RejectionCause
from gateway.pipeline.flow.values.image import Image
from gateway.pipeline.plan.compiled import CompiledSite, compile_site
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
    """Return the id of a node in the gateway's namespace."""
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

    def respond(self, request: Any, response: Any) -> bool:
        self.answers.append(response)
        return True


class Commands:
    """A command service that records commands and returns a configurable result."""

    def __init__(self) -> None:
        self.seen: list[tuple[str, str, Any, str]] = []
        self.rejected: list[str] = []
        self.groups: list[list[Assignment]] = []
        self.result: dict[str, Any] = {"outcome": Outcome.VERIFIED}

    def offline_reason(self, device: str) -> str:
        return ""

    async def command(self, device: str, tag: str, value: Any, *, issuer: str, role: Role) -> Any:
        self.seen.append((device, tag, value, issuer))
        await asyncio.sleep(0)
        return CommandResult(id="1", **self.result)

    async def command_all(self, assignments: list[Assignment], *, issuer: str, role: Role) -> Any:
        self.groups.append(assignments)
        self.seen += [(part.device, part.tag, part.value, issuer) for part in assignments]
        return CommandResult(id="1", **self.result)

    async def reject(self, device: str, tag: str, value: Any, *, issuer: str, reason: str) -> Any:
        self.rejected.append(reason)
        return CommandResult(id="1", outcome=Outcome.REJECTED, cause=RejectionCause.VALUE)


class Clock:
    """A clock that is advanced manually."""

    def __init__(self) -> None:
        self.now_ns = NOW

    def wall_ns(self) -> int:
        return self.now_ns

    def monotonic_ns(self) -> int:
        return self.now_ns - NOW + 1_000 * S

    def is_synchronised(self) -> bool:
        return True


class ServedSite:
    """A server with the latest values of its points."""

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

    def compile(self, points: str = ALL, text: str = SITE) -> CompiledSite:
        """Write a configuration and compile it."""
        (self._folder / "gateway.yaml").write_text(text % points)
        return compile_site(load(self._folder, kinds()))

    def reload(self, points: str, text: str = SITE) -> None:
        """Reload as the gateway does when `made_from` is unchanged, except that all values are reset."""
        self.compiled = self.compile(points, text)
        self.image = Image(self._layouts())
        self.server.adapt(self.parts)
        self.server.bind(self.image.snapshot)

    @property
    def parts(self) -> ServerParts:
        """The server's compiled parts."""
        parts = self.compiled.servers["mes"]
        assert isinstance(parts, ServerParts)
        return parts

    def _layouts(self) -> list[Any]:
        compiled = self.compiled
        return [
            *[layout for link in compiled.links.values() for layout in link.layouts],
            *compiled.virtual.layouts,
        ]

    def put(self, name: str, value: Any, quality: int = q.GOOD, source_ns: int | None = None) -> None:
        """Record a reading of one tag at the current time."""
        position = self.image.place(*name.split("/"))
        assert position is not None, name
        layout, column = position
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

    def call_service(self, request: Any, session: Session | None = None) -> Any:
        """Call a service and return its response, or the status code if the whole service fails."""
        session = session or Session()
        try:
            response = self.services[type(request)](session, request, self.clock.wall_ns())
        except ServiceError as error:
            return error.status
        if response is None:
            before = len(session.answers)
            self.finish()
            (response,) = session.answers[before:]
        # round-trip through the encoding, as for a real client
        return structures.decode(structures.encode(response))

    def finish(self) -> None:
        """Run all launched tasks to completion."""

        async def all_of_them() -> None:
            tasks, self._tasks = self._tasks, []
            await asyncio.gather(*tasks)

        asyncio.run(all_of_them())

    def read(
        self, *nodes: NodeId, attribute: int = 13, index_range: str | None = None, **more: Any
    ) -> list[DataValue]:
        """Read one attribute of each node."""
        items = [
            structures.ReadValueId(node_id=node, attribute_id=attribute, index_range=index_range)
            for node in nodes
        ]
        request = structures.ReadRequest(nodes_to_read=items, **({"timestamps_to_return": 2} | more))
        response = self.call_service(request)
        return response if isinstance(response, int) else list(response.results)

    def browse(self, node: NodeId, *, session: Session | None = None, most: int = 0, **more: Any) -> Any:
        """Return the browse result of one node."""
        description = structures.BrowseDescription(
            node_id=node, **({"result_mask": 63, "include_subtypes": True} | more)
        )
        request = structures.BrowseRequest(
            nodes_to_browse=[description], requested_max_references_per_node=most
        )
        response = self.call_service(request, session)
        return response if isinstance(response, int) else response.results[0]

    def names(self, node: NodeId, **more: Any) -> list[str]:
        """Return the browse names of a node's reference targets."""
        return [reference.browse_name.name for reference in self.browse(node, **more).references]

    def path(self, start: NodeId, *names: QualifiedName, **more: Any) -> Any:
        """Translate a browse path and return the result."""
        elements = [
            structures.RelativePathElement(
                **({"reference_type_id": NodeId(0, 33), "include_subtypes": True, "target_name": name} | more)
            )
            for name in names
        ]
        path = structures.BrowsePath(
            starting_node=start, relative_path=structures.RelativePath(elements=elements)
        )
        return self.call_service(
            structures.TranslateBrowsePathsToNodeIdsRequest(browse_paths=[path])
        ).results[0]
