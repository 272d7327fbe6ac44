"""Connects `gateway cluster move` to the running gateway and to the target."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import AsyncExitStack
from functools import partial
from pathlib import Path
from typing import TypeVar

import msgspec

from gateway.aio.clock import SystemClock
from gateway.api.management.wire import StorageSettings
from gateway.cluster.api import PATH
from gateway.cluster.cli.storage_requests import request_storage
from gateway.cluster.cli.store import write_snapshot
from gateway.cluster.keyvalue.store import Store
from gateway.cluster.server.snapshots import check_snapshot, decode_verified_state
from gateway.cluster.settings.storage import StorageSection
from gateway.cluster.storage.api.removal import RUNNING_PATH, RunningStorage
from gateway.cluster.storage.embedded_engine import EmbeddedEngine
from gateway.cluster.storage.engines.choice import open_engine
from gateway.cluster.storage.move.old_copy import OldCopy
from gateway.cluster.storage.move.procedure import Move, return_to_embedded
from gateway.cluster.storage.move.target import Target
from gateway.cluster.storage.move_record import Stage, engine_title
from gateway.cluster.storage.process_settings import load_settings
from gateway.config.load import load
from gateway.core.errors import ConfigError, GatewayError
from gateway.pipeline.plan.kinds import kinds
from gateway.pipeline.views.source import ClusterView
from gateway.terminal.control_client import call
from gateway.terminal.text import echo

T = TypeVar("T")


def move_store(config: Path, state: Path, *, is_confirmed: bool) -> None:
    """Move the store to the engine of a configuration. Raises `GatewayError`."""
    running = _running_storage(state)
    settings = _target_settings(config, state, running)
    if running.has_sites or settings.sites is not None:
        raise GatewayError(
            "a site with `sites` cannot be moved by this command: follow 'A site that shares keys' in "
            "docs/gateways/moving-the-store.md"
        )
    if running.engine not in {"", settings.engine}:
        raise GatewayError(
            f"programs use {engine_title(running.engine)}: only the embedded store can be moved"
        )
    _require_no_probation(running)
    _require_same_release(state)
    stage = asyncio.run(_run(partial(Move.run, is_confirmed=is_confirmed), settings, running, state))
    old_copy = "deleted" if stage is Stage.DELETED else "kept"
    echo(f"the store has moved to {engine_title(settings.engine)}, and the old copy is {old_copy}")
    echo(f"set `storage.engine: {settings.engine}` on every gateway, and start their storage platforms")


def delete_old_copy(config: Path, state: Path) -> None:
    """Delete the programs' data from the embedded store. Raises `GatewayError`."""
    running = _running_storage(state)
    _require_no_probation(running)
    asyncio.run(_run(Move.delete_old_copy, _target_settings(config, state, running), running, state))
    echo("the old copy is deleted")


def return_store(config: Path | None, state: Path, *, is_confirmed: bool) -> None:
    """Let programs use the embedded store again. Raises `GatewayError`."""
    running = _running_storage(state)
    settings = None if config is None else _external_settings(config, state, running)

    async def run() -> str:
        async with AsyncExitStack() as stack:
            embedded, target = _open_embedded(running), None
            stack.push_async_callback(embedded.close)
            if settings is not None:
                external = open_engine(settings, SystemClock())
                stack.push_async_callback(external.close)
                target = Target(external, engine_title(settings.engine))
            return await return_to_embedded(OldCopy(embedded), target, is_confirmed=is_confirmed)

    echo(asyncio.run(run()))


async def _run(
    step: Callable[[Move], Awaitable[T]], settings: StorageSettings, running: RunningStorage, state: Path
) -> T:
    clock = SystemClock()
    embedded, external = _open_embedded(running), open_engine(settings, clock)
    try:
        target = Target(external, engine_title(settings.engine))
        load_store = partial(asyncio.to_thread, _load_store, state)
        return await step(
            Move(OldCopy(embedded), target, settings, load_store=load_store, report=echo, clock=clock)
        )
    finally:
        await asyncio.gather(embedded.close(), external.close())


def _open_embedded(running: RunningStorage) -> EmbeddedEngine:
    socket = Path(running.socket)
    return EmbeddedEngine(socket, cluster=running.cluster, member=running.member, clock=SystemClock())


def _load_store(state: Path) -> Store:
    """Read the store from a new snapshot, which is faster than listing it and also has the leases."""
    file = write_snapshot(state)
    try:
        data = file.read_bytes()
    except OSError as error:
        raise GatewayError(f"{file}: {error.strerror}") from error
    check_snapshot(data)
    if not (encoded := decode_verified_state(data)):
        raise GatewayError("this gateway is a witness, which has no data: run the command on another member")
    return Store.decode(encoded)


def _running_storage(state: Path) -> RunningStorage:
    missing = (
        "the configuration of the running gateway has no `storage` section: add one without `engine`, reload "
        "the gateway, and repeat the command"
    )
    return msgspec.json.decode(
        request_storage("GET", RUNNING_PATH, state, missing=missing), type=RunningStorage
    )


def _target_settings(config: Path, state: Path, running: RunningStorage) -> StorageSettings:
    if (settings := _external_settings(config, state, running)) is None:
        raise ConfigError(f"{config}: found no external engine, expected `storage.engine`: etcd or nats")
    return settings


def _external_settings(config: Path, state: Path, running: RunningStorage) -> StorageSettings | None:
    site = load(config, kinds(state=state))
    section = site.section(StorageSection)
    if section is None or section.engine == "embedded":
        return None
    settings = load_settings(site, Path(running.socket))
    if settings.cluster != running.cluster:
        raise ConfigError(f"{config}: found the cluster {settings.cluster}, expected {running.cluster}")
    return settings


def _require_no_probation(running: RunningStorage) -> None:
    if running.is_on_probation:
        raise GatewayError(
            "a configuration change or an update of this gateway is on probation: wait until it is confirmed"
        )


def _require_same_release(state: Path) -> None:
    """Refuse while an update is rolled out, because an earlier release would ignore the move."""
    view = msgspec.json.decode(call("GET", PATH, state, {}), type=ClusterView)
    own = next((member.version for member in view.members if member.number == view.member), "")
    for member in view.members:
        if member.version not in {"", own}:
            raise GatewayError(
                f"found version {member.version} on member {member.number}, expected {own} on all members: "
                "complete the update first"
            )
