"""The cluster service of a gateway: starts and stops its member, and reports whether it is the leader."""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Final

from msgspec.structs import replace

from gateway.aio.tasks.supervisor import Supervisor
from gateway.aio.transport.pump import Pump
from gateway.api.ports import Configuration, Ports
from gateway.api.request import ApiError
from gateway.cluster.api import (
    STILL_MOVING,
    Applied,
    ChangesView,
    ClusterRequest,
    KeysView,
    KeyView,
    WatchRequest,
)
from gateway.cluster.config import ClusterSection
from gateway.cluster.consensus import quorum
from gateway.cluster.consensus.strategy import NOBODY, Members
from gateway.cluster.embedded.leadership import is_confirmed_leader, is_leading_site
from gateway.cluster.embedded.member_record import DIRECTORY, read_member_record
from gateway.cluster.embedded.object_copies import (
    StillMovingError,
    move_files,
    removal_obstacle,
    with_object_copies,
    without_object_copies,
)
from gateway.cluster.embedded.recovery import recovery_instructions
from gateway.cluster.embedded.requests import REQUEST_TIMEOUT_NS, ClusterRequests, EarlierWriter
from gateway.cluster.embedded.settings import (
    GROUP,
    addresses_of,
    algorithm_of,
    keyring_of,
    read_keys,
    renewing_identity,
)
from gateway.cluster.embedded.status import member_components, member_health, member_view
from gateway.cluster.embedded.tls import MemberTls, load_tls, tls_files_of
from gateway.cluster.file_api import ClusterFiles
from gateway.cluster.keyvalue.write_requests import COMMANDS
from gateway.cluster.membership.absence import describe_absence
from gateway.cluster.metrics import cluster_families
from gateway.cluster.peers import MemberAddress
from gateway.cluster.programs_store import (
    BUCKET_GRACE_S,
    EMBEDDED,
    absent_from_bucket,
    bucket_warning,
    engine_update,
    engine_warnings,
    move_obstacle,
    move_target,
    programs_store,
    s3_warnings,
)
from gateway.cluster.server.member import Member
from gateway.cluster.server.node import GroupSpec
from gateway.cluster.service import ClusterMember
from gateway.cluster.storage.entries import MEMBERS
from gateway.cluster.store_member import ObjectKeeper
from gateway.config.site import Site
from gateway.core.bounded import QueueLevel
from gateway.core.clock import NS_PER_S, Clock
from gateway.core.errors import ConfigError, GatewayError, StorageError
from gateway.core.health.components import Component
from gateway.core.health.metrics import MetricFamily
from gateway.core.pair.duty import Duty, Output, OutputGate
from gateway.core.service import Service, ServiceHealth
from gateway.disk.filesystem import FileSystem
from gateway.pipeline.views.source import ClusterView, ExternalStoreView

if TYPE_CHECKING:
    from gateway.cluster.keyring import Keyring
    from gateway.cluster.keyvalue.store import Store
    from gateway.cluster.rule_guards import RuleGuards
    from gateway.cluster.settings.storage import StorageSection
    from gateway.cluster.wire.caching import ProgramsStore
    from gateway.cluster.write_rules import WriteRules

_log = logging.getLogger("gateway.cluster")

TASK: Final = "cluster"


class EmbeddedMember(Service[ClusterSection]):
    """The gateway's cluster member. Implements `ClusterSource` and `LeaderElection`.

    An error in the member is reported in the status and does not stop the rest of the gateway.
    """

    def __init__(
        self,
        *,
        config_dir: Path,
        state: Path,
        filesystem: FileSystem,
        clock: Clock,
        supervisor: Supervisor,
        guards: Callable[[], RuleGuards | None] = lambda: None,
        gate: OutputGate | None = None,
        removed_cache: Callable[[], EarlierWriter | None] = lambda: None,
        keeper: Callable[[], ObjectKeeper | None] = lambda: None,
        engine: Callable[[], str | None] = lambda: None,
        uses_s3: Callable[[], bool] = lambda: False,
    ) -> None:
        """Initialise the service.

        `config_dir` is the configuration directory. `guards` returns the rule guards if other sites share
        this store, and `keeper` the storage platform if it is configured. `engine` returns
        `storage.engine`, or None without that section.
        """
        self._engine: Final = engine
        self._uses_s3: Final = uses_s3
        self._is_stating_engine = False
        self._bucket_shared_ns = clock.monotonic_ns()  # when no member was last absent from the S3 bucket
        self._keeper: Final = keeper
        self._gate: Final = gate or OutputGate(clock)
        self._guards: Final = guards
        self._removed_cache: Final = removed_cache
        self._config_dir: Final = config_dir
        self._state: Final = state
        self._filesystem: Final = filesystem
        self._clock: Final = clock
        self._supervisor: Final = supervisor
        self._section: ClusterSection
        self._reason = ""
        self._service: ClusterMember | None = None
        self._keys: Keyring | None = None
        self._tls: MemberTls | None = None
        # receives the other members' direct messages; set it before `start`
        self.on_direct: Callable[[int, bytes], None] = lambda _sender, _data: None

    @property
    def running_member(self) -> ClusterMember | None:
        """The member, or None if it has not been started."""
        return self._service

    async def start(self, section: ClusterSection) -> None:
        """Start the member. If this gateway is not a member, the status gives the reason."""
        self.prepare(section)
        if self._service is not None:
            self._supervisor.spawn(TASK, self._service.run)

    def prepare(self, section: ClusterSection) -> None:
        """Run the part of startup that needs no other member."""
        self._section = section
        state, filesystem, clock = self._state, self._filesystem, self._clock
        advice = recovery_instructions(self._config_dir, section, state)
        try:
            birth = read_member_record(filesystem, state, section, advice=advice)
            self._tls = load_tls(section, self._config_dir)
            self._keys = keyring_of(section, self._config_dir)
            algorithm = algorithm_of(section, self._keys, clock)
        except (ConfigError, StorageError) as error:
            self._reason = str(error)
            return
        listen = section.listen or section.members[section.member]
        self._service = ClusterMember(
            state / DIRECTORY,
            {GROUP: GroupSpec(Members(birth.first), algorithm)},
            renewing_identity(section, self._tls),
            places=addresses_of(section),
            listen=MemberAddress(listen.host, listen.port),
            filesystem=filesystem,
            clock=clock,
            is_joining=birth.is_joining,
            advice=advice,
        )
        self._service.write_rules = self._write_rules
        self._service.on_direct = self.on_direct

    def _write_rules(self) -> WriteRules | None:
        guards = self._guards()
        return None if guards is None else guards.writes

    async def leads(self) -> bool:
        """Return whether this gateway is the leader, as confirmed by a majority after the call.

        Two gateways are never both confirmed. In a redundant pair, the active gateway counts as the leader.
        """
        is_paired = self._gate.duty is not Duty.SINGLE
        if is_paired and not self._gate.allows(Output.WRITE):
            return False
        try:
            member = self._member()
        except GatewayError:
            return False
        now_ns = self._clock.monotonic_ns()
        assert self._service is not None
        if not (is_paired or await is_confirmed_leader(self._service, member, self._clock)):
            return False
        if member.store.get(COMMANDS) is None:  # a new rule may apply that the agent has not stored yet
            guards = self._guards()
            return guards is None or not guards.has_commands
        return await is_leading_site(ClusterRequests(self._service, member, self._clock), now_ns, self._clock)

    async def stop(self) -> None:
        """Hand over leadership if this member leads. It stays in the cluster until the gateway exits."""
        if self._service is not None:
            await self._service.hand_over()

    async def reload(self, section: ClusterSection) -> bool:
        """Apply new members and renewed certificates. Return False if another change needs a restart.

        Raises `ConfigError` if the renewed files cannot be used.
        """
        if self._service is None:
            return False
        if self._tls is not None and self._tls.files == tls_files_of(section, self._config_dir):
            self._tls.renew()
        member_id = section.member
        if section.model_copy(update={"members": self._section.members}) != self._section:
            return False
        if section.listen is None and section.members[member_id] != self._section.members[member_id]:
            return False
        if self._keys is not None:
            try:
                self._keys.add_public_keys(read_keys(section, self._config_dir))
            except ConfigError as error:
                _log.error("cluster membership not changed", extra={"reason": str(error)})
                return False
        self._section = section
        await self._service.set_addresses(addresses_of(section))
        return True

    def each_second(self) -> None:
        """Keep this member's external stores stated in the store."""
        if not self._absent_from_bucket():
            self._bucket_shared_ns = self._clock.monotonic_ns()
        members = self.membership()
        if self._is_stating_engine or not members or self._service is None or self._service.health.is_removed:
            return
        member = self._member()
        change = engine_update(member.store, member.node, self._engine(), members, uses_s3=self._uses_s3())
        if change is None or member.leader == NOBODY or member.node not in members:
            return

        def on_result(_result: object) -> None:  # after a failure, the next call finds the same change
            self._is_stating_engine = False

        self._is_stating_engine, now_ns = True, self._clock.monotonic_ns()
        member.submit(
            change, on_result, now_ns, until_ns=now_ns + REQUEST_TIMEOUT_NS, may_change_reserved=True
        )
        self._service.wake()

    def _store(self) -> Store | None:
        try:
            return self._member().store
        except GatewayError:  # the status reports why
            return None

    def programs_store(self) -> ProgramsStore | None:
        """As `ClusterSource.programs_store`."""
        store = self._store()
        return None if store is None else programs_store(store)

    def admit(self) -> Pump | None:
        """Open a connection for a local program whose user is authorised.

        Return None if this is not a member.
        """
        return None if self._service is None else self._service.incoming.admit()

    def levels(self) -> tuple[QueueLevel, ...]:
        """Return the depths and limits of the member's queues."""
        return () if self._service is None else self._service.levels()

    def serves(self, _path: str, /) -> bool:
        """As `ClusterServer.serves`."""
        return True

    def file_requests(self) -> ClusterFiles:
        """As `ClusterServer.file_requests`."""
        files = self.large_values()
        if files is None:
            reason = "a PBFT cluster does not store files, only text of up to 1 MB"
            raise ApiError(409, self._reason or reason)
        return files

    def large_values(self) -> ClusterFiles | None:
        """As `ClusterSource.large_values`."""
        if self._service is None or self._section.algorithm == "pbft":
            return None
        return ClusterFiles(self, self._service.files, check_key=self._check_site)

    def _check_site(self, key: bytes) -> None:
        if (rules := self._write_rules()) is not None:
            rules.check_site(key)

    def status(self) -> ClusterView:
        """Return the cluster status for `/v1/status`."""
        return self.view()

    def absence(self) -> str:
        """As `GroupMember.absence`."""
        return describe_absence(self.view())

    def metrics(self) -> Iterable[MetricFamily]:
        """Return the member's state as gauges."""
        has_started = self._service is not None or self._reason
        return cluster_families(self.view()) if has_started else ()

    # ClusterSource

    def view(self) -> ClusterView:
        """As `ClusterSource.view`."""
        section, service = self._section, self._service
        try:
            member = self._member()
        except GatewayError as error:
            reason = self._reason if service is None else service.absence or str(error)
            return ClusterView(name=section.name, member=section.member, state="stopped", reason=reason)
        assert service is not None
        view = self._with_objects(member_view(section, service, member, self._clock.monotonic_ns()))
        programs = programs_store(member.store)
        if obstacle := move_obstacle(member.store, self._engine()):
            unused = ExternalStoreView(
                name=move_target(member.store), holds="keys", move=obstacle, is_in_use=False
            )
            return replace(view, external=(unused, *(s for s in view.external if s.holds != "keys")))
        if programs is None or any(store.holds == "keys" for store in view.external):
            return view
        if not programs.has_moved and self._engine() == EMBEDDED:  # health reports the disagreement
            return view
        unprobed = ExternalStoreView(
            name=programs.engine, holds="keys", trouble="this gateway does not probe it"
        )
        return replace(view, external=(unprobed, *view.external))

    def membership(self) -> tuple[int, ...]:
        """As `StoreMember.membership`."""
        service = self._service
        if service is None:
            return ()
        if service.health.is_removed:
            return tuple(sorted(self._section.members.keys() - {self._section.member}))
        try:
            return tuple(sorted(quorum.all_members(self._member().strategy.audit().members)))
        except GatewayError:  # the status reports why
            return ()

    def _object_holders(self) -> list[int]:
        """Return the members whose storage platform has published its address."""
        if self._service is None or self._service.health.is_removed:
            return []
        return [number for number in self.membership() if self._member().store.get(MEMBERS + b"%d" % number)]

    def _with_objects(self, view: ClusterView) -> ClusterView:
        keeper = self._keeper()
        if keeper is None:
            holders = [number for number in self._object_holders() if number != view.member]
            return without_object_copies(view, holders) if holders else view
        state, stores = keeper.object_state(), keeper.external_stores()
        if stores:
            from gateway.cluster.embedded.external_stores import with_external_stores  # few sites have one

            return with_external_stores(view, stores, state, self._absent_from_bucket())
        return with_object_copies(view, state)

    def _absent_from_bucket(self) -> list[str]:
        if not self._uses_s3() or (store := self._store()) is None or (keeper := self._keeper()) is None:
            return []
        return absent_from_bucket(store, keeper.external_stores())

    def components(self) -> tuple[Component, ...]:
        """Return this member and the others, as this one sees them."""
        view, service = self.view(), self._service
        listener = None if service is None or view.state == "stopped" else service.incoming.listener.load()
        return tuple(member_components(self._section, view, task=TASK, listener=listener))

    def health(self) -> ServiceHealth:
        """Return the health, which is bad if this member is not working or the cluster has no leader."""
        health, store = member_health(self._section, self._service, self.view()), self._store()
        warnings = () if store is None else tuple(self._store_warnings(store))
        return replace(health, warnings=(*health.warnings, *warnings)) if warnings else health

    def _store_warnings(self, store: Store) -> Iterable[str]:
        member, engine, keeper = self._section.member, self._engine(), self._keeper()
        yield from engine_warnings(store, member, engine)
        if engine is not None:
            without_s3 = () if keeper is None else keeper.object_state().without_s3
            yield from s3_warnings(store, member, uses_s3=self._uses_s3(), without_s3=without_s3)
        is_overdue = self._clock.monotonic_ns() - self._bucket_shared_ns > BUCKET_GRACE_S * NS_PER_S
        if is_overdue and (absent := self._absent_from_bucket()):
            yield bucket_warning(absent)

    def execute(
        self,
        request: ClusterRequest,
        *,
        done: Callable[[KeyView | KeysView | Applied], None],
        refused: Callable[[int, str], None],
    ) -> None:
        """As `ClusterSource.execute`."""
        if request.action == "remove" and self._may_have_only_copies(request.member):
            self._supervisor.launch("removal of a member", self._move_and_remove(request, done, refused))
            return
        requests = self._requests(refused)
        if requests is None:
            return
        cache = self._removed_cache() if request.action in {"put", "delete"} else None
        if cache is None or (session := cache.open_session()) == 0:
            requests.execute(request, done=done, refused=refused)
        elif session is None:
            refused(503, "the queue of the removed cache is being set aside: try again")
        else:

            def on_closed() -> None:
                cache.mark_session_closed()
                self.execute(request, done=done, refused=refused)

            requests.close_session(session, on_closed, refused)

    async def _move_and_remove(
        self,
        request: ClusterRequest,
        done: Callable[[KeyView | KeysView | Applied], None],
        refused: Callable[[int, str], None],
    ) -> None:
        obstacle, status = "the removal was interrupted", 409
        try:
            obstacle = await self._move_content(request.member)
        except GatewayError as error:
            obstacle, status = str(error), STILL_MOVING if isinstance(error, StillMovingError) else 409
        finally:
            if obstacle:
                refused(status, obstacle)
            elif requests := self._requests(refused):
                requests.execute(request, done=done, refused=refused)

    def _may_have_only_copies(self, number: int) -> bool:
        """Return whether this gateway leads, and the member is running and may store files or objects."""
        if number not in self.membership() or self._service is None or self._service.health.is_removed:
            return False
        member = self._member()
        is_running = number == member.node or number in self._service.peers.connected()
        has_content = bool(member.store.files) or self._stores_objects(number)
        return member.leader == member.node and is_running and has_content

    def _stores_objects(self, number: int) -> bool:
        keeper = self._keeper()
        return number in self._object_holders() or (keeper is not None and bool(keeper.external_stores()))

    async def _move_content(self, number: int) -> str:
        """Move what only this member has, and return why it cannot be removed yet, or an empty string."""
        assert self._service is not None
        member = self._member()
        running = {member.node, *self._service.peers.connected()}.intersection(self.membership())
        files, others = list(member.store.files.values()), sorted(running - {number})
        await move_files(number, self._service.files.exchange, files, others)
        if not self._stores_objects(number):
            return ""
        return await removal_obstacle(number, self._keeper(), self._object_holders())

    def follow(
        self,
        interest: WatchRequest,
        *,
        done: Callable[[ChangesView], None],
        refused: Callable[[int, str], None],
    ) -> None:
        """As `ClusterSource.follow`."""
        if requests := self._requests(refused):
            requests.follow(interest, done=done, refused=refused)

    def _requests(self, on_rejected: Callable[[int, str], None]) -> ClusterRequests | None:
        """Return the request handler.

        If no member is running, call `on_rejected` with the reason and return None.
        """
        try:
            member = self._member()
        except GatewayError as error:
            on_rejected(503, str(error))
            return None
        assert self._service is not None
        return ClusterRequests(self._service, member, self._clock, self._guards())

    def _member(self) -> Member:
        if self._service is None:
            raise GatewayError(self._reason)
        return self._service.member(GROUP)


def create(ports: Ports) -> EmbeddedMember:
    """Create the service `cluster`."""
    cached: tuple[Site, RuleGuards | None] | None = None

    def guards() -> RuleGuards | None:
        nonlocal cached
        site = ports.site()
        if cached is None or cached[0] is not site:
            cached = site, _guards_of(site)
        return cached[1]

    return EmbeddedMember(
        engine=lambda: storage.engine if (storage := _storage_of(ports.site())) else None,
        uses_s3=lambda: (storage := _storage_of(ports.site())) is not None and storage.s3 is not None,
        guards=guards,
        keeper=partial(ports.service, ObjectKeeper),
        gate=ports.host(OutputGate),
        removed_cache=partial(ports.service, EarlierWriter, running_only=False),
        config_dir=ports.host(Configuration).directory,
        state=ports.state,
        filesystem=ports.filesystem,
        clock=ports.clock,
        supervisor=ports.supervisor,
    )


def _storage_of(site: Site) -> StorageSection | None:
    if "storage" not in site.sections:
        return None
    from gateway.cluster.settings.storage import StorageSection  # already loaded if the section exists

    return site.section(StorageSection)


def _guards_of(site: Site) -> RuleGuards | None:
    if "sites" not in site.sections:
        return None
    from gateway.cluster.rule_guards import RuleGuards  # only needed if several sites share the store
    from gateway.cluster.settings.sites import SitesSpec
    from gateway.cluster.settings.storage import StorageSection

    sites, storage = site.section(SitesSpec), site.section(StorageSection)
    if sites is None or storage is None or storage.engine != "embedded":
        return None
    return RuleGuards(sites.section.rules, site.site)
