"""The role's leased key in the store: claiming, renewing and revoking it."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Final

from gateway.cluster.embedded.shared_store import SharedStore, StoreUnavailableError
from gateway.cluster.wire.commands import Check, Delete, Grant, Put, Renew, Revoke
from gateway.core.clock import NS_PER_S, Clock
from gateway.features.redundancy.config import PairSpec
from gateway.features.redundancy.ports import NotActiveError
from gateway.features.redundancy.role.state import USABLE_SHARE, RoleState

ROLE_KEY: Final = b"role"  # its value is the holder's member number, in decimal
# The member number and lease time in ms of a holder that has not released the role. It outlasts the lease.
_UNRELEASED_KEY: Final = b"unreleased"
# The member number of a gateway that has released the role before its last writes had ended.
_UNSETTLED_KEY: Final = b"unsettled"
_EXTENSION_SHARE: Final = 0.04  # of a lease, for each of the two steps of an extension
_EXTENSION_PAUSE: Final = 2  # leases after a failed extension, in which none delays the renewals


class RoleLease:
    """Makes the requests to the store that a `RoleState` needs, and reports their results to it."""

    def __init__(
        self,
        spec: PairSpec,
        state: RoleState,
        store: SharedStore,
        clock: Clock,
        on_change: Callable[[], None],
        on_unsettled: Callable[[], None],
    ) -> None:
        """`on_unsettled` is called at a claim if the partner may have left writes unfinished."""
        self._spec: Final = spec
        self._state: Final = state
        self._store: Final = store
        self._now_ns: Final = clock.monotonic_ns
        self._on_change: Final = on_change
        self._on_unsettled: Final = on_unsettled
        self._timeout_s: Final = spec.lease_ns / NS_PER_S / 2
        self._lease = 0  # the latest lease that this process was granted
        # A new consensus leader counts every lease from its beginning, so the standby keeps its own count.
        self._revocation: Revoke | None = None
        self._revoke_at_ns = 0
        self._counted_claim = 0  # the revision of the claim to which that count belongs
        self._unreleased = (0, 0)  # the revision of a claim that has vanished, and when its holder must stop
        self._extensions = 0  # `SharedStore.extensions` at the start of that count
        self._renewed: tuple[int, frozenset[int]] | None = None  # the last renewal's lease and members
        self._extend_from_ns = 0
        self.error = ""  # why the last step failed

    @property
    def holder(self) -> int | None:
        """The member that holds the lease, according to the local copy of the store."""
        item = self._store.get(ROLE_KEY)
        return None if item is None else int(item.value)

    @property
    def is_in_store(self) -> bool:
        """Whether the local copy of the store shows a claim of this process."""
        item = self._store.get(ROLE_KEY)
        return item is not None and item.lease == self._lease

    async def step(self, *, advantage: int) -> None:
        """Renew the lease, or else check the holder and claim a vacant role."""
        try:
            if self._state.until_ns is not None and not await self._extend():
                await self._renew()
            if self._state.until_ns is None:
                await self._follow(advantage)
        except StoreUnavailableError as error:
            self.error = str(error)
            self._overdue()  # the count also runs during an election
            self._state.on_store_failure(self._now_ns(), is_member_running=self._store.is_member_running)
            if (item := self._store.get(ROLE_KEY)) is not None and item.changed > self._state.claim[0]:
                self._state.on_holder(int(item.value), item.changed, self._now_ns())
        else:
            self.error = ""
        self._on_change()

    async def _extend(self) -> bool:
        """Extend the lease without writing to any disk. Return False if it needs a renewal instead."""
        store, state, requested_ns = self._store, self._state, self._now_ns()
        members, timeout_s = store.members(), _EXTENSION_SHARE * self._spec.lease_ns / NS_PER_S
        if requested_ns < self._extend_from_ns or self._renewed != (self._lease, members):
            return False
        self._extend_from_ns = requested_ns + _EXTENSION_PAUSE * self._spec.lease_ns
        if not await store.extend_lease(self._lease, members, timeout_s=timeout_s):
            return False
        try:
            await store.sync(timeout_s=timeout_s)
        except StoreUnavailableError:  # the renewal waits longer, and reports the error
            return False
        if not (self.is_in_store and store.members() == members and state.is_entitled(self._now_ns())):
            return False
        self._extend_from_ns = 0
        state.on_majority()
        state.on_renewed(self._now_ns(), requested_ns=requested_ns)
        return True

    async def _renew(self) -> None:
        requested_ns, members = self._now_ns(), self._store.members()
        outcome = await self._store.change_lease(Renew(self._lease), timeout_s=self._timeout_s)
        self._state.on_majority()
        if outcome.is_done:
            self._renewed = self._lease, members
            self._state.on_renewed(self._now_ns(), requested_ns=requested_ns)
        else:
            self._state.on_lease_lost()
        self._on_change()

    async def _follow(self, advantage: int) -> None:
        store, state = self._store, self._state
        await store.sync(timeout_s=self._timeout_s)
        state.on_majority()
        if (item := store.get(ROLE_KEY)) is not None:
            state.on_holder(int(item.value), item.changed, self._now_ns())
        self._on_change()
        # a claim of this process was either released, or never confirmed to it
        if item is not None and self.is_in_store:
            released: list[Put | Delete] = [Delete(_UNRELEASED_KEY)]
            if not state.is_settled:
                released.append(Put(_UNSETTLED_KEY, b"%d" % self._spec.member))
            await store.commit(released, [Check(ROLE_KEY, item.changed)], timeout_s=self._timeout_s)
            await store.change_lease(Revoke(self._lease), timeout_s=self._timeout_s)
        elif revocation := self._overdue():
            await store.change_lease(revocation, timeout_s=self._timeout_s)
        elif item is None:
            has_stopped = self._has_last_holder_stopped()
            if state.should_claim(self._now_ns(), advantage=advantage) and has_stopped:
                await self._claim()

    def _has_last_holder_stopped(self) -> bool:
        """Return whether the last holder can no longer write, even if a client has revoked its lease."""
        item = self._store.get(_UNRELEASED_KEY)
        if item is None:
            return True
        member, ttl_ms = map(int, item.value.split())
        now_ns, ttl_ns = self._now_ns(), ttl_ms * 1_000_000
        if item.changed != self._unreleased[0]:
            renewed_ns = self._revoke_at_ns - ttl_ns
            # Unless the renewals have ceased, there may have been one that this gateway has not seen.
            has_ceased = item.changed == self._counted_claim and now_ns - renewed_ns >= ttl_ns // 2
            self._unreleased = (
                item.changed,
                (renewed_ns if has_ceased else now_ns) + int(USABLE_SHARE * ttl_ns),
            )
        return member == self._spec.member or now_ns >= self._unreleased[1]

    def _overdue(self) -> Revoke | None:
        """Return the revocation of a lease that has not been renewed in time. A later renewal voids it."""
        item = self._store.get(ROLE_KEY)
        if item is None or (lease := self._store.lease(item.lease)) is None:
            return None
        revocation = Revoke(item.lease, lease.renewals)
        if revocation != self._revocation or self._extensions != self._store.extensions:
            self._extensions, self._counted_claim = self._store.extensions, item.changed
            self._revocation, self._revoke_at_ns = revocation, self._now_ns() + lease.ttl_ms * 1_000_000
        return revocation if self._now_ns() >= self._revoke_at_ns else None

    async def _claim(self) -> None:
        requested_ns, timeout_s = self._now_ns(), self._timeout_s
        grant = Grant(self._spec.lease_ns // 1_000_000)
        self._lease = (await self._store.change_lease(grant, timeout_s=timeout_s)).revision
        unfinished = filter(None, map(self._store.get, (_UNRELEASED_KEY, _UNSETTLED_KEY)))
        if any(int(item.value.split()[0]) != self._spec.member for item in unfinished):
            self._on_unsettled()
        claim: list[Put | Delete] = [
            Delete(_UNSETTLED_KEY),
            Put(ROLE_KEY, b"%d" % self._spec.member, self._lease),
            Put(_UNRELEASED_KEY, b"%d %d" % (self._spec.member, grant.ttl_ms)),
        ]
        revision = await self._store.commit(claim, [Check(ROLE_KEY, 0)], timeout_s=timeout_s)
        if revision is not None and not self._state.is_stopping:
            self._state.on_acquired(revision, requested_ns=requested_ns)

    async def commit(
        self, changes: Sequence[Put | Delete], checks: Sequence[Check], timeout_s: float
    ) -> int | None:
        """As `PairRole.commit`."""
        if self._state.until_ns is not None:
            fence = Check(ROLE_KEY, self._state.claim[0])
            revision = await self._store.commit(changes, [fence, *checks], timeout_s=timeout_s)
            if revision is not None:
                return revision
            await self._store.sync(timeout_s=timeout_s)
            if (item := self._store.get(ROLE_KEY)) is not None and item.changed == fence.revision:
                return None
        raise NotActiveError(f"gateway {self._spec.member} does not hold the active role")
