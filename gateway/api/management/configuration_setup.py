"""The parts of `/config`, put together for one gateway."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import cache
from pathlib import Path
from typing import Final

import msgspec

import gateway
from gateway.aio.threads import Worker
from gateway.api.management.access_changes import AccessChanges
from gateway.api.management.access_log import AccessLog
from gateway.api.management.configuration import ConfigurationResource, TryOut, small_schema
from gateway.api.management.configuration_files import ConfigurationFiles
from gateway.api.management.configuration_kept import drafts_of
from gateway.api.management.restart import RestartRoutes
from gateway.change.transaction import Transaction
from gateway.core.clock import Clock
from gateway.core.errors import StorageError
from gateway.core.tasks import Launch
from gateway.disk.filesystem import FileSystem

SCHEMA: Final = Path("configs/gateway.schema.json")


class ConfigurationPorts(msgspec.Struct, frozen=True, kw_only=True):
    """What the running gateway offers for it: see `gateway.runtime.ports`."""

    home: Path
    main_file: Path
    filesystem: FileSystem
    try_out: TryOut
    transaction: Transaction
    restart_pending: Callable[[], Sequence[str]]
    restart: Callable[[], None]
    launch: Launch


def configuration_resource(
    ports: ConfigurationPorts,
    files: Callable[[], ConfigurationFiles],
    *,
    state: Path,
    clock: Clock,
    worker: Worker,
    log: AccessLog,
) -> ConfigurationResource:
    """`files()` is called in the thread of `worker`. `log`: the audit."""

    async def errors() -> Sequence[str]:
        return (await ports.try_out({})).errors

    restart = RestartRoutes(
        ports.transaction,
        pending=ports.restart_pending,
        errors=errors,
        restart=ports.restart,
        launch=ports.launch,
        log=log,
    )
    return ConfigurationResource(
        files,
        ports.transaction,
        drafts_of(ports.filesystem, state),
        access=AccessChanges(ports.main_file, state),
        more_routes=restart.routes(),
        try_out=ports.try_out,
        worker=worker,
        clock=clock,
        log=log,
        schema=_schema,
    )


@cache
def _schema() -> bytes:
    """Beside the sources, or where the package carries it."""
    package = Path(gateway.__file__).parent
    for place in (package.parent / SCHEMA, package / "share" / SCHEMA):
        if place.is_file():
            return small_schema(place.read_bytes())
    raise StorageError(f"{SCHEMA} is missing in this installation")
