"""Opens the fleet's records where the settings say: in the cluster's store, or in a file."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable
from contextlib import AsyncExitStack, asynccontextmanager
from pathlib import Path
from typing import Final

from gateway.core.clock import Clock
from gateway.core.errors import GatewayError, StorageError
from gateway.fleet.errors import FleetError
from gateway.fleet.locations import Locations
from gateway.fleet.server import authority
from gateway.fleet.server.file_records import file_records
from gateway.fleet.server.records import HeldRecords, RecordStore, next_write
from gateway.fleet.settings import ClusterSettings
from gateway.fleet.trust.layout import write_durably

RECORDS_FILE: Final = "records.sqlite"
IN_CLUSTER: Final = "in-cluster"  # a file with the name of the cluster that has the records


@asynccontextmanager
async def open_records(
    locations: Locations,
    cluster: ClusterSettings | None,
    *,
    clock: Clock,
    standing_by: Callable[[int], None],
    lease_s: float,
) -> AsyncIterator[HeldRecords]:
    """As `cluster_records`. A gateway that becomes a member takes its fleet into the cluster."""
    file, mark = locations.server / RECORDS_FILE, locations.server / IN_CLUSTER
    if cluster is None:
        if mark.exists():
            raise FleetError(
                f"the fleet lies in the store of the cluster {mark.read_text()}, and this gateway is no "
                f"member now: bring back the section `cluster`, or remove {mark} to begin without that store"
            )
        async with file_records(file) as records:
            yield records
        return
    from gateway.fleet.server.cluster_records import cluster_records, local_client

    async with AsyncExitStack() as at_end:
        client = local_client(locations.server_store, cluster.name, cluster.member, clock)
        at_end.push_async_callback(client.close)
        try:
            await at_end.enter_async_context(client)
            shared = await at_end.enter_async_context(
                cluster_records(client, cluster.member, standing_by=standing_by, lease_s=lease_s)
            )
        except GatewayError as error:
            raise StorageError(
                f"the store of the cluster {cluster.name} does not answer ({error}): see whether the gateway "
                "runs, and `gateway cluster status`"
            ) from error
        if file.exists() and not mark.exists():
            await _move(file, shared)
        write_durably(mark, cluster.name.encode(), mode=0o600)
        yield shared


async def _move(file: Path, shared: RecordStore) -> None:
    """The authority goes last: a store that has it has all. The file stays as it is."""
    async with file_records(file) as local:
        records = dict(await local.load(""))
    own = {key: records.pop(key) for key in tuple(records) if key.startswith(authority.RECORDS)}
    there = await shared.load(authority.RECORDS)
    if there:
        if there != own and any(key.startswith("members/") for key in records):
            raise FleetError(
                f"the cluster keeps a fleet already, and {file} has another one: remove that file to serve "
                "the cluster's fleet, and pair its gateways again"
            )
        return
    while batch := next_write(records):
        await shared.write(batch)
        for key in batch:
            del records[key]
    await shared.write(own)
