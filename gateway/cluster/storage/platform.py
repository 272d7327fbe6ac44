"""Assembly of the storage platform's services from their components.

If the configuration has no other sites, the locks that remain for them are removed.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import Sequence
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Final

import msgspec
from starlette.routing import BaseRoute

from gateway.aio.tasks.supervisor import Supervisor
from gateway.api.management.gateway_link import GatewayLink
from gateway.api.management.wire import Reply, SitesSettings, StorageSettings, WireRequest
from gateway.cluster.keyvalue.guards import GUARDS, GUARDS_END
from gateway.cluster.keyvalue.paused_rules import PAUSED, RESTORED
from gateway.cluster.keyvalue.write_requests import COMMANDS
from gateway.cluster.storage.api.object_requests import LIST_PATH, READ_PATH
from gateway.cluster.storage.api.removal import ADOPT_PATH, MOVE_PATH
from gateway.cluster.storage.api.verification import PATH as VERIFY_PATH
from gateway.cluster.storage.applications.access import ApplicationAccess
from gateway.cluster.storage.copy import StoreCopy
from gateway.cluster.storage.dropped_copies import DroppedCopies
from gateway.cluster.storage.engine import Engine
from gateway.cluster.storage.engines.choice import OpenEngine
from gateway.cluster.storage.http.rpc_endpoint import RpcEndpoint
from gateway.cluster.storage.http.token_endpoint import TokenEndpoint
from gateway.cluster.storage.local_verification import LocalVerifier
from gateway.cluster.storage.objects.object_storage import ObjectSettings, ObjectStorage
from gateway.cluster.storage.objects.operator_reads import handle_read
from gateway.cluster.storage.rpc.calls import CallAuthoriser, RpcService
from gateway.cluster.storage.rpc.error_replies import error_reply
from gateway.cluster.storage.rpc.gateway_service import GatewayService
from gateway.cluster.storage.rpc.query_service import QueryService
from gateway.cluster.storage.rpc.storage_service import StorageService
from gateway.cluster.storage.search.indexer import Indexer
from gateway.cluster.storage.sites.verification.content import ContentCheck
from gateway.cluster.storage.tag_feed import TagFeed
from gateway.cluster.wire.changes import end_of
from gateway.cluster.wire.commands import Check, Delete, Put, Transaction
from gateway.core.clock import Clock
from gateway.core.clock_grace import ClockGrace
from gateway.core.errors import GatewayError
from gateway.core.probation import Probation
from gateway.disk.backup_lock import is_locked_for_backup
from gateway.disk.filesystem import RealFileSystem

if TYPE_CHECKING:
    from gateway.cluster.storage.sites.service import SitesService

_log = logging.getLogger("gateway.storage")

AGENT: Final = b"\x00sites/agent"  # held by a member while its configuration lists other sites
PROMISES: Final = b"\x00sites/agreement/promises/"  # the reasons why individual keys are locked
SHARED: Final = b"\x00sites/shared"  # the rules that share their keys
NO_RULES: Final = msgspec.msgpack.encode(())
RETRY_S: Final = 30.0


class Platform(msgspec.Struct, frozen=True, kw_only=True):
    """The dependencies of the services. The tasks of `supervisor` are cancelled when the settings change."""

    settings: StorageSettings
    engine: OpenEngine
    copy: StoreCopy
    gateway: GatewayLink
    tags: TagFeed
    clock: Clock
    files: Path  # data directory of this process
    probation: Probation
    grace: ClockGrace
    supervisor: Supervisor
    at_end: contextlib.AsyncExitStack  # cleanup that runs after those tasks have ended
    is_moved: bool = False  # the store was moved to its engine, so it keeps the chunks and index that it had


class OfferedServices(msgspec.Struct, frozen=True, kw_only=True):
    """The services to serve.

    Those in `judged` require an authorised application; those in `open` are public.
    """

    judge: CallAuthoriser
    judged: Sequence[RpcService]
    open: Sequence[RpcService] = ()
    objects: ObjectStorage
    applications: ApplicationAccess
    sites: SitesService | None = None
    http: Sequence[BaseRoute] = ()


def create_services(platform: Platform) -> OfferedServices:
    """Create all services of the storage platform."""
    engine, copy, clock = platform.engine, platform.copy, platform.clock
    files, cluster = platform.files, platform.settings.cluster
    if platform.settings.engine and not platform.is_moved:  # separate from the embedded store's data
        files, cluster = files / platform.settings.engine, f"{cluster}/{platform.settings.engine}"
        RealFileSystem().make_directory(files)
    index_file = files / "labels.sqlite"
    indexer = Indexer(index_file, copy)
    copies = None if platform.settings.sites is None else DroppedCopies(engine, copy)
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
        probation=platform.probation,
        is_first_start=not index_file.exists(),
        is_backup_running=partial(is_locked_for_backup, platform.files),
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
        dropped_copies=copies,
    )
    protected: list[RpcService] = [
        storage,
        QueryService(indexer, dropped_copies=copies),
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
    verifier = LocalVerifier(
        copy,
        objects,
        ContentCheck(objects.replicas, engine),
        cluster=platform.settings.cluster,
        launch=platform.supervisor.launch,
    )

    async def handle_request(request: WireRequest) -> Reply:
        if (request.method, request.path) == ("POST", ADOPT_PATH):
            try:
                await objects.ownership.adopt()
            except GatewayError as error:
                return error_reply(request, 503, f"cannot adopt the chunks: {error}")
            return Reply(request.number, 200, b"{}")
        if request.path in {LIST_PATH, READ_PATH}:
            return await handle_read(request, copy, objects.service)
        if sites is not None and request.path.startswith("/sites"):
            return await sites.handle_request(request)
        if request.path == VERIFY_PATH:
            return await verifier.handle_request(request)
        if request.path == MOVE_PATH:
            progress = await objects.repair.move_from(request.body.decode())
            return Reply(request.number, 200, msgspec.json.encode(progress))
        return await applications.handle_request(request)

    platform.gateway.answer = handle_request
    applications.notes.send = platform.gateway.send_audit_entry
    return OfferedServices(
        judge=applications.judge,
        judged=protected,
        open=[applications.service],
        objects=objects,
        applications=applications,
        sites=sites,
        http=[
            *TokenEndpoint(applications.issuer).routes(),
            *RpcEndpoint(protected, applications.judge, applications.judge.authenticate).routes(),
        ],
    )


def _sites(
    platform: Platform, settings: SitesSettings, objects: ObjectStorage, copies: DroppedCopies
) -> SitesService:
    from gateway.cluster.storage.sites.service import SitesService  # only loaded if there are other sites

    sites = SitesService(
        settings,
        engine=platform.engine,
        copy=platform.copy,
        objects=objects,
        copies=copies,
        gateway=platform.gateway,
        probation=platform.probation,
        grace=platform.grace,
        clock=platform.clock,
        member=str(platform.settings.member),
        files=platform.files,
    )
    platform.supervisor.spawn("other sites", sites.run)
    return sites


async def remove_guards(engine: Engine, copy: StoreCopy) -> None:
    """Remove all guards, retrying until none is left. Wait while a member is still the site's agent.

    It also records that no rule shares any key, so that the other sites keep what is deleted from now on.
    """
    await copy.wait_for_revision(0)
    while True:
        operations: list[Put | Delete] = []
        if copy.get(COMMANDS) is not None or any(True for _ in copy.range(GUARDS, GUARDS_END)):
            operations += Delete(GUARDS, GUARDS_END), Delete(PROMISES, end_of(PROMISES)), Delete(COMMANDS)
        operations += [Delete(key) for key in (PAUSED, RESTORED) if copy.get(key) is not None]
        if (shared := copy.get(SHARED)) is not None and shared.value != NO_RULES:
            operations.append(Put(SHARED, NO_RULES))
        if not operations:
            return
        remove = Transaction((Check(AGENT, revision=0),), tuple(operations))
        try:
            if (await engine.change(remove)).is_done:
                _log.info("unlocked the keys reserved for other sites: none are configured")
        except GatewayError as error:
            _log.info("keys remain locked for other sites", extra={"reason": str(error)})
        await asyncio.sleep(RETRY_S)
