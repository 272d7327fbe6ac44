"""A cluster of three, two sites, and a cache: real gateways with their storage processes, in real time.

The first gateway is the observer. It is written to, and its health model is read.
"""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import signal
import sqlite3
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final
from unittest.mock import patch

import grpc
from grpc_health.v1.health_pb2 import HealthCheckRequest
from grpc_health.v1.health_pb2_grpc import HealthStub

from gateway.cluster.peers import MemberAddress
from gateway.cluster.storage.generated import storage_service_pb2 as m
from tests.cluster.member_rig import cache_gateway
from tests.cluster.members import STABLE_ELECTION, Members
from tests.cluster.storage.objects.uploads import Content, Uploader, digest_at
from tests.cluster.storage.sites.site_processes import RealSites
from tests.cluster.storage.storage_process import Metadata, Storage
from tests.kit.simulate.simulator import gateway as command
from tests.matrix.fault_proxy import FaultProxy
from tests.matrix.rows import Fault
from tests.support.certificates import Authority
from tests.support.grpc_stubs.storage_service_pb2_grpc import StorageServiceStub
from tests.support.timeouts import scaled_timeout
from tests.system.process import Gateway
from tests.system.waiting import LOOPBACK, Background, until

OBJECT_BYTES: Final = 100_000
OPEN_FILES: Final = 256
GRPC_CONNECTIONS: Final = 112  # the limit of a storage process with OPEN_FILES


class Stores:
    """Base class of the real-time plants.

    `members` is the observer's cluster; `far` is the last storage process to receive each key.
    """

    members: Members
    near: Storage
    far: Storage

    def __init__(self, stack: contextlib.ExitStack) -> None:
        self._stack: Final = stack
        sign = Authority._sign  # certificates that end tomorrow would be a finding
        stack.enter_context(patch.object(Authority, "_sign", lambda *a, **k: sign(*a, **k | {"days": 365})))
        self._background: Final = Background()
        stack.callback(self._background.close)
        self._proxies: Final[list[FaultProxy]] = []
        self._numbers: Final = itertools.count()
        self._keys: Final[list[str]] = []

    def _add_proxy(self, target: int) -> int:
        line = FaultProxy(target, is_symmetric=True)
        self._proxies.append(line)
        self._background.call(line.repair())
        self._stack.callback(lambda: self._background.call(line.close()))
        return line.port

    @property
    def observer(self) -> Gateway:
        """The gateway whose health model is read."""
        return self.near.gateway

    def components(self) -> list[Any]:
        """Return the observer's components."""
        return self.observer.status()["components"]

    def findings(self) -> dict[str, str]:
        """Return the reason of each component that is degraded or down."""
        return {
            component["id"]: component["reason"]
            for component in self.components()
            if component["state"] in {"degraded", "down"}
        }

    def is_healthy(self) -> bool:
        """Return whether nothing is reported, once the storage process has sent its first full status."""
        has_reported = any(component["id"] == "server/storage grpc" for component in self.components())
        return has_reported and not self.findings()

    def write(self) -> None:
        """Write one more key to the observer's cluster."""
        key = f"recipes/{next(self._numbers)}"

        async def put() -> None:
            async with self.members.client(1) as client:
                await client.put(key.encode(), key.encode())

        asyncio.run(put())
        self._keys.append(key)

    def _token(self) -> Metadata:
        """Return the credentials for `far`."""
        return self.far.metadata()

    def missing(self) -> list[str]:
        """Return the keys that a query of the far storage process does not find."""
        try:
            with grpc.insecure_channel(self.far.address) as channel:
                request = m.QueryRequest(page_size=1000)
                stub = StorageServiceStub(channel)
                entries = stub.Query(request, timeout=scaled_timeout(10), metadata=self._token()).entries
        except grpc.RpcError as error:
            return [f"all: {error.code()}"]
        stored_keys = {entry.address.key for entry in entries}
        return [key for key in self._keys if key not in stored_keys]

    @contextlib.contextmanager
    def _proxies_blocked(self, fault: Fault) -> Iterator[None]:
        for line in self._proxies:
            self._background.call(line.block(fault))
        yield
        for line in self._proxies:
            self._background.call(line.repair())


@contextlib.contextmanager
def _process_blocked(storage: Storage, fault: Fault) -> Iterator[None]:
    if fault is Fault.CRASH:
        storage.kill()
        yield
        storage.start()
    else:
        assert storage.process is not None
        storage.process.send_signal(signal.SIGSTOP)
        yield
        storage.process.send_signal(signal.SIGCONT)


class Cluster(Stores):
    """A cluster of three members. All connections to and from member 3 pass through fault proxies."""

    def __init__(self, folder: Path, stack: contextlib.ExitStack) -> None:
        super().__init__(stack)
        self._objects: Final[dict[str, Content]] = {}
        routes: dict[tuple[int, int], MemberAddress] = {}
        self.members = members = Members(
            folder,
            ways=lambda *pair: routes.get(pair),
            site={"storage": {"listen": f"{LOOPBACK}:0"}},
            election=STABLE_ELECTION,
        )
        for source, target in ((1, 3), (2, 3), (3, 1), (3, 2)):
            routes[source, target] = MemberAddress(LOOPBACK, self._add_proxy(members.addresses[target].port))
        for number in members.numbers:
            members.configure(number)
        stack.callback(members.stop)
        members.start_all()
        members.make_leader(1)
        storages = [Storage(gateway) for gateway in members.gateways.values()]
        for storage in storages:
            stack.callback(storage.kill)
            storage.start()
        self.near, _, self.far = storages

    def write(self) -> None:
        """Write a key and an object, whose chunk goes to the replicas."""
        super().write()
        key, content = f"objects/{len(self._objects)}", Content(len(self._objects), OBJECT_BYTES)

        async def upload() -> None:
            async with asyncio.timeout(scaled_timeout(30)):
                await Uploader([self.near.address], self.near.metadata).upload(key, content)

        asyncio.run(upload())
        self._objects[key] = content

    def _token(self) -> Metadata:
        return self.near.metadata()  # the members share their applications

    def missing(self) -> list[str]:
        """Return the keys and objects that member 3 does not serve."""
        return super().missing() or [
            key
            for key, content in self._objects.items()
            if asyncio.run(digest_at(self.far.address, key, self.near.metadata())) != content.digest()
        ]

    @contextlib.contextmanager
    def inject_fault(self, component: str, fault: Fault) -> Iterator[None]:
        """Apply the fault, and repair it at the end of the block."""
        if component.startswith("replica/"):
            with _process_blocked(self.far, fault):
                yield
        elif fault is Fault.CRASH:
            self.far.gateway.kill()
            with _process_blocked(self.far, fault):
                yield
                self.far.gateway.start()
        else:
            with self._proxies_blocked(fault):
                yield


class Sites(Stores):
    """Two sites: north is the observer, and south keeps a copy of north's recipes."""

    def __init__(self, folder: Path, stack: contextlib.ExitStack) -> None:
        super().__init__(stack)
        sites = RealSites(
            folder,
            rules=[{"match": "recipes/*", "at": ["north", "south"]}],
            ways=lambda _source, _target, port: f"{LOOPBACK}:{self._add_proxy(port)}",
        )
        stack.push(sites)
        sites.start()
        self.members = sites["north"].members
        self.near, self.far = sites["north"].storages[1], sites["south"].storages[1]
        until(
            lambda: (
                "site/south"
                in [component["id"] for component in self.components() if component["state"] == "ok"]
            ),
            "south",
        )

    @contextlib.contextmanager
    def _listener_filled(self) -> Iterator[None]:
        """Restart the near storage process with a low limit, and connect that many idle clients."""
        self.near.stop()
        until(self.findings, "a finding about the stopped storage process", within_s=45)
        self.near.start("prlimit", f"--nofile={OPEN_FILES}")
        until(self.is_healthy, lambda: f"no finding: {self.findings()}")
        own_connection = [("grpc.use_local_subchannel_pool", 1)]
        with contextlib.ExitStack() as clients:
            for _ in range(GRPC_CONNECTIONS):
                channel = clients.enter_context(grpc.insecure_channel(self.near.address, own_connection))
                HealthStub(channel).Check(HealthCheckRequest(), timeout=scaled_timeout(10))
            yield

    @contextlib.contextmanager
    def inject_fault(self, component: str, fault: Fault) -> Iterator[None]:
        """Apply the fault, and repair it at the end of the block."""
        if component.startswith("index/"):
            self.far = self.near  # its index is the one that has to catch up
            (path,) = self.near.gateway.state.rglob("labels.sqlite")
            with contextlib.closing(sqlite3.connect(path, timeout=scaled_timeout(10))) as database:
                database.execute("BEGIN IMMEDIATE")  # the open file fails ...
                path.unlink()
                path.mkdir()  # ... and no new one can be created
                yield
            path.rmdir()
        elif component == "server/storage grpc":
            with self._listener_filled():
                yield
        elif component == "service/storage":
            with _process_blocked(self.near, fault):
                yield
        elif fault is Fault.CRASH:
            with _process_blocked(self.far, fault):
                yield
        else:
            with self._proxies_blocked(fault):
                yield


class Cache(Stores):
    """A gateway with `write: back` (the observer), connected through a fault proxy to a cluster of one
    member.
    """

    def __init__(self, folder: Path, stack: contextlib.ExitStack) -> None:
        super().__init__(stack)
        self.members = Members(folder, count=1)
        stack.callback(self.members.stop)
        self.members.start_all()
        self._add_proxy(self.members.addresses[1].port)
        self._outside: Final = cache_gateway(
            self.members, folder / "outside", {1: self._proxies[0]}, write="back"
        )
        stack.callback(self._outside.kill)
        self._outside.start()

    @property
    def observer(self) -> Gateway:
        return self._outside

    def is_healthy(self) -> bool:
        """Return whether nothing is reported. A cache has no storage process."""
        return not self.findings()

    def write(self) -> None:
        """Write one more key to the cache."""
        key = f"recipes/{next(self._numbers)}"
        result = command("cluster", "put", key, key, "--state", str(self._outside.state))
        assert result.returncode == 0, result.stderr
        self._keys.append(key)

    def missing(self) -> list[str]:
        """Return the keys that the member does not have."""

        async def absent() -> list[str]:
            async with self.members.client() as client:
                return [key for key in self._keys if not (await client.look(key.encode())).held]

        return asyncio.run(absent())

    def inject_fault(self, _component: str, fault: Fault) -> contextlib.AbstractContextManager[None]:
        """Apply the fault, and repair it at the end of the block."""
        return self._proxies_blocked(fault)
