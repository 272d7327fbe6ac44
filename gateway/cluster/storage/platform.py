"""The services of the storage platform, put together of their parts."""

from __future__ import annotations

import contextlib
from collections.abc import Sequence
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

import msgspec
from starlette.routing import BaseRoute

from gateway.aio.supervisor import Supervisor
from gateway.api.management.gateway_link import GatewayLink
from gateway.api.management.wire import Ask, Reply, SitesSettings, StorageSettings
from gateway.cluster.storage.applications.access import ApplicationAccess
from gateway.cluster.storage.calls import Judge, RpcService
from gateway.cluster.storage.copy import StoreCopy
from gateway.cluster.storage.engine import Engine
from gateway.cluster.storage.engines.choice import OpenEngine
from gateway.cluster.storage.gateway_service import GatewayService
from gateway.cluster.storage.given_up_copies import GivenUpCopies
from gateway.cluster.storage.guards_left import remove_guards
from gateway.cluster.storage.http.rpc_endpoint import RpcEndpoint
from gateway.cluster.storage.http.token_endpoint import TokenEndpoint
from gateway.cluster.storage.indexer import Indexer
from gateway.cluster.storage.objects.object_storage import ObjectSettings, ObjectStorage
from gateway.cluster.storage.query_service import QueryService
from gateway.cluster.storage.storage_service import StorageService
from gateway.cluster.storage.tag_feed import TagFeed
from gateway.core.clock import Clock
from gateway.disk.filesystem import RealFileSystem

if TYPE_CHECKING:  # a site without others does not load it
    from gateway.cluster.storage.sites.service import SitesService


class Platform(msgspec.Struct, frozen=True, kw_only=True):
    """What services are made of. Tasks of its `supervisor` end when the settings change."""

    settings: StorageSettings
    engine: OpenEngine
    copy: StoreCopy
    gateway: GatewayLink
    tags: TagFeed
    clock: Clock
    files: Path  # what this process keeps
    supervisor: Supervisor
    at_end: contextlib.AsyncExitStack  # what is done after these tasks


class OfferedServices(msgspec.Struct, frozen=True, kw_only=True):
    """What is served: `judged` for applications, `open` for anybody."""

    judge: Judge
    judged: Sequence[RpcService]
    open: Sequence[RpcService] = ()
    objects: ObjectStorage
    applications: ApplicationAccess
    sites: SitesService | None = None
    http: Sequence[BaseRoute] = ()


def offered(platform: Platform) -> OfferedServices:
    """All services there are."""
    engine, copy, clock = platform.engine, platform.copy, platform.clock
    files, cluster = platform.files, platform.settings.cluster
    if platform.settings.engine:  # what only the cluster's own store knows stays untouched
        files, cluster = files / platform.settings.engine, f"{cluster}/{platform.settings.engine}"
        RealFileSystem().make_directory(files)
    indexer = Indexer(files / "labels.sqlite", copy)
    copies = None if platform.settings.sites is None else GivenUpCopies(engine, copy)
    objects = ObjectStorage(
        engine,
        copy,
        indexer,
        directory=files / "objects",
        member=str(platform.settings.member),
        settings=ObjectSettings(
            copies=platform.settings.copies,
            copies_min=platform.settings.copies_min,
            versions=platform.settings.versions,
            s3=platform.settings.s3,
            cluster=cluster,
        ),
        files=engine,
        clock=clock,
        given_up=copies,
    )
    for name, part in (("index of labels", indexer), ("objects", objects)):
        platform.supervisor.spawn(name, part.run)
        platform.at_end.push_async_callback(part.close)
    programs: Engine = engine
    sites = None
    if platform.settings.sites is None or copies is None:
        platform.supervisor.spawn("guards of other sites", partial(remove_guards, engine, copy))
    else:
        sites = _sites(platform, platform.settings.sites, objects, copies)
        programs = sites.programs
    storage = StorageService(
        programs,
        copy,
        clock=clock,
        replacing=objects.retention,
        reading=None if sites is None else sites.use.read,
        writing=None if sites is None else sites.use.write,
        given_up=copies,
    )
    judged: list[RpcService] = [
        storage,
        QueryService(indexer, given_up=copies),
        objects.service,
        GatewayService(platform.tags),
    ]
    applications = ApplicationAccess(
        engine,
        copy,
        clock,
        audience=platform.settings.cluster,
        count=indexer.usages,
        retention=objects.retention,
    )
    platform.supervisor.spawn("applications", applications.run)

    async def answer(ask: Ask) -> Reply:
        if sites is not None and ask.path.startswith("/sites"):
            return await sites.answer(ask)
        return await applications.answer(ask)

    platform.gateway.answer = answer
    applications.notes.send = platform.gateway.note
    return OfferedServices(
        judge=applications.judge,
        judged=judged,
        open=[applications.service],
        objects=objects,
        applications=applications,
        sites=sites,
        http=[
            *TokenEndpoint(applications.issuer).routes(),
            *RpcEndpoint(judged, applications.judge, applications.judge.authenticate).routes(),
        ],
    )


def _sites(
    platform: Platform, settings: SitesSettings, objects: ObjectStorage, copies: GivenUpCopies
) -> SitesService:
    from gateway.cluster.storage.sites.service import SitesService  # for sites that have others

    sites = SitesService(
        settings,
        engine=platform.engine,
        copy=platform.copy,
        objects=objects,
        copies=copies,
        gateway=platform.gateway,
        clock=platform.clock,
        member=str(platform.settings.member),
        files=platform.files,
    )
    platform.supervisor.spawn("other sites", sites.run)
    return sites
