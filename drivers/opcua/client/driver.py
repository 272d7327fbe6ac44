"""The OPC UA client driver, which reads from and writes to one server."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable, Collection, Iterable, Mapping, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from functools import partial
from pathlib import Path
from typing import Final
from urllib.parse import urlsplit

import msgspec

from drivers.opcua.client.backfill.gap import GapReader
from drivers.opcua.client.backfill.unread_history import COMMIT_TIMEOUT_S, UnreadHistory
from drivers.opcua.client.commands import CommandSession, NodeCommands
from drivers.opcua.client.connection.connecting import connect_timeout_s, open_session, try_address
from drivers.opcua.client.connection.left_session import LeftSession
from drivers.opcua.client.connection.server_condition import ServerCondition
from drivers.opcua.client.connection.server_expiry import ServerExpiry
from drivers.opcua.client.connection.session import CONNECTION_ERRORS, ServerSession, describe_error
from drivers.opcua.client.connection.standby import StandbyCheck
from drivers.opcua.client.connection.trust import ServerTrust
from drivers.opcua.client.datatypes.type_finder import TypeFinder
from drivers.opcua.client.finding.tag_finder import TagFinder
from drivers.opcua.client.findings import Findings
from drivers.opcua.client.items import Device, Item
from drivers.opcua.client.link import OpcUaLink
from drivers.opcua.client.receiving.intake import Intake
from drivers.opcua.client.receiving.lost_sources import LostSources
from drivers.opcua.client.receiving.monitored_items import MonitoredItems
from drivers.opcua.client.receiving.monitoring import Monitoring
from drivers.opcua.client.receiving.revisions import Revisions
from drivers.opcua.client.writes.calling import MethodCaller
from drivers.opcua.client.writes.pulsing import NodePulses
from drivers.opcua.client.writes.writing import Writer
from drivers.opcua.describe import describe_message
from drivers.opcua.security.certificate_alarm import CHECK_INTERVAL_NS, CertificateAlarm
from drivers.opcua.security.certificates import FOLDER
from drivers.opcua.wire.values import DataValue, NodeId
from gateway.core.alarms import ReportedAlarms
from gateway.core.bounded import QueueLevel
from gateway.core.clock import Clock
from gateway.core.command import Command, CommandResult
from gateway.core.driver import DiscoveredTagsCallback, LinkReport, LinkState, PastValues
from gateway.core.errors import LinkError
from gateway.core.frames import FrameDirection, FrameLog
from gateway.core.health.wire_counts import WireCounts
from gateway.core.point import Layout
from gateway.core.ports import Sink
from gateway.kit.connection import ClientConnection
from gateway.kit.link_keys import backoff_of
from gateway.kit.polling import Polling, Reading
from gateway.kit.writes.batches import BatchExecutor
from gateway.kit.writes.commands import CommandExecutor, command_limits

COMMANDS, SELECTIONS = command_limits("opcua_client", "servers")
TRUST_CHECK_S: Final = 50.0


class OpcUaClient:
    """The OPC UA client of one link. `run` keeps it connected until it is cancelled."""

    def __init__(
        self,
        name: str,
        model: OpcUaLink,
        stations: Sequence[Device],
        items: Sequence[Item],
        *,
        read_back_ns: Mapping[Item, int],
        at_once: Mapping[str, int],
        findings: Findings,
        finder: TagFinder,
        sink: Sink,
        clock: Clock,
    ) -> None:
        """Create a client.

        `read_back_ns` is the read-back timeout of each tag whose writes are verified. The client fills in
        `findings` while it runs.
        """
        self.frames: Final = FrameLog(describe_message)  # messages are recorded unencrypted
        self._name: Final = name
        self._model: Final = model
        self._stations: Final = tuple(stations)
        self._items: Final = tuple(items)
        self._findings: Final = findings
        self._finder: Final = finder
        self._sink: Final = sink
        self._clock: Final = clock
        self._trust = ServerTrust(Path(FOLDER) / name, clock)
        self._certificate_alarm: Final = CertificateAlarm(name, "the server")
        self._expiry: Final = ServerExpiry(name, accepts_expired=model.expired_certificate == "accept")
        self._standby: Final = StandbyCheck(name, (model.url, *model.standby), self._try_address)
        self._left_session: Final = LeftSession()
        self._revisions: Final = Revisions(name)
        self._monitored: Final = MonitoredItems(
            items, self._revisions, findings.polled, clock=clock, keep_alive_ns=model.keep_alive_ns
        )
        self._session: ServerSession | None = None
        self._previous_requests = 0  # requests made in earlier sessions
        self._monitoring: Monitoring | None = None
        self._intake: Final = Intake(name, sink, clock, self._count, findings.types)
        silence_ns = model.keep_alive_ns + model.timeout_ns
        self._unread: Final = UnreadHistory(name, items, self._intake, clock, silence_ns=silence_ns)
        health = {station.health.name: station.health for station in stations}
        self._reports: Final = Polling({}, _nothing_is_polled, sink=sink, clock=clock, devices=health)
        self._lost_sources: Final = LostSources(items)
        self._connection: Final = ClientConnection(
            name,
            model.peer(),
            self._connect,
            clock=clock,
            losses=CONNECTION_ERRORS,
            open_timeout_s=(1 + len(model.standby)) * connect_timeout_s(model) + COMMIT_TIMEOUT_S + 1,
            backoff=backoff_of(model.reconnect),
        )
        self._by_name: Final = {(item.station.health.name, item.point.tag): item for item in items}
        self._pulses: Final = NodePulses(
            model.url,
            timeout_ns=model.timeout_ns,
            clock=clock,
            items=self._by_name,
            read_tags=self.read_tags,
            reason_down=self._reason_down,
            reconnect_now=self._connection.skip_backoff,
        )
        self.store_pulses_in: Final = self._pulses.timing.use_store
        self.is_pulsing: Final = self._pulses.timing.is_pulsing
        self.end_pulses: Final = self._pulses.timing.end_all
        self._commands: Final = NodeCommands(
            read_back_ns, self._intake, clock, pulses=self._pulses, reason_down=self._reason_down
        )
        commands: CommandExecutor[Item, None] = CommandExecutor(
            self._commands,
            {name: item for name, item in self._by_name.items() if item.point.writable},
            at_once=at_once,
            bounds=(COMMANDS, SELECTIONS),
            clock=clock,
            peer="server",
            setting="commands_at_once",
        )
        self._execute: Final = commands.execute
        self._batches: Final = BatchExecutor(self._commands, commands, clock=clock, peer="server")
        self.batch_length: Final = self._batches.batch_length
        self.validate_command: Final = commands.validate_command
        self.written_value: Final = commands.written_value
        self.levels: Final[Callable[[], tuple[QueueLevel, ...]]] = commands.levels

    def set_state_dir(self, state: Path) -> None:
        """Keep the link's certificates and its record of unread history in the state directory."""
        folder = state / FOLDER / self._name
        self._trust = ServerTrust(folder, self._clock)
        self._unread.set_state_dir(folder)

    def recall_from(self, history: PastValues) -> None:
        """Set the gateway's history, from which the last recorded value of each tag is looked up."""
        self._unread.recall_from(history)

    def report_tags_to(self, take_tags: DiscoveredTagsCallback) -> None:
        """Set the callback that receives discovered tags."""
        self._finder.take_tags = take_tags

    def report_faults_to(self, alarms: ReportedAlarms) -> None:
        """Set where the expiry alarms for the client and server certificates are reported."""
        self._certificate_alarm.alarms = self._expiry.alarms = alarms

    def find_tags(self) -> None:
        """Request a new tag discovery on the server."""
        self._finder.request_discovery()

    async def run(self) -> None:
        """Connect to the server and read from it, reconnecting as needed, until cancelled."""
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._reports.run())
            tasks.create_task(self._keep_connected())
            tasks.create_task(self._pulses.timing.run())
            tasks.create_task(self._check_certificates_daily())

    async def drain(self) -> None:
        """Receive what the subscriptions have queued, as closing deletes it. See `DrainingDriver`."""
        if self._monitoring is not None:
            await self._monitoring.drain()

    def expect_successor(self) -> None:
        """Leave the session open, so that the server keeps queueing changes. See `HandingOverDriver`."""
        self._left_session.has_successor = self._monitored.can_resume

    def inherit(self, previous: object) -> None:
        """Continue the session and subscriptions from before a reload. See `InheritingDriver`."""
        if isinstance(previous, OpcUaClient):
            self._continue_from(previous)

    def _continue_from(self, previous: OpcUaClient) -> None:
        if previous._name == self._name and previous._left_session.has_successor:
            self._left_session.inherit(previous._left_session)
            self._monitored.inherit(previous._monitored)
            self._standby.next_url = previous._standby.active_url

    def report(self, now_ns: int) -> LinkReport:
        """Return the status report of the link."""
        session = self._session
        requests = self._previous_requests + (0 if session is None else session.requests)
        report = self._reports.report(self._connection, WireCounts(requests=requests))
        if report.is_up and (self._monitoring is None or not self._monitoring.is_flowing):
            reason = "waiting for the server's first notification"
            report = msgspec.structs.replace(report, state=LinkState.CONNECTING, reason=reason)
        warnings = (
            self._revisions.warning,
            self._standby.warning,
            self._expiry.warning,
            report.warning,
        )
        warning = "; ".join(filter(None, warnings))
        counters = {"overflows of the server's queues": self._intake.overflows}
        report = msgspec.structs.replace(report, warning=warning, counters=counters)
        report = self._lost_sources.apply_to(report)
        return report.with_losses(self._finder.warning, self._intake.warning(now_ns))

    def read_now(self, device: str) -> None:
        """Read all tags of a device now. If the link is down, reconnect without waiting for the backoff."""
        self._connection.skip_backoff()
        if self._monitoring is not None:
            items = (item for item in self._items if item.station.health.name == device)
            self._monitoring.reads.request_named(items)

    def read_named(self, device: str, tags: Collection[str]) -> None:
        """Read the tags of a record. See `NamedReader`."""
        if self._monitoring is not None:
            self._monitoring.reads.request_named(self._find(device, tags))

    def read_tags(self, device: str, tags: Iterable[str]) -> None:
        """Read written tags, because the server samples them only at their scan rate. See `TagReader`."""
        if self._monitoring is not None:
            self._monitoring.reads.request(self._find(device, tags))

    def _find(self, device: str, tags: Iterable[str]) -> list[Item]:
        return [item for tag in tags if (item := self._by_name.get((device, tag))) is not None]

    async def execute(self, command: Command, on_sent: Callable[[], None]) -> CommandResult:
        """Write a value or call a method. Implements `CommandTarget.execute`."""

        async def execute() -> list[CommandResult]:
            return [await self._execute(command, on_sent)]

        return (await self._commands.with_write_status([command], execute()))[0]

    async def execute_combined(self, commands: Sequence[Command]) -> Sequence[CommandResult]:
        """Write several values in one request. Implements `BatchingTarget.execute_combined`."""
        return await self._commands.with_write_status(commands, self._batches.execute_combined(commands))

    async def precheck(self, commands: Sequence[Command]) -> CommandResult | None:
        """Check that the tags' nodes are certain. See `PrecheckingTarget`."""
        pairs = [(command, self._by_name.get((command.device, command.tag))) for command in commands]
        return await self._commands.precheck([(command, item) for command, item in pairs if item])

    def found_address(self, device: str, tag: str) -> NodeId | None:
        """Return the node that a tag's path leads to. See `RelocatingDriver`."""
        item = self._by_name.get((device, tag))
        return item.node if item is not None and item.location.has_path else None

    def busy_reason(self, device: str, tag: str) -> str:
        """Return the pulse that occupies the tag's variable, or an empty string. See `BusyTarget`."""
        item = self._by_name.get((device, tag))
        return "" if item is None else self._pulses.busy_reason(item)

    def _reason_down(self) -> str:
        return self._connection.reason_down

    def offline_reason(self, device: str) -> str:  # noqa: ARG002 - all devices share one server
        """Return why the link is down, or an empty string if it is up."""
        return "" if self._connection.state is LinkState.UP else self._connection.reason_down

    @property
    def session(self) -> ServerSession | None:
        """The open session, which "Find tags" shares, or None while the link is down."""
        return self._session

    def last_data_value(self, device: str, tag: str) -> DataValue | None:
        """Return the last DataValue received for a tag, or None."""
        item = self._by_name.get((device, tag))
        return None if item is None else item.last

    # Session handling

    async def _keep_connected(self) -> None:
        await self._unread.start()
        await self._connection.keep_open(self._run_session, lost=self._on_disconnect)

    @asynccontextmanager
    async def _connect(self) -> AsyncIterator[ServerSession]:
        await self._unread.save_before_connect()
        self._left_session.should_resume = self._monitored.can_resume
        async with AsyncExitStack() as stack:
            url, *standby = self._standby.start_attempt()
            model = self._model.model_copy(update={"url": url, "standby": standby})
            opened = open_session(model, self._trust, self._left_session)
            try:
                session = await stack.enter_async_context(opened)
                await self._standby.check(session)
            except Exception as error:
                self._mark_offline(describe_error(error))  # also if no connection was ever established
                raise
            finally:
                self._check_certificates()
            yield session

    async def _check_certificates_daily(self) -> None:
        """Check certificate expiry daily, because a session may last for years."""
        while True:
            await asyncio.sleep(CHECK_INTERVAL_NS / 1e9)
            self._check_certificates()

    def _check_certificates(self) -> None:
        now_ns = self._clock.wall_ns()
        self._certificate_alarm.check_expiry(self._trust.ends_ns, now_ns)
        self._expiry.check(self._trust.server_ends_ns, now_ns)

    async def _watch_trust(self, url: str) -> None:
        """Raise LinkError when the connected server's certificate is no longer trusted."""
        while self._model.security != "none":
            await asyncio.sleep(TRUST_CHECK_S)
            await asyncio.to_thread(self._trust.recheck, url)

    async def _try_address(self, url: str) -> ServerCondition | str:
        result = await try_address(url, self._model, self._trust)
        self._check_certificates()
        return result

    def _record_frame(
        self, url: str, direction: FrameDirection, octets: Callable[[], bytes], error: str
    ) -> None:
        """Record a message for `gateway frames` if a capture is active."""
        if self.frames.until_ns:
            self.frames.add(self._clock.monotonic_ns(), direction, octets(), urlsplit(url).netloc, error)

    async def _run_session(self, session: ServerSession) -> None:
        session.on_message = partial(self._record_frame, session.url)
        types = TypeFinder(session, self._findings.types)
        writer, caller = Writer(session, types), MethodCaller(session, types)

        def on_moved() -> None:
            writer.forget_types()
            self._finder.request_discovery()

        monitoring = Monitoring(
            session,
            self._monitored,
            self._intake,
            types,
            caller,
            clock=self._clock,
            keep_alive_ns=self._model.keep_alive_ns,
            is_blocked=self._sink.is_blocked,
            before_live=self._unread.before_live,
            followed=self._findings.followed,
            members=self._findings.members,
            on_moved=on_moved,
        )
        self._session = session
        self._pulses.start_session(session, monitoring.paths, writer)
        try:
            async with asyncio.TaskGroup() as tasks:
                tasks.create_task(session.renew())
                tasks.create_task(session.keep_open())
                tasks.create_task(self._watch_trust(session.url))
                for station in self._stations:
                    station.health.record_response()
                    station.update_status()
                    self._reports.cancel_loss(station.batcher)
                server_ns = await session.read_time()
                monitoring.report_clock(server_ns)
                await self._unread.restore(server_ns)
                await monitoring.open()
                await self._unread.start_live(server_ns)
                self._monitoring = monitoring
                self._commands.session = CommandSession(writer, caller, monitoring.paths, monitoring.reads)
                gap = GapReader(session, self._items, self._intake, monitoring, self._clock)
                await gap.start()
                tasks.create_task(gap.finish())
                tasks.create_task(self._unread.run())
                tasks.create_task(self._finder.run(session))
                tasks.create_task(self._standby.run(session))
                tasks.create_task(self._standby.watch(session))
                await monitoring.run()
        except* TimeoutError:
            session.is_unresponsive = True
            request = f" to a {session.timed_out}" if session.timed_out else ""
            raise LinkError(f"no response within {session.timeout_s:g} s{request}") from None
        finally:
            self._session = self._monitoring = self._commands.session = None
            self._pulses.end_session()
            self._previous_requests += session.requests
            self._intake.reset()
            self._unread.end_session()

    def _on_disconnect(self) -> None:
        if not self._left_session.is_open:  # closing the session has deleted its subscriptions
            self._monitored.abandon()
        self._mark_offline()

    def _mark_offline(self, reason: str = "") -> None:
        now_ns = self._clock.monotonic_ns()
        for station in self._stations:
            self._reports.lose(station.batcher)
            station.health.record_failure(reason or self._connection.reason_down, now_ns)
            station.health.demote(now_ns)

    def _count(self, values: int) -> None:
        self._reports.points_read += values


async def _nothing_is_polled(_layout: Layout) -> Reading:
    raise AssertionError("there are no layouts to poll")
