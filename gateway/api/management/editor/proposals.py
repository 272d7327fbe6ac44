"""Builds a `Proposal`: the caller's draft with further edits, and the state of the running connections."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Final

from gateway.aio.tasks.threads import Worker
from gateway.api.connections.entries import all_connections
from gateway.api.connections.live import claims_of
from gateway.api.connections.proposal import Proposal, RunningConnection, RunningDevice
from gateway.api.connections.secret_guard import permitted_uses, settings_digest
from gateway.api.management.editor.configuration_editor import DraftEditor
from gateway.api.ports import Configuration, Ports
from gateway.api.request import ApiError, Caller, Fault
from gateway.config.editing.operations import Operation
from gateway.config.site import Site
from gateway.core.contracts.connection_test import Connection
from gateway.core.errors import StorageError
from gateway.core.health.components import ComponentState
from gateway.pipeline.status.status import Status
from gateway.pipeline.status.verdicts import Verdict
from gateway.pipeline.views.source import DeviceStatus


class Proposals:
    """Prepares unapplied settings for use in a child process. Nothing is saved."""

    def __init__(self, ports: Ports, editor: DraftEditor, *, worker: Worker) -> None:
        self._ports: Final = ports
        self._editor: Final = editor
        self._worker: Final = worker

    async def build(
        self, caller: Caller, operations: Sequence[Operation] = (), secrets: Mapping[str, str] | None = None
    ) -> Proposal:
        """Return the caller's draft after `operations`, not validated. Raises `ApiError`."""
        ports, configuration = self._ports, self._ports.host(Configuration)
        try:
            edited = await self._editor.propose(caller, list(operations), dict(secrets or {}))
        except StorageError as error:
            raise ApiError(503, str(error), headers=(("Retry-After", "10"),)) from error
        site, status, draft = ports.site(), ports.host(Status), edited.before.stored
        verdicts = {verdict.facts.id: verdict for verdict in status.model.report().verdicts}
        devices = {device.name: device for link in status.status().links for device in link.devices}

        def assemble() -> Proposal:
            connections = list(all_connections(site))
            config_dir = configuration.main_file.absolute().parent
            return Proposal(
                main_file=str(configuration.main_file.absolute()),
                state=str(ports.state.absolute()),
                instead={str(config_dir / name): data for name, data in edited.changes.items()},
                typed_secrets=dict(edited.secrets),
                typed_texts=(
                    "\n".join(_texts([operation.value for operation in operations])),
                    *filter(None, () if draft is None else draft.files.values()),
                ),
                running=tuple(_running(connection, site, verdicts, devices) for connection in connections),
                permitted=permitted_uses(connections),
            )

        return await self._worker.run(assemble)

    async def faults(
        self,
        caller: Caller,
        operations: Sequence[Operation],
        secrets: Mapping[str, str],
        errors: Sequence[str],
    ) -> tuple[Fault, ...]:
        """Convert the error lines of a proposal to faults with paths."""
        edited = await self._editor.propose(caller, list(operations), dict(secrets))
        return tuple(await self._editor.faults(edited, errors))


def _running(
    connection: Connection, site: Site, verdicts: Mapping[str, Verdict], devices: Mapping[str, DeviceStatus]
) -> RunningConnection:
    verdict = verdicts.get(f"{connection.kind}/{connection.name}")
    state = ComponentState.STARTING if verdict is None else verdict.base_state
    is_unused = False
    if connection.is_on_demand and verdict is not None:
        is_unused = not verdict.facts.progress and not verdict.facts.pending
        if state is ComponentState.OK and verdict.base_reason:  # its last attempt failed
            state = ComponentState.DEGRADED
        elif state is ComponentState.OK and not verdict.facts.progress:  # its first attempt has not ended
            state = ComponentState.STARTING
    return RunningConnection(
        path=connection.path,
        name=connection.name,
        label=f"{connection.kind} {connection.name}",
        settings=settings_digest(connection.model),
        claims=claims_of(connection, site),
        state=state,
        reason="" if verdict is None else verdict.base_reason,
        is_unused=is_unused,
        devices={
            spec.name: RunningDevice(settings_digest(spec.model), device.state, device.reason)
            for spec in connection.devices
            if (device := devices.get(spec.name)) is not None
        },
    )


def _texts(value: object) -> Iterator[str]:
    pending = [value]
    while pending:
        item = pending.pop()
        if isinstance(item, dict | list):
            pending += item.values() if isinstance(item, dict) else item
        else:
            yield str(item)
