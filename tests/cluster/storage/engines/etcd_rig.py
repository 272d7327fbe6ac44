"""Open, restore and add users to a real etcd."""

from __future__ import annotations

import asyncio
import itertools
import shutil
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

from gateway.cluster.storage.engines.etcd_client import EtcdClient, Method
from gateway.cluster.storage.engines.etcd_engine import EtcdEngine
from gateway.cluster.storage.generated import etcd_pb2 as m
from tests.cluster.storage.engines.etcd_members import EtcdMembers
from tests.support.timeouts import scaled_timeout

_names = (f"plant-{number}" for number in itertools.count())


@asynccontextmanager
async def open_engine(etcd: EtcdMembers, name: str = "", **settings: Any) -> AsyncIterator[EtcdEngine]:
    engine = EtcdEngine(etcd.settings(**settings), cluster=name or next(_names))
    try:
        async with asyncio.timeout(scaled_timeout(30)):
            yield engine
    finally:
        await engine.close()


class Request:
    """A minimal protobuf message of strings, bytes and integers, in fields numbered from 1."""

    def __init__(self, *fields: str | bytes | int) -> None:
        self.data = b"".join(_field(number, value) for number, value in enumerate(fields, 1))

    def SerializeToString(self) -> bytes:
        return self.data

    def ByteSize(self) -> int:
        return len(self.data)


def _field(number: int, value: str | bytes | int) -> bytes:
    if isinstance(value, int):
        return bytes((number << 3, value))
    data = value.encode() if isinstance(value, str) else value
    return bytes((number << 3 | 2, len(data))) + data


async def add_users(etcd: EtcdMembers) -> None:
    """Add the users root and `gateway`, the latter with the rights listed in docs/gateways/storage.md."""
    client = EtcdClient(etcd.settings())
    keys = Request(2, b"edge-gateway/plant/", b"edge-gateway/plant0").data  # 2 is read and write permission
    try:
        for method, request in (
            ("UserAdd", Request("root", "secret")),
            ("UserGrantRole", Request("root", "root")),
            ("UserAdd", Request("gateway", "pässword")),
            ("RoleAdd", Request("gateway")),
            ("RoleGrantPermission", Request("gateway", keys)),
            ("UserGrantRole", Request("gateway", "gateway")),
            ("AuthEnable", Request()),
        ):
            await client.request(Method[Any, Any](f"/etcdserverpb.Auth/{method}", m.LeaseResponse), request)
    finally:
        await client.close()


def restore_etcd(etcd: EtcdMembers, file: Path) -> None:
    etcd.kill(0)
    shutil.rmtree(etcd.data(0))
    etcd.control("snapshot", "restore", str(file), f"--data-dir={etcd.data(0)}")
    etcd.start(0)
