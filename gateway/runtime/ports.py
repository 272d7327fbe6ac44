"""What the running gateway offers its services."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING

import msgspec

from gateway.aio.supervisor import Supervisor
from gateway.api.answers import Pending, Response
from gateway.api.operators import OperatorSource
from gateway.cluster.api import ClusterSource
from gateway.config.site import Site
from gateway.core.alarms import Alarms
from gateway.core.clock import Clock
from gateway.core.driver import DeviceReader
from gateway.core.ports import ServerEventLog
from gateway.core.tasks import RunInThread
from gateway.disk.filesystem import FileSystem
from gateway.features.explain.api import ExplainSource
from gateway.pipeline.commands.dispatcher import CommandDispatcher
from gateway.pipeline.delivery.deliveries import Deliveries
from gateway.pipeline.flow.hub import Hub
from gateway.pipeline.flow.image import Reading
from gateway.pipeline.flow.outbox import Position
from gateway.pipeline.journal.journal import Journal
from gateway.pipeline.plan.trial import TrialResult
from gateway.pipeline.status.history import HistoryService
from gateway.pipeline.status.recent_logs import RecentLogs
from gateway.pipeline.views.source import StatusSource

if TYPE_CHECKING:  # a site without tags over time does not load them
    from gateway.change.transaction import Transaction
    from gateway.pipeline.windows.engine import TimeWindows


class Ports(msgspec.Struct, frozen=True, kw_only=True):
    """Narrow interfaces. A service is given those it needs, one by one, where the list makes it."""

    # For every service
    clock: Clock
    supervisor: Supervisor  # tasks: `spawn` what runs on, `launch` what is done once
    run_in_thread: RunInThread  # small writes to the state
    filesystem: FileSystem
    state: Path  # directory of what is kept
    journal: Path  # directory of the journal, which may be on another disk
    configuration: Path  # directory of the configuration: files that it names are relative to it
    main_file: Path  # of the configuration; it need not be called gateway.yaml
    site: Callable[[], Site]  # the configuration as it is now
    commands: CommandDispatcher  # one for commands of any source: checked, written down, carried out
    read: Callable[[str, str], Reading | None]  # the last value of device and tag; None where there is none
    history: HistoryService  # past values
    windows: Callable[[], TimeWindows | None]  # tags over time; None for a site without them

    # For those that deliver values, or show the gateway
    site_clock: Clock  # as devices and clients are to believe it
    hub: Hub
    deliveries: Deliveries
    records: Journal  # what stands in the journal
    committed: Callable[[], Position]  # what is surely on disk
    is_settled: Callable[[], bool]  # at a stop: nothing more comes by itself
    server_events: ServerEventLog
    status: StatusSource
    explain: ExplainSource
    operators: OperatorSource
    devices: DeviceReader  # asks a device out of turn
    alarms: Callable[[], Alarms | None]  # None for a site without alarms
    connection: Callable[[str], int]  # the number of an uplink's connection, 0 while there is none
    analysis: Callable[[], object]  # the service `analyze`
    notifying: Callable[[], object]  # the service `notify`
    documents: Callable[[], object]  # the service `documents`
    fleet: Callable[[], object]  # the service `fleet`
    logs: RecentLogs
    restart: Callable[[], None]  # end in order, and begin anew
    restart_pending: Callable[[], Sequence[str]]  # changed sections that apply at the next start
    transaction: Callable[[], Transaction]  # changes the configuration on trial
    shadows: Callable[[], object]  # the service `sync`; None for a site without it
    leads: Callable[[], Awaitable[bool]]  # whether this gateway leads its cluster
    cluster: Callable[[], ClusterSource | None]  # its store; None for a site without a cluster
    member: Callable[[], object]  # the service `cluster`: this gateway as a member; None for no member
    storage: Callable[[], object]  # the service `storage`
    try_out: Callable[
        [Mapping[str, bytes | None]], Awaitable[TrialResult]
    ]  # the configuration with other files
    reload: Callable[[], Awaitable[Sequence[str]]]  # why it is refused; returns once it is taken over
    publish_document: Callable[[str, bytes, bytes], Awaitable[str | None]]  # uplink, topic, payload
    publish_alarm: Callable[[str, bytes, bytes], Awaitable[str | None]]  # as above, whatever the data budget
    accept_document: Callable[[str, bytes, bytes], Awaitable[None]]  # as above: what an uplink writes
    answer: Callable[[bytes, str, str, str], Response | Pending | None]  # to a request that a service serves
