"""A transaction on real files, in a gateway whose reload, restart and health the test controls."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine, Sequence
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from typing import Any

from gateway.aio.tasks.threads import Worker
from gateway.api.management.editor.configuration_confirmed import record_confirmed
from gateway.api.ports import Configuration, Ports
from gateway.change.snapshot import ComponentSnapshot, DeviceSnapshot, GatewaySnapshot, Probing
from gateway.change.transaction import Transaction, TransactionPorts
from gateway.change.transaction_record import TransactionRecord
from gateway.core.clock import Clock
from gateway.disk.filesystem import FileSystem, RealFileSystem
from tests.api.v1_rig import make_ports


class FakeGateway:
    """A fake gateway with the link `plc`, the device `oven` and a console."""

    def __init__(self, home: Path, state: Path, clock: Clock, filesystem: FileSystem | None = None) -> None:
        self.home, self.state, self.clock = home, state, clock
        self.link = self.device = self.console = "ok"
        self.pending: tuple[str, ...] = ()
        self.errors: Callable[[], Sequence[str]] = tuple
        self.reloads = self.restarts = 0
        self.tasks: list[asyncio.Task[None]] = []
        self.transaction = Transaction(
            TransactionPorts(
                home=home,
                record=TransactionRecord(filesystem or RealFileSystem(), state),
                clock=clock,
                worker=Worker("test"),
                launch=self.launch,
                snapshot=self._snapshot,
                reload=self._reload,
                restart_pending=lambda: self.pending,
                restart=self._restart,
                kept=partial(
                    record_confirmed, filesystem=RealFileSystem(), home=home, state=state, clock=clock
                ),
            )
        )

    def configuration_ports(self, try_out: Any) -> Ports:
        configuration = SimpleNamespace(
            main_file=self.home / "gateway.yaml",
            try_out=try_out,
            validate=try_out,
            transaction=lambda: self.transaction,
            restart_pending=lambda: self.pending,
            restart=self._restart,
        )
        return make_ports(
            host={Configuration: configuration},
            clock=self.clock,
            state=self.state,
            filesystem=RealFileSystem(),
            supervisor=SimpleNamespace(launch=self.launch),
        )

    def launch(self, _name: str, work: Coroutine[Any, Any, None]) -> None:
        self.tasks.append(asyncio.ensure_future(work))

    async def _snapshot(self, _probing: Probing) -> GatewaySnapshot:
        tags = frozenset({"oven/heat"})
        return GatewaySnapshot(
            pid=1,
            started="",
            configuration="",
            tags=tags,
            good=tags if self.link == "ok" and self.device != "demoted" else frozenset(),
            devices={"oven": DeviceSnapshot(link="plc", state=self.device)},
            components={
                "link/plc": ComponentSnapshot(state=self.link),
                "server/console": ComponentSnapshot(state=self.console),
            },
        )

    async def _reload(self) -> Sequence[str]:
        self.reloads += 1
        return self.errors()

    def _restart(self) -> None:
        self.restarts += 1
