"""Reloads the configuration of a running gateway, one request at a time."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from typing import Final

from gateway.aio.environment import current_environment
from gateway.aio.host.heap import full_collections_disabled
from gateway.aio.tasks.supervisor import Supervisor
from gateway.aio.tasks.threads import Worker
from gateway.change.plan_text import log_plan, one_line, rejection_reasons
from gateway.change.restart_state import RestartState
from gateway.config.load import ConfigErrors
from gateway.config.parsing.sources import Sources
from gateway.config.referenced_files import any_connection
from gateway.config.resolve.served_tables import served_version
from gateway.core.alarms import ReportedAlarms
from gateway.core.errors import ConfigError
from gateway.core.service import ResumesAfterReload
from gateway.disk.unsaved_files import current_unsaved_files
from gateway.pipeline.plan.changes.bridge_changes import with_stopped_routes
from gateway.pipeline.plan.changes.changed_addresses import KEPT_PATHS
from gateway.pipeline.plan.changes.holds import Holds
from gateway.pipeline.plan.changes.returning_writes import WHY_INHIBITED
from gateway.pipeline.plan.compiled import CompiledSite, have_same_uplinks, is_unchanged_on_disk
from gateway.pipeline.plan.trial.config_dry_run import sections_needing_restart, start_settings
from gateway.pipeline.status.status import Status
from gateway.runtime.change_planner import ChangePlanner
from gateway.runtime.config_loader import ActiveConfiguration, ConfigLoader
from gateway.runtime.connections.moving_switches import SwitchWait
from gateway.runtime.connections.servers import Servers
from gateway.runtime.core import Core
from gateway.runtime.probation_monitor import ProbationMonitor
from gateway.runtime.services import Services
from gateway.runtime.store import Store
from gateway.runtime.systemd import notify_systemd

_log = logging.getLogger("gateway")


class Reloader:
    """Serialises reload requests, and switches links and services to the new configuration."""

    def __init__(
        self,
        *,
        active: ActiveConfiguration,
        loader: ConfigLoader,
        planner: ChangePlanner,
        probation: ProbationMonitor,
        core: Core,
        store: Store,
        services: Services,
        status: Status,
        restart_state: RestartState,
        supervisor: Supervisor,
        worker: Worker,
        apply: Callable[[CompiledSite], None],
        on_applied: Callable[[], None],
        on_loaded: Callable[[], None],
        is_stopping: Callable[[], bool],
    ) -> None:
        """`apply(compiled)` makes a configuration the active one.

        `on_applied()` is called once the services use it, and `on_loaded()` after every attempt to load one.
        """
        self.requested = 0  # requests since the reloader was last idle
        self.notices: tuple[str, ...] = ()  # about the edits of the last reload that have no effect
        self.repeats_discovery = False  # one of them did not come from discovery itself
        self.last_steps: Final[list[Callable[[Sources], Awaitable[Sequence[str]]]]] = []
        self._active: Final = active
        self._loader: Final = loader
        self._planner: Final = planner
        self._probation: Final = probation
        self._core: Final = core
        self._store: Final = store
        self._services: Final = services
        self._status: Final = status
        self._restart_state: Final = restart_state
        self._supervisor: Final = supervisor
        self._worker: Final = worker
        self._apply: Final = apply
        self._on_applied: Final = on_applied
        self._on_loaded: Final = on_loaded
        self._is_stopping: Final = is_stopping
        self._started_with: Final = start_settings(active.site)
        self._waiters: list[asyncio.Future[None]] = []
        self._is_enabled = False
        self._unsaved: Final = current_unsaved_files()

    def enable(self) -> None:
        """Allow reloads once the gateway has started, and run any that was requested before."""
        self._is_enabled = True
        if self.requested:
            self._launch()

    async def reload(self, *, is_discovery: bool = False) -> Sequence[str]:
        """Request a reload and wait for it. Return the errors if the new configuration was rejected."""
        done = asyncio.get_running_loop().create_future()
        self._waiters.append(done)
        self.request(is_discovery=is_discovery)
        await done
        return self._status.refused

    def request(self, *, is_discovery: bool = False) -> None:
        """Schedule a reload. Requests during a reload cause one more after it."""
        if not self.requested:
            self.notices = ()
        self.requested += 1
        self.repeats_discovery |= not is_discovery
        if self._is_enabled and self.requested == 1:
            self._launch()

    def retry_stopped(self) -> bool:
        """Schedule a reload that starts the stopped connections whose files have become usable.

        Return False during another reload, which would reject this one for any connection that stays stopped.
        """
        if self.requested:
            return False
        self.request(is_discovery=True)
        return True

    def _launch(self) -> None:
        with self._unsaved.collecting():  # a request from a thread's callback lacks the gateway's context
            self._supervisor.launch("reload", self._run())

    async def _run(self) -> None:
        notify_systemd("RELOADING=1")
        try:
            while True:
                requested = self.requested
                if not self._active.compiled.stopped and await self._worker.run(
                    partial(is_unchanged_on_disk, self._active.compiled)
                ):
                    await self._handle_unchanged()
                else:
                    with full_collections_disabled():
                        await self._reload_config()
                        self._on_loaded()  # by now, nothing refers to the old configuration
                    await self._worker.run(current_environment().trim_heap)
                if self.requested == requested:  # otherwise another reload was requested in the meantime
                    break
            if self.repeats_discovery:
                self._core.links.find_tags()
                for service in () if self._status.refused else self._services.find(ResumesAfterReload):
                    service.resume_after_reload()
        finally:
            self.requested, self.repeats_discovery = 0, False
            waiters, self._waiters = self._waiters, []
            for waiter in waiters:
                if not waiter.done():
                    waiter.set_result(None)
            notify_systemd(f"READY=1\nSTATUS={self._status.line()}")

    async def _reload_config(self) -> None:
        """Apply a new configuration and restart only what changed, or keep the old one and report why."""
        if (compiled := await self._load()) is None:
            return
        site = compiled.site
        if self._is_stopping():
            await asyncio.Event().wait()  # nothing may be started now; the shutdown cancels this task
        has_new_files = compiled.files != self._active.compiled.files
        has_new_files |= compiled.stopped != self._active.compiled.stopped
        old_version, new_version = served_version(self._active.site), served_version(site)
        is_same = old_version == new_version and not has_new_files
        if is_same and have_same_uplinks(compiled.uplinks, self._active.compiled.uplinks):
            self._active.compiled.sources = compiled.sources
            await self._handle_unchanged()
            return
        is_rollback = await self._probation.before_reload(old_version, new_version)
        description = await self._planner.describe(compiled)
        plan, holds = await self._planner.prepare(description, site.version, is_rollback=is_rollback)
        if not is_rollback and (reasons := rejection_reasons(plan)):
            self._reject(reasons)
            return
        if holds.origins.reused or holds.ratios:
            if (compiled := await self._load(holds)) is None:
                return
            if served_version(compiled.site) != new_version:  # edited since the plan was made
                self.request()
                return
        for step in () if is_rollback else self.last_steps:
            if rejections := await step(compiled.sources):
                self._reject(tuple(rejections))
                return
        compiled.bridges = with_stopped_routes(compiled.bridges, holds.bridges)
        log_plan(plan)
        self.notices += tuple([one_line(entry) for entry in plan if entry.subject == KEPT_PATHS])
        await self._worker.run(partial(self._core.prepare, compiled, is_rollback=is_rollback))
        self._status.refused = ()
        await self._finish_commands(compiled)
        await self._core.links.drain(compiled)
        if self._is_stopping():
            await asyncio.Event().wait()  # no link may be reopened now; the shutdown cancels this task
        stopped = await self._core.links.stop_changed(compiled)
        self._core.hub.abandon_scans(layout for link in stopped for layout in link.parts.layouts)
        self._services.make(compiled)
        ended = await self._services.release(compiled)
        for layout, display in zip(compiled.layouts, compiled.shown, strict=True):  # no await from here …
            layout.show_as(display)
        self._store.set_config(site.version, compiled.journal_layouts)
        self._apply(compiled)  # … to the hub's new connections
        # stored before the outline, so that a start after a power cut finds one or repeats the other
        await self._core.overrides.inhibit(self._planner.returning_writes, WHY_INHIBITED)
        await self._core.links.move_files(self._planner.link_successors)
        self._planner.set_active(description, holds)
        self._core.links.start(
            self._core.hub, next(iter(self._services.find(ReportedAlarms, running_only=False)), None)
        )
        self._core.discarded_values.publish()
        self._core.disabled_values.publish()
        services = await self._services.reload(compiled, has_new_files=has_new_files)
        later = (*sections_needing_restart(self._started_with, site), *services)
        self._restart_state.pending = later = tuple(dict.fromkeys(later))
        self._restart_state.fallback = ""
        self._on_applied()
        _log.info(
            "configuration applied",
            extra={
                "version": site.version,
                **({"files_changed": True} if has_new_files else {}),  # the version covers only the YAML
                "links_restarted": len(stopped) + ended.get("servers", 0),
                "uplinks_restarted": ended.get("uplinks", 0),
                "rules_draining": len(self._core.deliveries.draining_rules()),
                "at_next_start": ", ".join(later) or "nothing",
            },
        )

    async def _finish_commands(self, compiled: CompiledSite) -> None:
        """Wait, for a limited time, for the commands that the reload would interrupt."""
        switches = SwitchWait(
            self._core.slow_commands.moving,
            recipe_devices=self._core.recipe_devices,
            closes_link=partial(self._core.links.will_close, compiled),
            stops_server=any(servers.changed(compiled) for servers in self._services.find(Servers)),
        )
        await switches.wait()  # first, because closing links reject commands
        await self._core.links.finish_commands(compiled, self._core.busy_devices, switches.wait)
        await switches.wait()  # those on other links that have started meanwhile

    async def _load(self, holds: Holds | None = None) -> CompiledSite | None:
        """Compile the files, which takes seconds with many tags, or reject them."""
        holds = holds or Holds()
        if self._probation.is_change_rolling_back:  # as at a start: the rejected change must not stay active
            load = partial(self._loader.load, holds=holds, may_stop=any_connection)
        else:
            load = partial(
                self._loader.load if self.repeats_discovery else self._loader.load_unasked, holds=holds
            )
        try:
            return await self._worker.run(load)
        except ConfigError as error:
            self._reject(error.errors if isinstance(error, ConfigErrors) else (str(error),))
            return None

    def _reject(self, reasons: tuple[str, ...]) -> None:
        self._status.refused = reasons
        for line in reasons:
            _log.error("new configuration rejected, the previous one stays active", extra={"fault": line})

    async def _handle_unchanged(self) -> None:
        self._status.refused = ()
        if not self._is_stopping():  # a stopped service looks like one that has failed to start
            await self._services.retry_failed(self._active.compiled)
        _log.info("configuration unchanged", extra={"version": self._active.site.version})
