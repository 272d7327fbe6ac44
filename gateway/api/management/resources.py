"""All that the management API serves, loaded with the first request."""

from __future__ import annotations

from collections.abc import Callable
from functools import cache
from pathlib import Path
from typing import Final

from gateway.aio.threads import Worker
from gateway.api.management.access import Access
from gateway.api.management.catalogue import machine_zone
from gateway.api.management.certificate import certificate_routes
from gateway.api.management.configuration_files import ConfigurationFiles
from gateway.api.management.configuration_secrets import SecretsResource
from gateway.api.management.configuration_setup import ConfigurationPorts, configuration_resource
from gateway.api.management.discovery import DiscoveryResource
from gateway.api.management.handed_on import handed_on
from gateway.api.management.jobs import Jobs
from gateway.api.management.operation import OperationPorts, operation_routes
from gateway.api.management.router import Router
from gateway.api.management.status_routes import StatusRoutes
from gateway.api.management.system import SystemPorts, system_routes
from gateway.api.management.translation import TranslationResource
from gateway.api.request import Answer, Request, answer
from gateway.api.route import ANYBODY, Route
from gateway.api.routes import Routes
from gateway.cluster.storage.api.applications import ApplicationRoutes, AskStorage
from gateway.cluster.storage.api.lead_routes import LeadRoutes
from gateway.cluster.storage.api.verification_routes import VerificationRoutes
from gateway.core.clock import Clock
from gateway.disk.filesystem import FileSystem
from gateway.disk.state_directory import JOBS, RESTORE_RESULT
from gateway.features.alarms.history_routes import AlarmRoutes
from gateway.features.documents.console_routes import DocumentResource
from gateway.features.documents.history import DocumentHistory
from gateway.fleet.api import FleetRoutes
from gateway.fleet.locations import Locations
from gateway.pipeline.commands.dispatcher import CommandDispatcher
from gateway.pipeline.flow.hub import Hub
from gateway.pipeline.plan.compiled import Compiled
from gateway.pipeline.status.own_version import own_version


class Resources:
    """Each brings its routes."""

    def __init__(
        self,
        *,
        routes: Routes,
        commands: CommandDispatcher,
        hub: Hub,
        clock: Clock,
        state: Path,
        filesystem: FileSystem,
        configuration: ConfigurationPorts,
        operation: OperationPorts,
        system: SystemPorts,
        alarms: Callable[[], object],
        notifying: Callable[[], object],
        documents: Callable[[], object],
        ask_storage: AskStorage,
    ) -> None:
        """`routes`: the handlers of the HTTP service. `alarms()`, `documents()` …: the services, or None."""
        self._compiled: Compiled
        self.access: Final = Access(state, clock=clock, filesystem=filesystem)
        status = StatusRoutes(routes)
        self._reading: Final = Worker("looking")  # never behind a check of a large configuration
        self._worker: Final = Worker("configuration")
        self._backups: Final = Worker("backups")  # some gigabytes take minutes
        log = self.access.log
        jobs = Jobs(
            state / JOBS,
            clock=clock,
            worker=self._reading,
            launch=system.launch,
            ended=state / RESTORE_RESULT,
        )

        @cache
        def files() -> ConfigurationFiles:
            return ConfigurationFiles(configuration.filesystem, configuration.home, state)

        changes = configuration_resource(
            configuration, files, state=state, clock=clock, worker=self._worker, log=log
        )
        self.routes: Final = (
            *self.access.routes(),
            *handed_on(status, has_cluster=self._has_cluster),
            *operation_routes(
                operation,
                status=status,
                commands=commands,
                hub=hub,
                clock=clock,
                state=state,
                worker=self._reading,
            ),
            *system_routes(
                system,
                jobs=jobs,
                state=state,
                clock=clock,
                worker=self._reading,
                reads_backups=self._backups,
                log=log,
                zone=lambda: self._compiled.site.time_zone or machine_zone(),
            ),
            *DiscoveryResource(
                jobs,
                home=configuration.home,
                driver_of=self._driver_of,
                files=files,
                worker=self._reading,
                log=log,
            ).routes(),
            *certificate_routes(log),
            *ApplicationRoutes(ask_storage, log).routes(),
            *LeadRoutes(ask_storage, log).routes(),
            *VerificationRoutes(ask_storage, log).routes(),
            *FleetRoutes(Locations.of(state), log).routes(),
            *AlarmRoutes(alarms=alarms, notifying=notifying, clock=clock).routes(),
            *DocumentResource(documents, DocumentHistory(state, self._reading), clock=clock).routes(),
            *changes.routes(),
            *SecretsResource(
                configuration.home,
                state,
                worker=self._worker,
                take_over=changes.change_secret,
            ).routes(),
            *TranslationResource(
                configuration.home, compiled=lambda: self._compiled, worker=self._worker
            ).routes(),
            Route(
                method="GET",
                path="/openapi.json",
                role=ANYBODY,
                handle=self._describe,
                summary="This API, as OpenAPI 3.1 describes it.",
            ),
        )
        self.router: Final = Router(self.routes)

    def _has_cluster(self) -> bool:
        site = self._compiled.site
        return site.cluster is not None or site.cache is not None

    def _driver_of(self, link: str) -> str | None:
        found = self._compiled.site.links.get(link)
        return None if found is None else found.driver

    async def _describe(self, _request: Request) -> Answer:
        from gateway.api.management.openapi import document

        return await self._reading.run(lambda: answer(document(self.routes, version=own_version())))

    def use(self, compiled: Compiled) -> None:
        """The configuration from now on."""
        self._compiled = compiled
        self.access.use(compiled.site.console)

    def close(self) -> None:
        """Give threads back."""
        self.access.close()
        self._worker.close()
        self._reading.close()
        self._backups.close()
