"""Assembles the `/config` resource for a running gateway."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import cache
from pathlib import Path
from typing import Final

import msgspec

import gateway
from gateway.aio.tasks.threads import Worker
from gateway.api.management.access_changes import AccessChanges
from gateway.api.management.auth.access_log import AccessLog
from gateway.api.management.editor.configuration import ConfigurationResource
from gateway.api.management.editor.configuration_confirmed import draft_store
from gateway.api.management.editor.configuration_draft_files import DraftFiles
from gateway.api.management.editor.configuration_edit_routes import EditRoutes
from gateway.api.management.editor.configuration_editor import DraftEditor
from gateway.api.management.editor.configuration_files import ConfigurationFiles
from gateway.api.management.editor.configuration_tag_files import TagFileRoutes
from gateway.api.management.editor.configuration_uploads import Uploads
from gateway.api.management.restart import RestartRoutes
from gateway.api.ports import Configuration, Ports
from gateway.core.errors import StorageError
from gateway.pipeline.status.status import Status

SCHEMA: Final = Path("configs/gateway.schema.json")


def configuration_resource(
    ports: Ports,
    files: Callable[[], ConfigurationFiles],
    *,
    worker: Worker,
    log: AccessLog,
) -> ConfigurationResource:
    """Build the `/config` resource.

    `files()` is called in the thread of `worker`, and `log` is the audit log.
    """
    configuration, state = ports.host(Configuration), ports.state
    transaction = configuration.transaction()

    async def errors() -> Sequence[str]:
        return (await configuration.try_out({})).errors

    restart = RestartRoutes(
        transaction,
        pending=configuration.restart_pending,
        errors=errors,
        restart=configuration.restart,
        launch=ports.supervisor.launch,
        log=log,
    )
    drafts, access = draft_store(ports.filesystem, state), AccessChanges(configuration.main_file, state)
    editor = DraftEditor(
        DraftFiles(files, drafts, main_file=configuration.main_file, state=state),
        transaction,
        access=access,
        try_out=configuration.try_out,
        validate=configuration.validate,
        served=lambda name: ports.host(Status).model.served_hosts(name),  # noqa: PLW0108 - looked up on use
        worker=worker,
        clock=ports.clock,
        log=log,
    )
    return ConfigurationResource(
        files,
        transaction,
        drafts,
        access=access,
        editor=editor,
        more_routes=[
            *restart.routes(),
            *EditRoutes(editor).routes(),
            *TagFileRoutes(editor, worker).routes(),
            Uploads(editor, ports.filesystem, configuration.main_file, worker=worker, log=log).route(),
        ],
        try_out=configuration.try_out,
        worker=worker,
        clock=ports.clock,
        log=log,
        schema=_schema,
    )


@cache
def _schema() -> bytes:
    """Return the compact JSON Schema, from the source tree or the installed package."""
    package = Path(gateway.__file__).parent
    for path in (package.parent / SCHEMA, package / "share" / SCHEMA):
        if path.is_file():
            return msgspec.json.format(path.read_bytes(), indent=-1)
    raise StorageError(f"{SCHEMA} is missing from this installation")
