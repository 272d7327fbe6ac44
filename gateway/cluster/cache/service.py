"""The `cache` service: a local copy of a cluster's store that serves `gateway cluster get` and `put`."""

from __future__ import annotations

from collections.abc import Callable, Coroutine, Iterable
from functools import partial
from pathlib import Path
from typing import Any, Final, Literal, TypeVar

import msgspec

from gateway.aio.tasks.supervisor import Supervisor
from gateway.aio.tasks.threads import Worker
from gateway.api.ports import Configuration, Ports
from gateway.cluster.api import (
    FILES,
    PATH,
    Applied,
    ChangesView,
    ClusterRequest,
    KeysView,
    KeyView,
    WatchRequest,
    decode_text,
)
from gateway.cluster.cache.connection import StoreConnection
from gateway.cluster.cache.file import CachedValue, CacheFile, PendingChange
from gateway.cluster.cache.file_copies import FileCopies
from gateway.cluster.cache.store import CachedStore, Settings, StoreUnreachableError
from gateway.cluster.client import Compacted, end_of
from gateway.cluster.embedded.changes import view_of
from gateway.cluster.embedded.member_record import DIRECTORY
from gateway.cluster.embedded.tls import MemberTls, load_tls
from gateway.cluster.file_api import ClusterFiles
from gateway.cluster.files.contents import Contents
from gateway.cluster.files.file_exchange import FileExchange
from gateway.cluster.peers import MemberAddress
from gateway.cluster.rejected_api import RejectedChange, RejectedChanges
from gateway.cluster.remote.link import open_link
from gateway.cluster.settings.cache import CacheSection, MemberCache
from gateway.cluster.wire.caching import ProgramsStore
from gateway.cluster.wire.changes import prefix_start
from gateway.core.bounded import QueueLevel, QueueLimit
from gateway.core.clock import Clock
from gateway.core.errors import GatewayError, StorageError
from gateway.core.formatting import format_count
from gateway.core.health.components import Component, ComponentKind, ComponentState
from gateway.core.health.metrics import MetricFamily, MetricSample
from gateway.core.probation import Probation
from gateway.core.service import Service, ServiceHealth
from gateway.disk.filesystem import FileSystem
from gateway.pipeline.views.source import ClusterView, ExternalStoreView, MemberView

T = TypeVar("T")
TASK: Final = "cache"
FILE: Final = "cache"
SIZE: Final = QueueLimit(
    noun="cache",
    unit="bytes",
    what="local cache of a cluster's store",
    beyond="unused keys are evicted",
    lost="forgotten",
    lost_unit="keys",
)


class CacheView(msgspec.Struct, frozen=True, kw_only=True):
    """The status of the cache."""

    cluster: str
    is_reached: bool
    reason: str  # why the store is unreachable, or the cache is behind
    keys: int
    files: int  # number of cached files
    bytes: int
    max_bytes: int
    waiting: int  # queued changes that are not in the store yet
    hits: int
    misses: int
    rejected: int = 0  # changes that are set aside
    downloading: int = 0  # keys whose new values have not arrived yet


class CacheService(Service[CacheSection]):
    """The cache service. Implements `ClusterSource`; on a member, it serves only keys and files."""

    def __init__(
        self,
        *,
        config_dir: Path,
        state: Path,
        filesystem: FileSystem,
        clock: Clock,
        supervisor: Supervisor,
        probation: Probation | None = None,
    ) -> None:
        """`config_dir` is the configuration directory."""
        self._filesystem: Final = filesystem
        self._config_dir: Final = config_dir
        self._probation: Final = probation
        self._state: Final = state
        self._clock: Final = clock
        self._supervisor: Final = supervisor
        self._section: CacheSection
        self._store: CachedStore
        self._files: FileCopies
        self._tls: MemberTls | None = None

    async def start(self, section: CacheSection) -> None:
        """Start the cache. Raises `ConfigError` if the certificates are unusable."""
        self._start_store(section, self._create_store(section))

    def _start_store(self, section: CacheSection, store: CachedStore) -> None:
        self._section, self._store = section, store
        self._supervisor.spawn(TASK, store.run)

    def _create_store(self, section: CacheSection) -> CachedStore:
        self._tls = load_tls(section, self._config_dir)
        tls = None if self._tls is None else self._tls.client
        addresses = {number: MemberAddress(at.host, at.port) for number, at in section.members.items()}
        connect = partial(open_link, section.cluster, places=addresses, clock=self._clock, tls=tls)
        connection = StoreConnection(addresses, connect, self._clock)
        worker = Worker("cache-files")
        contents = Contents(self._state / f"{FILE}-files", self._filesystem)
        member_contents = None  # a member has every file already
        if isinstance(section, MemberCache):
            member_contents = Contents(self._state / f"{DIRECTORY}-files", self._filesystem)
        self._files = FileCopies(
            contents,
            FileExchange(
                contents,
                addresses.keys,
                connection.open_link,
                worker=worker,
                clock=self._clock,
            ),
            bytes_max=lambda: section.max_bytes - self._store.sieve.size,
            worker=worker,
            member_contents=member_contents,
            probation=self._probation,
        )
        return CachedStore(
            connection,
            CacheFile(self._state / FILE, section.cluster),
            Settings(
                bytes_max=section.max_bytes,
                keep_s=section.keep_ns / 1e9,
                is_back=section.write == "back",
                pinned=tuple([pattern.removesuffix("*").encode() for pattern in section.pin]),
            ),
            clock=self._clock,
            worker=Worker(TASK),
            files=self._files,
            probation=self._probation,
        )

    async def reload(self, section: CacheSection) -> bool:
        """Restart with a new section, keeping cached values and queued changes.

        On `ConfigError`, the old cache keeps running.
        """
        if section != self._section:
            store = self._create_store(section)
            await self.stop()
            self._start_store(section, store)
        elif self._tls is not None:
            self._tls.renew()
        return True

    async def stop(self) -> None:
        """Stop the cache. Queued changes remain on disk."""
        await self._supervisor.stop(TASK)

    # Status

    def status(self) -> CacheView:
        """Return the cache's part of `/v1/status`."""
        store = self._store
        return CacheView(
            cluster=self._section.cluster,
            is_reached=store.is_fresh,
            reason="" if store.is_fresh else store.last_error or self._describe_lag(),
            keys=len(store.sieve),
            bytes=store.sieve.size + self._files.sieve.size,
            files=len(self._files.sieve),
            max_bytes=store.sieve.bytes_max,
            waiting=len(store.waiting),
            hits=store.hits,
            misses=store.misses,
            rejected=len(store.queue.set_aside),
            downloading=len(store.copies.outdated),
        )

    def _describe_lag(self) -> str:
        age_s = (self._clock.monotonic_ns() - self._store.copies.confirmed_ns) / 1e9
        return f"waiting for the changes of the last {age_s:.0f} s"

    def components(self) -> tuple[Component, ...]:
        """Return the cache as a component. It still serves reads while the store is unreachable."""
        store, findings = self._store, self.health().warnings
        replica = Component(
            kind=ComponentKind.REPLICA,
            name="cache",
            state=ComponentState.DEGRADED if findings else ComponentState.OK,
            reason="; ".join(findings),
            findings=findings,
            pending=len(store.waiting),
            unit="changes",
            progress=store.queue.completed,
            tasks=(TASK,),
        )
        return (replica,)

    def health(self) -> ServiceHealth:
        """Return the cache's warnings. It never fails, because cached values remain readable."""
        view, disk = self.status(), self._store.copies.disk_error
        warnings = [f"cannot write the cache of the store of {view.cluster}: {disk}"] if disk else []
        sieve = self._store.sieve
        if sieve.size > view.max_bytes and all(entry.is_held for entry in sieve):
            warnings.append(f"the pinned keys exceed `max` with {sieve.size} bytes: no other key is cached")
        if self._files.last_error:
            warnings.append(f"file transfer failed: {self._files.last_error}")
        if damaged_path := self._store.damaged_path:
            warnings.append(
                f"the cache database was damaged and was renamed to {damaged_path}: its queued changes will "
                "not be sent"
            )
        if (first := next(iter(self._store.queue.set_aside.values()), None)) is not None:
            warnings.append(
                f"the store of {view.cluster} rejected {format_count(view.rejected, 'queued change')}: "
                f"{first.rejection}; see `gateway cluster rejected`"
            )
        programs = self._store.programs
        if programs is not None and (programs.has_old_copy or programs.has_moved):
            warnings.append(
                f"the programs of {view.cluster} use {programs.engine}, so this cache does not get what they "
                "write: read their keys with a storage client"
            )
        if view.is_reached:
            if view.waiting and (error := self._store.queue.last_error):
                warnings.append(f"cannot send the queued changes to the store of {view.cluster}: {error}")
            return ServiceHealth(warnings=tuple(warnings))
        state = "unreachable" if self._store.last_error else "unreachable or slow"
        waiting = f" (queued changes: {view.waiting})" if view.waiting else ""
        return ServiceHealth(
            warnings=(*warnings, f"the store of {view.cluster} is {state}{waiting}: {view.reason}")
        )

    def levels(self) -> tuple[QueueLevel, ...]:
        """Return the size of the cache against its limit."""
        values, files = self._store.sieve, self._files.sieve
        return (SIZE.at(values.size + files.size, values.bytes_max, values.evicted + files.evicted),)

    def metrics(self) -> tuple[MetricFamily, ...]:
        """Return the hit and miss counters."""
        store = self._store
        return (
            _counter("gateway_cache_hits_total", "Reads that were served from the cache.", store.hits),
            _counter("gateway_cache_misses_total", "Reads that had to be sent to a member.", store.misses),
        )

    # ClusterSource

    def serves(self, path: str, /) -> bool:
        """Return whether the cache handles a path. On a member, it handles only keys and files."""
        return not isinstance(self._section, MemberCache) or path.startswith((FILES, f"{PATH}/keys"))

    def programs_store(self) -> ProgramsStore | None:
        """As `ClusterSource.programs_store`."""
        return self._store.programs

    def file_requests(self) -> ClusterFiles:
        """Return the handlers for files."""
        return self.large_values()

    def large_values(self) -> ClusterFiles:
        """Return the store for large values."""
        return ClusterFiles(self, self._files)

    def view(self) -> ClusterView:
        """Return the cluster as a non-member sees it."""
        view = self.status()
        members = tuple(
            MemberView(number=number, address=str(at), role="voter", is_connected=False)
            for number, at in sorted(self._section.members.items())
        )
        programs = self._store.programs
        external: tuple[ExternalStoreView, ...] = ()
        if programs is not None:
            move = f"the store is being moved to {programs.engine}" if programs.is_copying else ""
            external = (ExternalStoreView(name=programs.engine, holds="keys", move=move, is_in_use=not move),)
        return ClusterView(
            name=view.cluster, member=0, state="outside", reason=view.reason, keys=view.keys,
            revision=self._store.revision, members=members, external=external,
        )  # fmt: skip

    def execute(
        self,
        request: ClusterRequest,
        *,
        done: Callable[[KeyView | KeysView | Applied], None],
        refused: Callable[[int, str], None],
    ) -> None:
        """Execute a request for keys. Other actions are rejected."""
        actions: dict[str, Callable[[ClusterRequest], Coroutine[Any, Any, KeyView | KeysView | Applied]]] = {
            "get": self._get, "list": self._list, "put": self._change, "delete": self._change,
        }  # fmt: skip
        if request.action not in actions:
            refused(409, f"this gateway is not a cluster member: run {request.action} on a member")
            return

        self._respond(actions[request.action](request), done, refused)

    def follow(
        self,
        interest: WatchRequest,
        *,
        done: Callable[[ChangesView], None],
        refused: Callable[[int, str], None],
    ) -> None:
        """Wait for the next changes, and report them through one of the callbacks."""
        self._respond(self._changes(interest), done, refused)

    def rejected_changes(self) -> RejectedChanges:
        """Return the changes that are set aside."""
        return _rejected_view(self._store.queue.set_aside.values())

    def resolve_rejected(
        self,
        action: Literal["retry", "discard"],
        pattern: str,
        *,
        done: Callable[[RejectedChanges], None],
        refused: Callable[[int, str], None],
    ) -> None:
        """Retry or discard the changes to a key, or to `PREFIX*`. See `RejectedSource`."""
        queue, wanted = self._store.queue, pattern.encode()
        changes = [
            change
            for key, change in queue.set_aside.items()
            if (key.startswith(wanted[:-1]) if wanted.endswith(b"*") else key == wanted)
        ]

        async def resolve() -> RejectedChanges:
            await (queue.retry(changes) if action == "retry" else queue.discard(changes))
            return _rejected_view(changes)

        if changes:
            self._respond(resolve(), done, refused)
        else:
            refused(404, f"no change to {pattern} is rejected")

    def _respond(
        self,
        work: Coroutine[Any, Any, T],
        done: Callable[[T], None],
        on_rejected: Callable[[int, str], None],
    ) -> None:
        async def respond() -> None:
            try:
                result = await work
            except Compacted as error:
                on_rejected(410, str(error))
            except (StoreUnreachableError, StorageError) as error:
                on_rejected(503, str(error))
            except GatewayError as error:
                on_rejected(400, str(error))
            except Exception as error:
                on_rejected(500, f"{type(error).__name__}: {error}")
                raise
            else:
                done(result)

        self._supervisor.launch("cache request", respond())

    async def _changes(self, interest: WatchRequest) -> ChangesView:
        key = interest.key.encode()
        first, end = (prefix_start(key), end_of(key)) if interest.is_prefix else (key, b"")
        update = await self._store.changes(first, end, after=interest.after)
        changes = tuple(map(view_of, update.changes))
        return ChangesView(revision=update.revision, changes=changes, marks=update.marks)

    async def _get(self, request: ClusterRequest) -> KeyView:
        result = await self._store.get(request.key.encode())
        return _view(self._store, result.copy, result.age_s, is_exact=request.is_exact)

    async def _list(self, request: ClusterRequest) -> KeysView:
        prefix = request.key.encode()
        listing = await self._store.find(prefix)
        keys = tuple([_view(self._store, copy, listing.age_s) for copy in listing.copies])
        is_paused = self._store.copies.may_be_stale(prefix_start(prefix), end_of(prefix))
        return KeysView(revision=listing.revision, keys=keys, is_all=listing.is_all, may_be_stale=is_paused)

    async def _change(self, request: ClusterRequest) -> Applied:
        value = request.value.encode() if request.action == "put" else None
        revision = await self._store.change(request.key.encode(), value)
        text = f"{request.action} is {'done' if revision else 'queued on disk for the store'}"
        return Applied(done=text, revision=revision)


def _rejected_view(changes: Iterable[PendingChange]) -> RejectedChanges:
    views = [
        RejectedChange(
            key=decode_text(change.key),
            value=None if change.value is None else decode_text(change.value),
            reason=change.rejection,
            rejected_ms=change.rejected_s * 1000,
        )
        for change in changes
    ]
    return RejectedChanges(changes=tuple(views))


def _counter(name: str, text: str, count: int) -> MetricFamily:
    return MetricFamily(name=name, help=text, kind="counter", samples=(MetricSample(count),))


def _view(store: CachedStore, copy: CachedValue, age_s: float, *, is_exact: bool = False) -> KeyView:
    value = None if copy.value is None else decode_text(copy.value, is_exact=is_exact)
    return KeyView(
        key=copy.key.decode(errors="backslashreplace"),
        value=value,
        revision=copy.revision,
        age_s=round(age_s, 1),
        may_be_stale=store.copies.may_be_stale(copy.key),
    )


def create(ports: Ports) -> CacheService:
    """Create the service `cache`."""
    return CacheService(
        config_dir=ports.host(Configuration).directory,
        state=ports.state,
        filesystem=ports.filesystem,
        clock=ports.clock,
        supervisor=ports.supervisor,
        probation=ports.host(Probation),
    )
