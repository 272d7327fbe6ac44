"""A running gateway: everything wired together, started, reloaded and stopped."""

from __future__ import annotations

import asyncio
import logging
import signal
from collections.abc import Callable, Mapping, Sequence
from functools import cached_property, partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from gateway.aio.crashes import CrashLog
from gateway.aio.heap import growing
from gateway.aio.memory import give_back
from gateway.aio.supervisor import Supervisor
from gateway.aio.threads import Worker
from gateway.api.answers import Pending, Response
from gateway.api.cluster import ClusterSource
from gateway.api.reload import RELOAD_PATH, answer_reload
from gateway.api.shadow_configuration import PATH as CHANGE_PATH
from gateway.api.updates import PATH as UPDATES_PATH
from gateway.change import restart_state
from gateway.change.snapshot import SNAPSHOT_PATH
from gateway.commands.dispatcher import REFUSED_AT_ONCE_MAX
from gateway.config.files import main_file
from gateway.config.load import ConfigErrors, load
from gateway.config.site import Site
from gateway.core.abilities import implements
from gateway.core.alarms import Alarms, ReportedAlarms
from gateway.core.bounded import Level
from gateway.core.clock import Clock, TrustedClock
from gateway.core.command import Command, CommandResult
from gateway.core.errors import ConfigError, GatewayError, InvariantError, StorageError
from gateway.core.service import Part
from gateway.disk.state_directory import BACKLOG_AT_STOP, remove_fleet_settings
from gateway.disk.whole import WholeFile
from gateway.explain.service import ExplainService
from gateway.flow.audit import Audit
from gateway.plan.alarms import has_own_alarms
from gateway.plan.compiled import Compiled, compile_site, have_same_uplinks, says_the_same
from gateway.plan.kinds import kinds
from gateway.plan.trial import RunningSite, TrialResult, changed_at_start, start_settings, try_out
from gateway.plan.trial_apart import TAGS_MIN, try_out_apart
from gateway.runtime import left_behind
from gateway.runtime.core import Core
from gateway.runtime.found_tags import FoundTagsWriter
from gateway.runtime.ports import Ports
from gateway.runtime.process import MAINTENANCE_TASK, WATCHDOG_TASK, Process
from gateway.runtime.service_list import SERVICES
from gateway.runtime.services import Services
from gateway.runtime.store import Store
from gateway.runtime.systemd import Watchdog, notify_systemd, set_watchdog, watchdog_s
from gateway.runtime.uplinks import Uplinks
from gateway.status.health import ClockAndCertificates
from gateway.status.history import HistoryService
from gateway.status.own_alarms import OwnAlarms
from gateway.status.recent_logs import keep_recent_logs
from gateway.status.status import Status

if TYPE_CHECKING:
    from gateway.change.startup import Startup
    from gateway.runtime.changes import Changes
    from gateway.runtime.installer_requests import InstallerRequests
    from gateway.runtime.snapshots import Snapshots

_log = logging.getLogger("gateway")

MAINTAIN_EVERY_S: Final = 1.0
TAG_BYTES: Final = 100  # that one takes in a file, about
EXIT_RESTART: Final = -1  # no exit code: whoever ran the gateway runs it again in the same process


class Gateway:
    """One process: `run` until a signal, `reload` on SIGHUP."""

    def __init__(
        self,
        config: Path,
        *,
        state: Path,
        clock: Clock,
        loaded: Callable[[], None] = lambda: None,
        startup: Startup | None = None,
    ) -> None:
        """`loaded()`: after the start, and after each reload, all that will stay is there."""
        self._config = config
        self._loaded = loaded
        self._state = state
        self._clock = clock
        self._site_clock: Clock = clock  # as devices, servers and commands are to believe it
        self._stop = asyncio.Event()
        self._exit_code = 0
        self._supervisor = Supervisor()
        self._crashes = CrashLog(clock)
        self._reading = Worker("journal-read")
        self._auditing = Worker("audit")
        self._loading = Worker("config")
        self._changing = Worker("change")
        self._startup = startup
        self._restart_state = restart_state.RestartState(fallback="" if startup is None else startup.fallback)
        self._reloads_asked = 0
        self._reload_waiters: list[asyncio.Future[None]] = []
        self._is_started = False
        self._recent_logs = keep_recent_logs()

    @property
    def is_started(self) -> bool:
        """Whether the start has succeeded."""
        return self._is_started

    async def run(self, site: Site) -> int:
        """Until SIGINT or SIGTERM; the exit code. Raises `GatewayError` where it cannot even start."""
        if site.journal.unsynchronised == "trust":  # journal and status go by what the operating system says
            self._site_clock = TrustedClock(self._clock)
        self.compiled = compile_site(site)  # the only place that keeps it: a reload replaces it
        self.compiled.site = site.without_text()
        self._started_with = start_settings(site)
        loop = asyncio.get_running_loop()
        self._store = Store(
            site,
            state=self._state,
            clock=self._clock,
            notify=loop.call_soon_threadsafe,
            fail=self._fail,
            live_only=self._on_live_only,
        )
        del site
        self._store.open(self.compiled.journaled)
        audit = Audit(self._store.filesystem, self._state / "audit")
        try:
            with self._crashes.collecting():
                await self._serve(audit)
        except BaseExceptionGroup as group:
            self._broken(group)
        finally:
            await self._close(audit)
        _log.info("stopped", extra={"exit": self._exit_code})
        return self._exit_code

    def stop(self) -> None:
        """Make `run` return, as SIGTERM does."""
        if self._exit_code == EXIT_RESTART:
            self._exit_code = 0
        self._stop.set()

    async def _serve(self, audit: Audit) -> None:
        """Everything that needs an open journal."""
        loop = asyncio.get_running_loop()
        self._wire(self.compiled, audit)
        self._store.report_orphans(self._core.deliveries.leaving_rules())
        for number in (signal.SIGINT, signal.SIGTERM):
            loop.add_signal_handler(number, self.stop)
        loop.add_signal_handler(signal.SIGHUP, self._ask_reload)
        failure: GatewayError | None = None
        try:
            async with self._supervisor:
                try:
                    await self._start()
                except GatewayError as error:  # raised below: here it would come out as one of a group
                    failure = error
                else:
                    await self._stop.wait()
                    # After STOPPING=1, systemd would kill the restarted process when its stop timeout ends.
                    is_restart = self._exit_code == EXIT_RESTART
                    notify_systemd("RELOADING=1\nSTATUS=restarting" if is_restart else "STOPPING=1")
                    _log.info("stopping: reading ends, what is on its way is delivered")
                    await self._drain()
        finally:
            await self.services.stop(outlives_links=True)
        if failure is not None:
            raise failure

    async def _start(self) -> None:
        """Raises `GatewayError` where something vital cannot."""
        await self.services.start(self.compiled, outlives_links=True)
        self.links.start(self.hub, self._reported_alarms())
        self._supervisor.spawn(MAINTENANCE_TASK, self._maintain)  # a service may take its time
        self._supervisor.spawn(WATCHDOG_TASK, self._heart().run)
        await self.services.start(self.compiled, outlives_links=False)
        self._forget_fleet()
        self._loaded()
        _log.info(
            "gateway runs",
            extra={
                "gateway": self.site.name,
                "points": len(self.hub.image),
                "links": len(self.links.running),
                "epoch": self.hub.position[0],
                "status": self.services.url(),
            },
        )
        notify_systemd("READY=1")
        self._is_started = True
        if self._startup is not None:
            set_watchdog()  # `gateway run` has extended it for this start
            if self._startup.trial is not None:
                self._changes.transaction.resume(self._startup.trial)
        if self._reloads_asked:
            self._supervisor.launch("reload", self._reload())

    def _forget_fleet(self) -> None:
        """Without the section there is no service that could take its settings back."""
        if self.site.fleet is None:
            try:
                remove_fleet_settings(self._state)
            except OSError as error:
                _log.warning("the fleet's settings of before stay", extra={"reason": str(error)})

    def _broken(self, group: BaseExceptionGroup[BaseException]) -> None:
        """A part found something that cannot be: say what, and end; anything else is not ours to swallow."""
        found, others = group.split(InvariantError)
        if others is not None or found is None:
            raise group
        _log.critical("gateway stops: something that cannot be is", exc_info=found)
        self._exit_code = 1

    # Wiring

    def _wire(self, compiled: Compiled, audit: Audit) -> None:
        core = self._core = Core(
            compiled,
            store=self._store,
            audit=audit,
            supervisor=self._supervisor,
            clock=self._clock,
            site_clock=self._site_clock,
            reading=self._reading,
            run_in_thread=self._auditing.run,
            state=self._state,
            fail=self._fail,
            leads=self._leads,
            told=self._commanded,
        )
        self.hub, self.dispatcher, self.links = core.hub, core.commands, core.links
        self._surroundings = ClockAndCertificates(
            lambda: self.site, clock=self._clock, read_files=self._read_files
        )
        self._own_alarms = OwnAlarms(
            site=lambda: self.site,
            report=lambda: self.status.model.report(),  # noqa: PLW0108 - the status is made below
            service=self._status_of,
            alarms=self._reported_alarms,
            clock=self._site_clock,
        )
        self._left_behind = left_behind.LeftBehind(
            WholeFile(self._store.filesystem, self._state / BACKLOG_AT_STOP), self._store.directory
        )
        self._process = Process(threads=self._thread_levels, crashes=self._crashes.totals, links=self.links)
        self.status = Status(
            hub=core.hub,
            parts=self._parts,
            clock=self._clock,
            site=compiled.site,
            crashes=self._crashes.loops,
        )
        self._service_ports = self._ports(core, compiled.site)
        self.services = Services(SERVICES, self._service_ports)
        self.services.make(compiled, is_start=True)
        self._apply(compiled)

    def _ports(self, core: Core, site: Site) -> Ports:
        """What services are given of all this."""
        store = self._store
        history = HistoryService(store.journal, clock=self._clock)
        core.links.recall_from(history)
        found = FoundTagsWriter(
            self._state,
            filesystem=store.filesystem,
            clock=self._clock,
            launch=self._supervisor.launch,
            run_in_thread=self._loading.run,
            is_as_loaded=lambda: says_the_same(self.compiled),
            try_out=self._load,
            reload=self._ask_reload,
        )
        core.links.report_tags_to(found.take)
        return Ports(
            clock=self._clock,
            supervisor=self._supervisor,
            run_in_thread=self._auditing.run,
            filesystem=store.filesystem,
            state=self._state,
            journal=store.directory,
            configuration=site.directory,
            main_file=main_file(self._config),
            site=lambda: self.compiled.site,
            commands=core.commands,
            read=core.read,
            history=history,
            windows=lambda: core.windows,
            site_clock=self._site_clock,
            hub=core.hub,
            deliveries=core.deliveries,
            records=store.journal,
            committed=store.committed,
            is_settled=core.is_settled,
            server_events=core.server_events,
            status=self.status,
            explain=ExplainService(
                configuration=lambda: (self.compiled, core.deliveries.routes),
                hub=core.hub,
                commands=core.commands,
                overrides=core.overrides,
                driver_of=core.links.driver_of,
                clock=self._clock,
                shadows=lambda: self.services.find("sync"),
            ),
            operators=core.overrides,
            devices=core.links,
            alarms=self._alarms,
            connection=self._connection,
            shadows=lambda: self.services.find("sync"),
            leads=self._leads,
            cluster=self._cluster,
            member=lambda: self.services.find("cluster"),
            storage=lambda: self.services.find("storage"),
            try_out=self._try_out,
            reload=self._reload_now,
            analysis=lambda: self.services.find("analyze"),
            notifying=lambda: self.services.find("notify"),
            documents=lambda: self.services.find("documents"),
            fleet=lambda: self.services.find("fleet"),
            logs=self._recent_logs,
            restart=self._restart,
            restart_pending=lambda: self._restart_state.pending,
            transaction=lambda: self._changes.transaction,
            publish_document=self._publish_document,
            publish_alarm=self._publish_alarm,
            accept_document=self._accept_document,
            answer=self._answer,
        )

    def _parts(self) -> Mapping[str, Part]:
        """All that tell of themselves."""
        others: dict[str, Part] = {
            "surroundings": self._surroundings,
            "own alarms": self._own_alarms,
            "process": self._process,
        }
        if self._restart_state.has_findings:
            others[restart_state.NAME] = self._restart_state
        if self._left_behind.elsewhere:
            others[left_behind.NAME] = self._left_behind
        return {**self._core.parts, **self.services.parts, **others}

    def _apply(self, compiled: Compiled) -> None:
        """This is the configuration from now on. Links and services that are new are started elsewhere."""
        self.site = compiled.site
        self._core.apply(compiled, self.services.connect)
        self.compiled = compiled
        self._own_layouts = compiled.own_layouts
        self.status.set_site(compiled.site)

    def _on_live_only(self) -> None:
        self._core.deliveries.disk_failed()

    def _restart(self) -> None:
        """Stop in order and start again, unless the gateway is already stopping."""
        if not self._stop.is_set():
            self._exit_code = EXIT_RESTART
            self._stop.set()

    def _fail(self, error: BaseException) -> None:
        """Something the gateway cannot go on without."""
        _log.critical("gateway stops", extra={"reason": str(error)})
        self._exit_code = 1
        self._stop.set()

    def _read_files(self, work: Callable[[], None]) -> None:
        """Aside: a disk may take its time."""

        def failed(error: BaseException) -> None:
            _log.error("certificates are not looked at", exc_info=error)

        self._auditing.submit(work, done=lambda _: None, failed=failed)

    def _commanded(self, command: Command, result: CommandResult) -> None:
        self.services.commanded(command, result)  # as below

    async def _leads(self) -> bool:
        return await self.services.leads()  # which are made after whoever asks

    async def _publish_document(self, uplink: str, topic: bytes, payload: bytes) -> str | None:
        return await self.services.publish_document(uplink, topic, payload)  # as above

    async def _publish_alarm(self, uplink: str, topic: bytes, payload: bytes) -> str | None:
        return await self.services.publish_document(uplink, topic, payload, is_alarm=True)  # as above

    async def _accept_document(self, uplink: str, topic: bytes, payload: bytes) -> None:
        await self.services.accept_document(uplink, topic, payload)  # as above

    def _connection(self, uplink: str) -> int:
        service = self.services.find("uplinks")  # as above
        return service.connection(uplink) if isinstance(service, Uplinks) else 0

    async def _try_out(self, files: Mapping[str, bytes | None]) -> TrialResult:
        home = main_file(self._config).parent
        instead = {home / name: data for name, data in files.items()}
        size = sum(len(data) for data in files.values() if data is not None)
        if max(len(self.hub.image), size // TAG_BYTES) > TAGS_MIN:
            return (await try_out_apart(self._config, instead, state=self._state)).below(home)
        running = RunningSite(
            compiled=self.compiled, site=self.site, links=dict(self.links.running), layouts=self._own_layouts
        )
        tried = await self._loading.run(
            partial(try_out, self._config, instead, state=self._state, running=running)
        )
        return tried.below(home)

    def _cluster(self) -> ClusterSource | None:
        service: Any = self.services.find("cluster") or self.services.find("cache")  # as above
        return service if service is not None and service.view().state != "stopped" else None

    def _status_of(self, name: str) -> object:
        part = self.services.parts.get(name)  # as above
        return None if part is None else part.status()

    def _alarms(self) -> Alarms | None:
        service: object = self.services.find("alarms")  # as above
        return service if implements(service, Alarms) else None

    def _reported_alarms(self) -> ReportedAlarms | None:
        service: object = self.services.find("alarms")
        return service if implements(service, ReportedAlarms) else None

    def _answer(self, method: bytes, path: str, query: str, who: str) -> Response | Pending | None:
        if path == RELOAD_PATH:
            return answer_reload(method, who, reload=self._reload_now, launch=self._supervisor.launch)
        if path == SNAPSHOT_PATH:
            return self._snapshots.answer(method, query, who)
        if path == CHANGE_PATH:
            return self._changes.requests.answer(method, query, who)
        if path.startswith(UPDATES_PATH):
            return self._installer_requests.answer(method, path, query, who)
        return self.services.answer(method, path, query, who)  # as above

    @cached_property
    def _snapshots(self) -> Snapshots:
        from gateway.runtime.snapshots import Snapshots  # only for changes

        return Snapshots(
            status=self.status,
            site=lambda: self.site,
            is_settled=lambda: self._is_started and not self._reloads_asked,
            state=self._state,
            clock=self._clock,
            launch=self._supervisor.launch,
            run_in_thread=self._loading.run,
        )

    @cached_property
    def _changes(self) -> Changes:
        from gateway.runtime.changes import Changes  # as above

        return Changes(
            self._service_ports,
            worker=self._changing,
            snapshot=lambda probing: self._snapshots.take(probing),  # noqa: PLW0108 - imported when needed
        )

    @cached_property
    def _installer_requests(self) -> InstallerRequests:
        from gateway.runtime.installer_requests import InstallerRequests  # for gateways of a fleet

        return InstallerRequests(
            site=lambda: self.compiled.site,
            links=self.links,
            read=self._core.read,
            commands=self.dispatcher,
            launch=self._supervisor.launch,
            restart=self._restart,
        )

    # Reload

    async def _reload_now(self) -> Sequence[str]:
        """As `Ports.reload`."""
        done = asyncio.get_running_loop().create_future()
        self._reload_waiters.append(done)
        self._ask_reload()
        await done
        return self.status.refused

    def _ask_reload(self) -> None:
        self._reloads_asked += 1
        if self._is_started and self._reloads_asked == 1:
            self._supervisor.launch("reload", self._reload())

    async def _reload(self) -> None:
        notify_systemd("RELOADING=1")
        try:
            while True:
                asked = self._reloads_asked
                if await self._loading.run(partial(says_the_same, self.compiled)):
                    await self._unchanged()
                else:
                    with growing():
                        await self._reload_config()
                        self._loaded()  # and nothing refers to the old configuration any more
                    await self._loading.run(give_back)
                if self._reloads_asked == asked:  # else the files changed again meanwhile
                    break
            self.links.find_tags()
        finally:
            self._reloads_asked = 0
            waiters, self._reload_waiters = self._reload_waiters, []
            for waiter in waiters:
                if not waiter.done():
                    waiter.set_result(None)
            notify_systemd(f"READY=1\nSTATUS={self.status.line()}")

    async def _reload_config(self) -> None:
        """Take over a new configuration, or keep the old one and say why; restart only what changed."""
        try:
            compiled = await self._loading.run(self._load)  # seconds of work where there are many tags
        except ConfigError as error:
            self.status.refused = error.errors if isinstance(error, ConfigErrors) else (str(error),)
            for line in self.status.refused:
                _log.error("the new configuration is wrong, the old one stays", extra={"fault": line})
            return
        site = compiled.site
        is_same = site.version == self.site.version and compiled.files == self.compiled.files
        if is_same and have_same_uplinks(compiled.uplinks, self.compiled.uplinks):
            self.compiled.sources = compiled.sources
            await self._unchanged()
            return
        self.status.refused = ()
        stopped = await self.links.stop_changed(compiled)
        self.services.make(compiled)
        ended = await self.services.release(compiled)
        for layout, shown in zip(compiled.layouts, compiled.shown, strict=True):  # no await from here …
            layout.show_as(shown)
        self._store.set_config(site.version, compiled.journaled)
        self._apply(compiled)  # … to the hub's new connections
        self.links.start(self.hub, self._reported_alarms())
        later = (*changed_at_start(self._started_with, site), *await self.services.reload(compiled))
        self._restart_state.pending = later = tuple(dict.fromkeys(later))
        self._restart_state.fallback = ""
        self._forget_fleet()
        self._surroundings.look_at_certificates()
        _log.info(
            "configuration is taken over",
            extra={
                "version": site.version,
                "links_restarted": len(stopped) + ended.get("servers", 0),
                "uplinks_restarted": ended.get("uplinks", 0),
                "rules_leaving": len(self._core.deliveries.leaving_rules()),
                "at_next_start": ", ".join(later) or "nothing",
            },
        )

    async def _unchanged(self) -> None:
        self.status.refused = ()
        await self.services.start_failed(self.compiled)
        _log.info("configuration is unchanged", extra={"version": self.site.version})

    def _load(self, tried: Mapping[str, bytes] | None = None) -> Compiled:
        """The configuration as it is on disk now. Nothing but a reload changes what is read here.

        `tried`: as `Kinds.tried`.
        """
        known = kinds(state=self._state, tried=tried)
        site = load(self._config, known, before=self.site).beside(self.site)
        compiled = compile_site(site, known=self.links.running, layouts_known=self._own_layouts)
        compiled.site = site.without_text()
        return compiled

    # Care and end

    def _heart(self) -> Watchdog:
        journal = self._store.journal
        return Watchdog(ask=journal.ask, silent=journal.silent, status=self.status.line, limit_s=watchdog_s())

    async def _maintain(self) -> None:
        while True:
            await asyncio.sleep(MAINTAIN_EVERY_S)
            self._core.maintain()
            self.status.each_second()
            if self._is_started and has_own_alarms(self.site):
                self._restart_state.report_alarm(self.site.name, self._reported_alarms)

    async def _drain(self) -> None:
        """Stop reading, then give far ends a moment to acknowledge what is on its way."""
        documents = left_behind.waiting_documents(self._status_of("documents"))
        await self.services.stop(outlives_links=False)
        await self._core.stop()
        await self.services.stop(outlives_links=True)
        waiting = [*self._core.deliveries.waiting(), *documents]
        await self._auditing.run(partial(self._left_behind.record, waiting))
        await self._supervisor.stop(MAINTENANCE_TASK)

    async def _close(self, audit: Audit) -> None:
        self._changing.close()
        self._loading.close()
        self._reading.close()
        self._auditing.close()
        audit.close()
        try:
            self._store.close()
        except StorageError as error:
            _log.error("journal does not close cleanly", extra={"reason": str(error)})
            self._exit_code = self._exit_code or 1

    def _thread_levels(self) -> tuple[Level, ...]:
        """Work that waits for the threads, against how much may have been asked for."""
        return (
            self._reading.level(self._core.deliveries.count),
            self._auditing.level(REFUSED_AT_ONCE_MAX),
            self._loading.level(4),  # a reload, found tags, and what a cloud and people want
        )
