"""Multi-site replication in each member's storage process. One member per site acts as the site agent."""

from __future__ import annotations

import asyncio
import json
import logging
import secrets
import ssl
from collections.abc import Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Final

import msgspec

from gateway.aio.server.listener import Connection, EvictionPolicy, Limits, Listener, Medium
from gateway.aio.tls import TlsFiles, client_context, server_context
from gateway.aio.transport.pump import Owner
from gateway.api.management.gateway_link import GatewayLink
from gateway.api.management.wire import Reply, SiteLag, SitesSettings, SitesState, SiteState, WireRequest
from gateway.cluster.keyvalue.paused_rules import PausedRules
from gateway.cluster.rule_guards import RuleGuards
from gateway.cluster.settings.sites import SitesSection
from gateway.cluster.storage.copy import StoreCopy
from gateway.cluster.storage.dropped_copies import DroppedCopies
from gateway.cluster.storage.engines.choice import OpenEngine
from gateway.cluster.storage.objects.object_storage import ObjectStorage
from gateway.cluster.storage.paused_copies import KeyRange
from gateway.cluster.storage.rpc.error_replies import error_reply
from gateway.cluster.storage.sites.agent import Agent
from gateway.cluster.storage.sites.agent_store import AgentStore
from gateway.cluster.storage.sites.agreement.routing_engine import programs_engine
from gateway.cluster.storage.sites.changes.changes import Changes
from gateway.cluster.storage.sites.changes.files import FileStore
from gateway.cluster.storage.sites.gateway_analyst import request_advice, request_classes
from gateway.cluster.storage.sites.lines import SiteConnections, SiteRoute
from gateway.cluster.storage.sites.monitoring import find_part, monitoring_parts
from gateway.cluster.storage.sites.operator_requests import (
    OperatorRequest,
    send_to_agent,
    serve_operator_requests,
)
from gateway.cluster.storage.sites.parts import AgentPorts, build_parts
from gateway.cluster.storage.sites.pause_notices import FETCH_PATH
from gateway.cluster.storage.sites.policies import Policies
from gateway.cluster.storage.sites.ports import AgentResponse, Part
from gateway.cluster.storage.sites.use import UseCounter
from gateway.cluster.storage.sites.verification.content import ContentCheck
from gateway.core.clock import Clock
from gateway.core.clock_grace import ClockGrace
from gateway.core.contracts.abilities import implements
from gateway.core.errors import ConfigError, GatewayError
from gateway.core.probation import Probation
from gateway.disk.filesystem import RealFileSystem

_log = logging.getLogger("gateway.sites")

PATH: Final = "/sites"
CONNECTIONS_MAX: Final = 64
SECRET_MODE: Final = 0o600


class SitesService:
    """The multi-site service. Start `run` alongside the server for applications."""

    def __init__(
        self,
        settings: SitesSettings,
        *,
        engine: OpenEngine,
        copy: StoreCopy,
        objects: ObjectStorage,
        copies: DroppedCopies,
        gateway: GatewayLink,
        clock: Clock,
        member: str,
        files: Path,
        probation: Probation,
        grace: ClockGrace,
    ) -> None:
        """Create the service. `files` is the directory for this process's files."""
        self._settings: Final = settings
        self._section: Final = SitesSection.model_validate(json.loads(settings.section_json))
        self._engine: Final = engine
        self._copy: Final = copy
        self._objects: Final = objects
        self._analyst: Final = partial(request_advice, gateway)
        self._classifier: Final = partial(request_classes, gateway)
        self._clock: Final = clock
        self._probation: Final = probation
        self._grace: Final = grace
        self._files: Final = files
        self._client: ssl.SSLContext | None = None
        self._error = ""  # error that prevents all connections to other sites
        self._lines: SiteConnections | None = None  # set while this member is the site agent
        self._parts: Sequence[Part] = ()
        self.programs: Final = programs_engine(
            engine, copy, self._section.rules, settings.own, clock=clock, copies=copies
        )
        objects.service.guards = RuleGuards(self._section.rules, settings.own)
        objects.write_through(self.programs)
        self.use: Final = UseCounter(
            [rule.match for rule in self._section.rules],
            engine,
            member=member,
            run=secrets.token_hex(4),
            on_demand=[rule.match for rule in self._section.rules if rule.may_pause],
        )
        copies.paused.fetch = self._fetch_paused
        copies.paused.when_restored = PausedRules.of_shared(self._section.rules, settings.own)
        copies.on_use = self.use.count_access
        objects.service.on_download = self.use.read
        self._agent: Final = Agent(engine, copy, member=member, clock=clock, run_as_agent=self._run_as_agent)

    async def run(self) -> None:
        """Listen for other sites and compete for the agent role, until cancelled."""
        try:
            tls = _tls_files(self._settings, self._files)
            tls.require_pem()
            self._client, server = client_context(tls), server_context(tls)
        except ConfigError as error:
            self._error = f"cannot connect to other sites: {error}"
            _log.error("cannot connect to other sites", extra={"reason": str(error)})
            return
        host, _, port = self._settings.listen.rpartition(":")
        listener = Listener(
            "sites",
            host.strip("[]"),
            int(port),
            accept=self._accept,
            clock=self._clock,
            over=Medium.TLS,
            tls=server,
            limits=Limits(connections_max=CONNECTIONS_MAX, full=EvictionPolicy.DROP_IDLE),
        )
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(listener.serve())
            tasks.create_task(self._agent.run())
            tasks.create_task(self.use.run())

    def _accept(self, connection: Connection) -> Owner | str:
        """Accept a connection from another site, or return the reason for rejecting it."""
        if self._lines is None:
            return "this member is not the site agent"
        return self._lines.accept(connection)

    async def _run_as_agent(self, store: AgentStore) -> None:
        section, clock = self._section, self._clock
        lines = SiteConnections(self._settings.own, routes_of(section), clock=clock, tls=self._client)
        files = self._engine if implements(self._engine, FileStore) else None
        parts = build_parts(
            AgentPorts(section, lines, store, clock, self._objects, self._analyst, files, self._classifier),
            self._probation,
            self._grace,
        )
        content = ContentCheck(self._objects.replicas, self._engine)
        parts = (*parts, *monitoring_parts(parts, section, lines, store.copy, content))
        lines.handlers = {kind: handler for part in parts for kind, handler in part.handlers.items()}
        self._lines, self._parts = lines, parts
        try:
            async with asyncio.TaskGroup() as tasks:
                tasks.create_task(lines.run())
                tasks.create_task(serve_operator_requests(store, self._reply))
                for part in parts:
                    tasks.create_task(part.run())
        except* GatewayError as errors:
            raise GatewayError(str(errors.exceptions[0])) from errors
        finally:
            self._lines, self._parts = None, ()

    # Operator requests

    async def handle_request(self, incoming: WireRequest) -> Reply:
        """Handle a request from the CLI or the console, forwarding it to the site agent if that is another
        member.
        """
        path = incoming.path.removeprefix(PATH).strip("/")
        request = OperatorRequest(path, incoming.method, incoming.body, incoming.credential)
        try:
            response = await self._request_agent(request)
        except GatewayError as error:
            response = AgentResponse(code=503, fault=str(error))
        if response.code < 300:
            return Reply(incoming.number, response.code, response.body)
        return error_reply(incoming, response.code, response.fault)

    async def _request_agent(self, request: OperatorRequest) -> AgentResponse:
        if self._lines is not None:
            return await self._reply(request)
        return await send_to_agent(self._engine, self._copy, request)

    async def _fetch_paused(self, keys: Sequence[bytes] | KeyRange) -> None:
        """Have the site agent fetch keys that are missing from a paused copy. Raises `GatewayError`."""
        response = await self._request_agent(
            OperatorRequest(FETCH_PATH, "POST", msgspec.json.encode(keys), "")
        )
        if response.fault:
            raise GatewayError(response.fault)

    async def _reply(self, request: OperatorRequest) -> AgentResponse:
        """Handle an operator request on the site agent."""
        if not request.path:
            return AgentResponse(msgspec.json.encode(self.status()))
        for part in self._parts:
            if handler := part.operator_handlers.get(request.path):
                try:
                    return await handler(request.method, request.body, request.by)
                except GatewayError as error:
                    return AgentResponse(code=409, fault=str(error))
        return AgentResponse(code=404, fault=f"unknown path under /sites: {request.path}")

    def status(self) -> SitesState:
        """Return the state of the sites as this member knows it."""
        lines = self._lines
        if lines is None:
            errors = [self._error] if self._error else []
            return SitesState(
                own=self._settings.own, speaker=self._agent.active_member, troubles=tuple(errors)
            )
        now_s = asyncio.get_running_loop().time()
        backlogs, policies = find_part(self._parts, Changes).backlogs(), find_part(self._parts, Policies)
        sites = []
        for name, neighbour in lines.neighbours.items():
            figures = lines.metrics(name)
            sites.append(
                SiteState(
                    name=name,
                    is_reached=lines.is_reachable(name),
                    line="" if figures is None else figures.line,
                    version="" if figures is None else figures.release,
                    round_trip_s=0.0 if figures is None else figures.round_trip_s,
                    bytes_per_s=0.0 if figures is None else figures.bytes_per_s,
                    since_s=now_s - neighbour.since_s,
                    trouble=neighbour.last_error,
                    lags=tuple(
                        [
                            SiteLag(
                                match=lag.match,
                                keys=lag.keys,
                                bytes=lag.size,
                                oldest_s=lag.oldest_s,
                                is_paused=policies.is_paused(lag),
                            )
                            for lag in backlogs
                            if lag.site == name
                        ]
                    ),
                    delivered_bytes=sum(
                        size for (site, _), size in policies.delivered_bytes.items() if site == name
                    ),
                )
            )
        warnings = tuple([warning for part in self._parts for warning in part.warnings()])
        return SitesState(
            own=self._settings.own, speaker=self._agent.active_member, others=tuple(sites), troubles=warnings
        )


def routes_of(section: SitesSection) -> Mapping[str, Sequence[SiteRoute]]:
    """Return the configured lines to each site."""
    return {
        name: [
            SiteRoute(
                line, tuple([(address.host, address.port) for address in settings.addresses]), settings.price
            )
            for line, settings in other.lines.items()
        ]
        for name, other in section.others.items()
    }


def _tls_files(settings: SitesSettings, files: Path) -> TlsFiles:
    """Write the certificates and the key to files, because OpenSSL loads them only from files."""
    RealFileSystem().make_directory(files)
    paths = {}
    for name, data in (
        ("ca", settings.ca),
        ("cert", settings.certificate),
        ("key", settings.certificate_key),
    ):
        file = files / f"sites-{name}.pem"
        file.touch(SECRET_MODE)
        file.write_bytes(data)
        paths[name] = file
    return TlsFiles(ca=paths["ca"], cert=paths["cert"], key_file=paths["key"])
