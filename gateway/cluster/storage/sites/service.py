"""Other sites, in the storage platform's process of each member: one of them speaks for the site."""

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

from gateway.aio.listener import Connection, EvictionPolicy, Limits, Listener, Medium
from gateway.aio.pump import Owner
from gateway.aio.tls import TlsFiles, client_context, server_context
from gateway.api.management.gateway_link import GatewayLink
from gateway.api.management.wire import Ask, Reply, SiteLag, SitesSettings, SitesState, SiteState
from gateway.cluster.rule_guards import RuleGuards
from gateway.cluster.storage.copy import StoreCopy
from gateway.cluster.storage.engines.choice import OpenEngine
from gateway.cluster.storage.given_up_copies import GivenUpCopies
from gateway.cluster.storage.objects.object_storage import ObjectStorage
from gateway.cluster.storage.refusals import refuse
from gateway.cluster.storage.sites.agent import Agent
from gateway.cluster.storage.sites.agent_store import AgentStore
from gateway.cluster.storage.sites.agreement.asking_engine import programs_engine
from gateway.cluster.storage.sites.changes.changes import Changes
from gateway.cluster.storage.sites.changes.files import FileStore
from gateway.cluster.storage.sites.config import SitesSection
from gateway.cluster.storage.sites.gateway_analyst import ask_analyst
from gateway.cluster.storage.sites.lines import Lines, Way
from gateway.cluster.storage.sites.monitoring import find_part, monitoring_parts
from gateway.cluster.storage.sites.parts import AgentPorts, parts_of
from gateway.cluster.storage.sites.policies import Policies
from gateway.cluster.storage.sites.ports import AgentAnswer, Part
from gateway.cluster.storage.sites.questions import PersonsQuestion, answer_questions, ask_agent
from gateway.cluster.storage.sites.use import UseCounter
from gateway.cluster.storage.sites.verification.content import ContentCheck
from gateway.core.abilities import implements
from gateway.core.clock import Clock
from gateway.core.errors import ConfigError, GatewayError
from gateway.disk.filesystem import RealFileSystem

_log = logging.getLogger("gateway.sites")

PATH: Final = "/sites"
CONNECTIONS_MAX: Final = 64
SECRET_MODE: Final = 0o600


class SitesService:
    """`run` it beside the server for programs."""

    def __init__(
        self,
        settings: SitesSettings,
        *,
        engine: OpenEngine,
        copy: StoreCopy,
        objects: ObjectStorage,
        copies: GivenUpCopies,
        gateway: GatewayLink,
        clock: Clock,
        member: str,
        files: Path,
    ) -> None:
        """`files`: what this process keeps."""
        self._settings: Final = settings
        self._section: Final = SitesSection.model_validate(json.loads(settings.said))
        self._engine: Final = engine
        self._copy: Final = copy
        self._objects: Final = objects
        self._analyst: Final = partial(ask_analyst, gateway)
        self._clock: Final = clock
        self._files: Final = files
        self._client: ssl.SSLContext | None = None
        self._trouble = ""  # why other sites are not served at all
        self._lines: Lines | None = None  # while this member speaks for the site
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
        copies.used = self.use.need
        objects.service.reading = self.use.read
        self._agent: Final = Agent(engine, copy, member=member, clock=clock, speak=self._speak)

    async def run(self) -> None:
        """Until cancelled."""
        try:
            tls = _tls_files(self._settings, self._files)
            self._client, server = client_context(tls), server_context(tls)
        except ConfigError as error:
            self._trouble = f"other sites are not reached: {error}"
            _log.error("other sites are not reached", extra={"reason": str(error)})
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
        """Another site connects to this member."""
        if self._lines is None:
            return "this member does not speak for its site"
        return self._lines.accept(connection)

    async def _speak(self, store: AgentStore) -> None:
        section, clock = self._section, self._clock
        lines = Lines(self._settings.own, ways_of(section), clock=clock, tls=self._client)
        files = self._engine if implements(self._engine, FileStore) else None
        parts = parts_of(AgentPorts(section, lines, store, clock, self._objects, self._analyst, files))
        content = ContentCheck(self._objects.replicas, self._engine)
        parts = (*parts, *monitoring_parts(parts, section, lines, store.copy, content))
        lines.handlers = {kind: handler for part in parts for kind, handler in part.handlers.items()}
        self._lines, self._parts = lines, parts
        try:
            async with asyncio.TaskGroup() as tasks:
                tasks.create_task(lines.run())
                tasks.create_task(answer_questions(store, self._reply))
                for part in parts:
                    tasks.create_task(part.run())
        except* GatewayError as errors:
            raise GatewayError(str(errors.exceptions[0])) from errors
        finally:
            self._lines, self._parts = None, ()

    # People

    async def answer(self, ask: Ask) -> Reply:
        """What somebody at a terminal or in the console wants, asked at any member."""
        path = ask.path.removeprefix(PATH).strip("/")
        question = PersonsQuestion(path, ask.method, ask.body, ask.credential)
        try:
            found = (
                await self._reply(question)
                if self._lines is not None
                else await ask_agent(self._engine, self._copy, question)
            )
        except GatewayError as error:
            found = AgentAnswer(code=503, fault=str(error))
        if found.code < 300:
            return Reply(ask.number, found.code, found.body)
        return refuse(ask, found.code, found.fault)

    async def _reply(self, question: PersonsQuestion) -> AgentAnswer:
        """By the member that speaks for the site."""
        if not question.path:
            return AgentAnswer(msgspec.json.encode(self.status()))
        for part in self._parts:
            if handler := part.answers.get(question.path):
                try:
                    return await handler(question.method, question.body, question.by)
                except GatewayError as error:
                    return AgentAnswer(code=409, fault=str(error))
        return AgentAnswer(code=404, fault=f"found {question.path}, which sites have not")

    def status(self) -> SitesState:
        """As this member knows it."""
        lines = self._lines
        if lines is None:
            own = [self._trouble] if self._trouble else []
            return SitesState(own=self._settings.own, speaker=self._agent.speaker, troubles=tuple(own))
        now_s = asyncio.get_running_loop().time()
        backlogs, policies = find_part(self._parts, Changes).backlogs(), find_part(self._parts, Policies)
        sites = []
        for name, neighbour in lines.neighbours.items():
            figures = lines.figures(name)
            sites.append(
                SiteState(
                    name=name,
                    is_reached=lines.is_reached(name),
                    line="" if figures is None else figures.line,
                    round_trip_s=0.0 if figures is None else figures.round_trip_s,
                    bytes_per_s=0.0 if figures is None else figures.bytes_per_s,
                    since_s=now_s - neighbour.since_s,
                    trouble=neighbour.trouble,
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
                    delivered_bytes=sum(size for (site, _), size in policies.arrived.items() if site == name),
                )
            )
        troubles = tuple([trouble for part in self._parts for trouble in part.troubles()])
        return SitesState(
            own=self._settings.own, speaker=self._agent.speaker, others=tuple(sites), troubles=troubles
        )


def ways_of(section: SitesSection) -> Mapping[str, Sequence[Way]]:
    """The lines to each site."""
    return {
        name: [
            Way(line, tuple([(one.host, one.port) for one in way.addresses]), way.price)
            for line, way in other.lines.items()
        ]
        for name, other in section.others.items()
    }


def _tls_files(settings: SitesSettings, files: Path) -> TlsFiles:
    """OpenSSL reads certificates from files alone."""
    RealFileSystem().make_directory(files)
    found = {}
    for name, data in (
        ("ca", settings.ca),
        ("cert", settings.certificate),
        ("key", settings.certificate_key),
    ):
        file = files / f"sites-{name}.pem"
        file.touch(SECRET_MODE)
        file.write_bytes(data)
        found[name] = file
    return TlsFiles(ca=found["ca"], cert=found["cert"], key_file=found["key"])
