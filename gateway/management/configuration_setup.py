"""The parts of `/config`, put together for one gateway."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from functools import cache
from pathlib import Path
from typing import Final

import msgspec

import gateway
from gateway.aio.threads import Worker
from gateway.api.source import Status
from gateway.core.clock import Clock
from gateway.core.errors import StorageError
from gateway.core.tasks import Launch
from gateway.disk.filesystem import FileSystem
from gateway.disk.state_directory import configuration_change
from gateway.management.access_log import AccessLog
from gateway.management.configuration import ConfigurationResource, TryOut, small_schema
from gateway.management.configuration_changes import ConfigurationChanges
from gateway.management.configuration_drafts import Drafts
from gateway.management.configuration_files import ConfigurationFiles

SCHEMA: Final = Path("configs/gateway.schema.json")


class ConfigurationPorts(msgspec.Struct, frozen=True, kw_only=True):
    """What the running gateway offers for it: see `gateway.runtime.ports`."""

    home: Path
    filesystem: FileSystem
    status: Callable[[], Status]
    try_out: TryOut
    reload: Callable[[], Awaitable[Sequence[str]]]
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
    drafts = Drafts(ports.filesystem, configuration_change(state).with_name("drafts"))

    def kept(by: str, why: str, has_files: bool) -> None:  # noqa: FBT001 - as `ConfigurationChanges` calls it
        found = files()
        found.revisions.note(found.read(), by=by, why=why, at_ms=clock.wall_ns() // 1_000_000)
        if has_files:
            drafts.discard(by)

    return ConfigurationResource(
        files,
        ConfigurationChanges(
            filesystem=ports.filesystem,
            state=state,
            clock=clock,
            worker=worker,
            status=ports.status,
            reload=ports.reload,
            launch=ports.launch,
            kept=kept,
        ),
        drafts,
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
