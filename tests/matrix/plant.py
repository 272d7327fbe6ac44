"""One gateway with links, a server, documents, uplinks and recipients, in virtual time.

All peers use real sockets on loopback. The journal and the workers run in the event loop, as in the soak
tests. While a webhook is called on its thread, the clock runs in real time.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Mapping
from functools import partial
from pathlib import Path
from typing import Any, Final
from unittest.mock import patch

from click.testing import CliRunner

from drivers.hl7.connection import ReceiverConnection
from drivers.hl7.documents import Hl7Documents
from gateway.aio.tasks.supervisor import Supervisor
from gateway.cli.main import cli
from gateway.config.load import load
from gateway.core.contracts.document_transport import OutgoingDocument
from gateway.features.alarms.notifications import delivery
from gateway.features.demo.ports import free_port
from gateway.pipeline.plan.kinds import kinds
from gateway.runtime.runtime import Gateway
from tests.disk.small import SmallDisk
from tests.matrix import peers
from tests.matrix.fault_proxy import GARBAGE, FaultProxy, trickle
from tests.matrix.rows import Fault
from tests.simulation.gateway.threads import LoopThread, SocketEnvironment
from tests.support.timeouts import Deadline
from tests.system.waiting import LOOPBACK
from tests.torture.plant_surroundings import (
    FailingNetwork,
    VirtualClock,
    _in_real_time,
)

SLOW_COMMIT_S: Final = 5.0
HL7_SOURCES: Final = ("ward", "lab", "inbox")
_REQUESTS: Final = {
    "server/building": peers.READ_REQUEST,
    "source/ward": peers.hl7("slow"),
    "source/ct": b"\x01\0\0\0\0\x44\0\x01\0\0"
    + b"GATEWAY".ljust(16)
    + b"CT".ljust(16),  # half an A-ASSOCIATE-RQ
    "source/stow": peers.STOW_REQUEST % 1,
    "service/http": peers.HTTP_REQUEST,
}


class InjectedCrash(Exception):
    """Simulates a bug in a task."""


def is_poison(data: bytes) -> bool:
    """Return whether this is the document whose processing raises."""
    return peers.POISON.encode() in data


def raising(
    owner: type, name: str, is_affected: Callable[..., bool]
) -> contextlib.AbstractContextManager[Any]:
    """Inject a bug into a method: it raises if `is_affected` is true for its arguments."""
    method = getattr(owner, name)

    def faulty(*args: Any, **options: Any) -> Any:
        if is_affected(*args):
            raise OverflowError
        return method(*args, **options)

    return patch.object(owner, name, faulty)


class _JournalDisk(SmallDisk):
    """A disk on which only the value journal runs out of space, as if it had a separate partition."""

    def has_space(self, path: Path) -> bool:
        return "documents" in path.parts or super().has_space(path)


class _PlantEnvironment(SocketEnvironment):
    def __init__(
        self, clock: VirtualClock, disk: SmallDisk, fault_of: Callable[[LoopThread], Fault | None]
    ) -> None:
        super().__init__(clock=clock, filesystem=disk)
        self._fault_of = fault_of

    def delay_s(self, thread: LoopThread) -> float:
        return SLOW_COMMIT_S if self._fault_of(thread) is Fault.TRICKLE else 0

    def is_hung(self, thread: LoopThread) -> bool:
        return self._fault_of(thread) is Fault.HANG


class MatrixRig:
    """A gateway and its peers, started with `running`.

    The peers are keyed by the id of the component that they talk to.
    """

    def __init__(
        self,
        folder: Path,
        *,
        servers: Mapping[str, peers.Peer] | None = None,
        clients: Mapping[str, peers.Peer] | None = None,
    ) -> None:
        """A subclass passes the peers of the components that it adds in `_config`."""
        self._folder: Final = folder
        self._clock, self._disk = VirtualClock(), _JournalDisk(folder / "state" / "journal")
        self._servers: Final[dict[str, Any]] = {
            "link/boilers": peers.Device("boiler"),
            "link/meters": peers.Device("meter"),
            "uplink/cloud": peers.Subscriber(),
            "uplink/scada": peers.Subscriber(),
            "destination/records": peers.Receiver(),
            "destination/archive": peers.Receiver(),
            "recipient/pager": peers.Webhook(),
            "recipient/board": peers.Webhook(),
            **(servers or {}),
        }
        self._clients: Final = {
            "server/building": peers.ModbusClient(),
            "source/ward": peers.Sender("ward"),
            "source/lab": peers.Sender("lab"),
            "service/http": peers.HttpClient(),
            **(clients or {}),
        }
        self._peers: Final = self._servers | self._clients
        self._ports: Final = {key: free_port() for key in self._peers}
        self._proxies: Final = {key: FaultProxy(self._ports[key]) for key in self._servers}
        self._servers["link/boilers"].is_reachable = lambda: self._proxies["link/boilers"].fault is None
        self._tasks: Final[dict[str, asyncio.Task[Any]]] = {}
        self._crashing: Final[set[str]] = set()
        self._journal_fault: Fault | None = None
        self.url: Final = f"http://{LOOPBACK}:{self._ports['service/http']}"

    def _addresses(self) -> dict[str, str]:
        """Return the address that each component listens on or connects to."""
        ports = self._ports | {key: line.port for key, line in self._proxies.items()}
        return {key: f"{LOOPBACK}:{port}" for key, port in ports.items()}

    def _config(self) -> dict[str, Any]:
        at = self._addresses()
        count = {"count": {"at": "ir:0", "type": "uint16"}}
        steps = {
            f"step_{n}": {"at": "ir:0", "type": "uint16", "alarm": {"high": n * peers.ALARM_EVERY}}
            for n in range(1, peers.ALARMS + 1)
        }
        return {
            "version": 1,
            "gateway": {"name": "gw1", "site": "hall"},
            "http": {"listen": at["service/http"]},
            "journal": {"history": {"keep": "1d"}},
            "links": {
                "boilers": {"driver": "modbus", "host": at["link/boilers"]},
                "meters": {"driver": "modbus", "host": at["link/meters"]},
                "building": {"driver": "modbus", "role": "server", "listen": at["server/building"]},
            },
            "devices": {
                "boiler": {"link": "boilers", "unit": 1, "tags": count},
                "meter": {"link": "meters", "unit": 1, "tags": count | steps},
            },
            "bridge": [
                {"from": "meter/count", "to": {"point": "building/ir:0", "unit": 1, "type": "uint16"}}
            ],
            "uplinks": {
                name: {"kind": "mqtt", "url": f"mqtt://{at[f'uplink/{name}']}", "version": 5}
                for name in ("cloud", "scada")
            },
            "publish": [
                {
                    "uplink": name,
                    "match": "*/count",
                    "topic": "plant/{device}/{tag}",
                    "fields": {"v": "value"},
                }
                for name in ("cloud", "scada")
            ],
            "documents": {
                "sources": {
                    name: {"driver": "hl7", "listen": at[f"source/{name}"]} for name in ("ward", "lab")
                },
                "destinations": {
                    name: {"driver": "hl7", "host": at[f"destination/{name}"]}
                    for name in ("records", "archive")
                },
                "routes": [  # `where` makes the sources parse each message
                    {"from": ["ward", "lab"], "to": ["records", "archive"], "where": {"MSH-9.1": "ORU"}}
                ],
            },
            "notify": {
                "to": {
                    name: {"webhook": f"http://{at[f'recipient/{name}']}/", "priority": "medium"}
                    for name in ("pager", "board")
                }
            },
        }

    @contextlib.asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        """Run the gateway and its peers."""
        loop: Any = asyncio.get_running_loop()
        self._clock.loop = loop
        FailingNetwork()  # only for its TCP_NODELAY
        config = self._folder / "gateway.yaml"
        config.write_text(json.dumps(self._config()))
        async with contextlib.AsyncExitStack() as stack:
            stack.enter_context(self._apply_patches())
            await self._start_peers(stack)
            self.gateway = Gateway(config, state=self._folder / "state", clock=self._clock)
            task = asyncio.create_task(self.gateway.run(load(config, kinds())))
            try:
                while not self.gateway._is_started:
                    assert not task.done(), task.result()
                    await asyncio.sleep(0.1)
                self.gateway._supervisor.spawn("new feature", asyncio.Event().wait)
                for key, client in self._clients.items():
                    stack.callback(asyncio.create_task(client.call(self._ports[key])).cancel)
                yield
            finally:
                self.gateway.stop()
                code = await task
            assert code == 0
        await self._await_closed_sockets(loop)

    async def _await_closed_sockets(self, loop: Any) -> None:
        """Close the peers' connections, and fail if another is open. A later test would get the warning."""

        def list_open() -> list[Any]:
            return [transport for transport in loop._transports.values() if transport._sock is not None]

        await asyncio.sleep(1)
        limit = Deadline(5)  # a busy kernel delivers the last segments late, even on loopback
        while list_open() and not limit.has_expired():  # noqa: ASYNC110 - transports have no event
            await asyncio.sleep(0)
        peer_ports = {self._ports[key] for key in self._servers} | {p.port for p in self._proxies.values()}
        ends = [(item.get_protocol(), item.get_extra_info("sockname")) for item in list_open()]
        leaked = [end for end in ends if not (isinstance(end[1], tuple) and end[1][1] in peer_ports)]
        for transport in list_open():
            transport.abort()
        await asyncio.sleep(0)
        assert not leaked, (leaked, self._ports, self._addresses())

    async def _start_peers(self, stack: contextlib.AsyncExitStack) -> None:
        for key, peer in self._servers.items():
            stack.callback((await peer.listen(self._ports[key])).close)
        for line in self._proxies.values():
            await line.repair()
            stack.push_async_callback(line.close)

    @contextlib.contextmanager
    def _apply_patches(self) -> Iterator[None]:
        spawn = Supervisor.spawn

        def spawn_crashable(supervisor: Supervisor, name: str, run: Callable[[], Awaitable[None]]) -> None:
            spawn(supervisor, name, partial(self._run_crashable, name, run))

        with (
            _PlantEnvironment(self._clock, self._disk, self._fault_of).as_current(),
            patch.object(delivery, "_in_thread", _in_real_time(delivery._in_thread)),
            patch.object(Supervisor, "spawn", spawn_crashable),
        ):
            yield

    def _fault_of(self, thread: LoopThread) -> Fault | None:
        if self._journal_fault is None:
            return None
        lanes = self.gateway._store.journal._each_lane
        return self._journal_fault if any(lane.log.writer._thread is thread for lane in lanes) else None

    async def _run_crashable(self, name: str, run: Callable[[], Awaitable[None]]) -> None:
        task = asyncio.current_task()
        assert task is not None
        if name in self._crashing:
            raise InjectedCrash
        self._tasks[name] = task
        try:
            await run()
        except asyncio.CancelledError:
            if name in self._crashing and task.uncancel() == 0:
                raise InjectedCrash from None
            raise

    # Faults

    @contextlib.asynccontextmanager
    async def inject_fault(self, component: str, fault: Fault) -> AsyncIterator[None]:
        """Apply the fault, and repair it at the end of the block."""
        async with contextlib.AsyncExitStack() as repairs:
            if fault is Fault.CRASH:
                repairs.callback(self._crashing.clear)
                self._crash(component)
            else:
                await self._block(component, fault, repairs)
            yield

    async def _block(self, component: str, fault: Fault, repairs: contextlib.AsyncExitStack) -> None:
        if fault is Fault.RAISES:
            self._poison(component, repairs)
        elif component in self._proxies:
            repairs.push_async_callback(self._proxies[component].repair)
            await self._proxies[component].block(fault)
        elif component == "journal/values":
            repairs.callback(self._set_journal_fault, None)
            self._set_journal_fault(fault)
        else:
            repairs.callback(asyncio.create_task(self._misbehave(component, fault)).cancel)

    def _poison(self, component: str, repairs: contextlib.AsyncExitStack) -> None:
        """Send one HL7 message on which the component raises. The repair simulates a software update."""
        if component.startswith("source/"):
            repairs.callback(self._check_rejected, component)
            repairs.enter_context(raising(Hl7Documents, "look", lambda _kind, data: is_poison(data)))
            self._peers[component].is_next_poison = True
            return

        def is_affected(connection: Any, document: OutgoingDocument) -> bool:
            is_blocked = connection._model.host.port == self._proxies[component].port
            return is_blocked and is_poison(b"".join(document.chunks()))

        repairs.push_async_callback(self._retry, component.partition("/")[2])
        repairs.enter_context(raising(ReceiverConnection, "send", is_affected))
        self._peers["source/ward"].is_next_poison = True

    def _source(self, name: str) -> Any:
        """Return the driver's object of a source."""
        return dict(self.gateway.status.model._parts())["documents"].service._sources[name].transport

    def _check_rejected(self, source: str) -> None:
        assert self._peers[source].refused == {peers.POISON}

    async def _retry(self, destination: str) -> None:
        args = ["documents", "retry", destination, "--state", str(self._folder / "state")]
        result = await asyncio.to_thread(CliRunner().invoke, cli, args)
        assert result.exit_code == 0, result.output

    def _crash(self, component: str) -> None:
        """Make the first task that the component lists raise, now and at each restart."""
        tasks = {
            verdict.facts.id: verdict.facts.tasks for verdict in self.gateway.status.model.report().verdicts
        }
        name = component.removeprefix("task/") if component.startswith("task/") else tasks[component][0]
        self._crashing.add(name)
        self._tasks[name].cancel()

    def _set_journal_fault(self, fault: Fault | None) -> None:
        self._journal_fault, self._disk.is_full = fault, fault is Fault.REFUSE

    async def _misbehave(self, component: str, fault: Fault) -> None:
        """Be a faulty client of a listener, with new connections every 20 s."""
        request, count = _REQUESTS[component], 1
        if fault is Fault.REFUSE:
            verdicts = self.gateway.status.model.report().verdicts
            (count,) = [verdict.facts.listener.limit for verdict in verdicts if verdict.facts.id == component]
        while True:
            async with contextlib.AsyncExitStack() as stack:
                for _ in range(count):
                    _, writer = await stack.enter_async_context(peers.connection(self._ports[component]))
                if fault is Fault.TRICKLE:
                    await trickle(writer, request[:-1])
                elif fault is Fault.HANG:
                    writer.write(request[:-1])
                elif fault is Fault.POISON:
                    writer.write(request[:7] + GARBAGE + request[-4:])
                await asyncio.sleep(20)

    # Observations

    def components(self) -> list[str]:
        """Return the ids of all components."""
        return [item.id for item in self.gateway.status.status().components]

    def findings(self) -> dict[str, str]:
        """Return the reason of each component that is degraded or down."""
        verdicts = self.gateway.status.model.report().verdicts  # cheaper than the whole status
        return {item.facts.id: item.reason for item in verdicts if item.state.value in {"degraded", "down"}}

    def progress(self) -> dict[str, int]:
        """Return how many distinct items each peer has exchanged with the gateway."""
        return {key: len(peer.items) for key, peer in self._peers.items()}

    def expected_items(self) -> dict[str, set[str]]:
        """Return the items that each receiver must get, from the records of the devices and senders."""
        items = {key: peer.items for key, peer in self._peers.items()}
        raised = range(1, min(peers.ALARMS + 1, self._servers["link/meters"].count // peers.ALARM_EVERY))
        owed = {
            "uplink": items["link/boilers"] | items["link/meters"],
            "destination": set().union(*(items.get(f"source/{name}", ()) for name in HL7_SOURCES)),
            "recipient": {f"step_{n}" for n in raised},
        }
        return {key: owed[kind] for key in self._peers if (kind := key.partition("/")[0]) in owed}

    def missing(self, accepted: dict[str, set[str]]) -> dict[str, list[str]]:
        """Return the part of `accepted` that has not arrived."""
        return {
            key: sorted(rest) for key, owed in accepted.items() if (rest := owed - self._peers[key].items)
        }
