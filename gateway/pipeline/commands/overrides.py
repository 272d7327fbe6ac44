"""Applies manual overrides in a running gateway.

Each is validated, audited and stored before it takes effect.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Iterable, Sequence
from functools import partial
from typing import Final

import msgspec

from gateway.aio.environment import current_environment
from gateway.config.resolve.field_points import FieldPoints
from gateway.core.bounded import QueueLevel, QueueLimit
from gateway.core.clock import Clock
from gateway.core.contracts.address_doubts import AddressDoubt
from gateway.core.errors import StorageError
from gateway.core.point import Point
from gateway.core.service import MonitoredPart, ServiceHealth
from gateway.core.tasks import Launch, RunInThread
from gateway.disk.format_marks import NewerFormatError
from gateway.disk.ownerless import Ownerless
from gateway.pipeline.commands.audit import Audit, InterventionRecord
from gateway.pipeline.commands.inhibited_outputs import InhibitedOutputs
from gateway.pipeline.commands.interventions import (
    INTERVENTIONS_MAX,
    Intervention,
    InterventionFile,
    Interventions,
    Kind,
)
from gateway.pipeline.commands.override_expiry import OverrideExpiry
from gateway.pipeline.commands.override_requests import (
    OverrideRejectedError,
    audit_record,
    confirmation_record,
    doubt_views,
    override_response,
    override_view,
    requested_override,
)
from gateway.pipeline.commands.override_targets import OverrideTargets, Target
from gateway.pipeline.commands.sharing import OverrideSharing, Release
from gateway.pipeline.flow.hub import Hub
from gateway.pipeline.flow.values.overrides import OverrideValue
from gateway.pipeline.translate.payload import rfc3339
from gateway.pipeline.views.interventions import (
    EVERY_TAG,
    InterventionList,
    InterventionView,
    OverrideRequest,
)

ACTION_LABELS: Final = {
    "out-of-service": "blocked",
    "released from out-of-service": "block removed",
    "released from inhibited": "inhibit removed",
    "released from substituted": "substitute value removed",
    "released from unknown overrides": "unreadable overrides removed",
}
"""How the actions that the audit log stores are displayed."""

_log = logging.getLogger("gateway.operators")
ACTIVE_OVERRIDES: Final = QueueLimit(
    noun="intervention_held",
    unit="tags",
    what="tags that are substituted, blocked or inhibited",
    beyond="further ones are rejected",
    lost="refused",
)
GATEWAY: Final = "gateway"  # the actor in the audit when an override expires, or a `write` returns
_WAY_OUT: Final = "; run `gateway release --all`, then set the overrides that are still needed"
_REDATE_RETRY_NS: Final = 60_000_000_000


class ManualOverrides(MonitoredPart):
    """Manages manual overrides and implements `OperatorSource`. Requests are processed one at a time."""

    def __init__(
        self,
        *,
        file: InterventionFile,
        audit: Audit,
        hub: Hub,
        clock: Clock,
        run_in_thread: RunInThread,
        launch: Launch,
        ownerless: Ownerless | None = None,
        driver_of_link: Callable[[str], object] = lambda _link: None,
        address_doubts: Callable[[], Iterable[AddressDoubt]] = tuple,
    ) -> None:
        self._address_doubts: Final = address_doubts
        self._arriving: dict[str, str] = {}  # by tag, the reason of an inhibit that waits for the lock
        self._outputs: Final = InhibitedOutputs(clock, driver_of_link)
        self.inhibits_on: Final = self._outputs.on_link
        self._ownerless = ownerless
        self._targets = OverrideTargets(None, self._point)
        self._stored: tuple[Intervention, ...] = ()  # the contents of the file
        self._file = file
        self._audit = audit
        self._hub = hub
        self._clock = clock
        self._run_in_thread = run_in_thread
        self._launch = launch
        self._lock = asyncio.Lock()
        self._expiry: Final = OverrideExpiry(clock)
        self._redate_ns = 0  # monotonic time of the next attempt after a failure
        self._active = Interventions()
        self._overdue: list[Intervention] = []  # those of the last warning
        self._overflows = 0
        self.sharing: OverrideSharing | None = None
        self.load_error = ""  # why the stored overrides could not be read at startup
        self._way_out = ""  # the remedy, unless `load_error` has its own

    def open(self) -> None:
        """Load the stored overrides.

        If that fails, all commands are blocked until an operator releases all tags.
        """
        try:
            self._active = self._file.read()
            self._stored = self._active.all()
            self._expiry.restore(self._stored)
            self._targets.activate(self._stored)
        except StorageError as error:
            self.load_error = str(error)
            self._way_out = "" if isinstance(error, NewerFormatError) else _WAY_OUT
            _log.error(
                "cannot read the stored overrides: all commands are blocked",
                extra={"reason": self.load_error + self._way_out},
            )
        if self._active:
            _log.warning("manual overrides are active", extra={"tags": len(self._active)})

    def configure(self, points: FieldPoints) -> dict[str, OverrideValue]:
        """Find the overrides' tags in the hub's new configuration, and return the overridden values."""
        self._targets = OverrideTargets(points, self._point)
        self._outputs.configure(points)
        self._targets.activate(self._active.all())
        self._activate(self._active)
        return self._targets.overridden_values()

    def _activate(self, interventions: Interventions) -> None:
        active = list(map(self._targets.with_current_place, interventions.all()))
        for old, new in zip(interventions.all(), active, strict=True):
            self._expiry.copy(old, new)
        self._active = Interventions(active)
        self._targets.activate(active)
        self._outputs.activate(active, self._targets.name)
        if self._ownerless is not None:
            identities = [
                item.tag for item, target in self.targets() if not (target.names or item.blocks_commands)
            ]
            self._ownerless.report("substitute values", identities, self._discard)

    def _discard(self, identities: frozenset[str]) -> None:
        expired = [item for item in self._active.all() if item.tag in identities and not item.blocks_commands]
        self._launch("expire overrides", self._release_expired(expired))

    def _point(self, name: str) -> Point | None:
        return self._hub.image.point(*name.split("/"))

    def targets(self) -> list[tuple[Intervention, Target]]:
        """Return the active overrides, each with its tags."""
        return [(override, self._targets.of(override)) for override in self._active.all()]

    def health(self) -> ServiceHealth:
        """Report an unreadable file, and overrides that have lost their tag."""
        warning = f"all commands are rejected: {self.load_error}{self._way_out}"
        return ServiceHealth(
            warnings=(warning,) if self.load_error else tuple(self._targets.warnings()),
            notices=tuple(self._targets.notices()),
            names_itself=True,
        )

    def apply_to_hub(self) -> None:
        """Apply the overridden values to the hub.

        Call it after each reload, because tags may have changed.
        """
        self._hub.override(self._targets.overridden_values())

    def rejection_reason(self, target: str) -> str:
        """Return why writes to a tag are blocked now, or "" if they are not."""
        if self.load_error:
            return f"cannot determine whether {target} is inhibited ({self.load_error}){self._way_out}"
        return self._targets.rejection_reason(target) or self._arriving.get(target, "")

    def for_tag(self, tag: str) -> tuple[Intervention, ...]:
        """Return the active overrides that are listed for one tag."""
        return tuple([item for item in self._targets.for_tag(tag) if tag in self._targets.of(item).names])

    def status(self) -> tuple[InterventionView, ...]:
        """Return the active overrides for the status."""
        return tuple(
            self._view(override, name)
            for override, target in self.targets()
            for name in target.names or (override.tag,)
        )

    def levels(self) -> tuple[QueueLevel, ...]:
        """Return the number of active overrides and its limit."""
        return (ACTIVE_OVERRIDES.at(len(self._active), INTERVENTIONS_MAX, self._overflows),)

    def expire(self) -> None:
        """Release the overrides that have expired, and correct the times of others. Called every second."""
        if self._lock.locked():
            return
        if any(map(self._targets.has_new_outputs, self._active.all())):
            self._activate(self._active)
        active = self._active.all()
        if expired := list(filter(self._expiry.has_expired, active)):
            self._launch("expire overrides", self._release_expired(expired))
        elif self._clock.monotonic_ns() >= self._redate_ns and (
            active != self._stored
            or any(self._expiry.correction_ns(intervention) is not None for intervention in active)
        ):
            self._launch("redate overrides", self._redate())
        elif self._clock.monotonic_ns() >= self._redate_ns and self._has_new_values():
            self._launch("store inhibited values", self.store_known_values())

    def _has_new_values(self) -> bool:
        return any(self._outputs.values_to_store(item) != item.known for item in self._active.all())

    async def store_known_values(self) -> None:
        """Update the values that are stored with inhibits. Call it after the links have stopped, too."""
        if not self._has_new_values():
            return
        async with self._lock:
            await self._merge()  # an inhibit that the partner has released must not get a new id
            before = self._active.all()
            updated = list(map(self._with_new_values, before))
            try:
                await self._change(Interventions(updated), [])
            except StorageError as error:
                self._redate_ns = self._clock.monotonic_ns() + _REDATE_RETRY_NS
                _log.warning("cannot store the values of inhibited tags", extra={"reason": str(error)})
                return
            for old, new in zip(before, updated, strict=True):
                if self.sharing is not None and new.id != old.id:
                    self.sharing.on_added(new)

    def _with_new_values(self, override: Intervention) -> Intervention:
        known = self._outputs.values_to_store(override)
        if known == override.known:
            return override
        updated = msgspec.structs.replace(override, known=known)
        if self.sharing is not None and self.sharing.covers(override):  # a shared one can only be replaced
            updated = _with_new_id(updated)
        self._expiry.copy(override, updated)
        self._outputs.record_update(override)
        return updated

    async def _redate(self) -> None:
        """Store new places, and the end times by the clock as it is now set. A restart depends on both."""
        async with self._lock:
            try:
                await self._change(Interventions(map(self._expiry.redate, self._active.all())), [])
            except StorageError as error:
                self._redate_ns = self._clock.monotonic_ns() + _REDATE_RETRY_NS
                _log.warning(
                    "cannot store the corrected end times of overrides", extra={"reason": str(error)}
                )

    async def inhibit(self, names: Sequence[str], why: str) -> None:
        """Inhibit tags until they are released. It holds at once, and even if the disk has failed."""
        if not names or self.load_error:  # which blocks all commands
            return
        self._arriving = {name: f"{name} is inhibited: {why}" for name in names}
        async with self._lock:
            active, now_ns = self._active.all(), self._clock.wall_ns()
            old = {item.tag: item for item in active if not item.overrides_value}
            new = [
                msgspec.structs.replace(old[tag], by=GATEWAY, why=why, until_ns=None, id="")
                if tag in old
                else Intervention(tag=tag, kind=Kind.INHIBITED, by=GATEWAY, why=why, since_ns=now_ns)
                for tag in map(self._targets.identity, names)
                if tag not in old or old[tag].until_ns is not None
            ]
            lines = [self._record(item, item.kind.value, GATEWAY, why) for item in new]
            await self._enforce(Interventions([*active, *new]), lines)
            self._arriving = {}

    # OperatorSource

    def active_interventions(self) -> InterventionList:
        """Return all active overrides, and the tags whose addresses are in doubt."""
        return InterventionList(interventions=(*self.status(), *self._doubt_views()))

    def _doubt_views(self) -> Iterable[InterventionView]:
        return doubt_views(self._address_doubts(), self._targets, GATEWAY)

    def execute(
        self,
        request: OverrideRequest,
        *,
        done: Callable[[InterventionList], None],
        refused: Callable[[int, str], None],
    ) -> None:
        """Process a request.

        Call `done` once it is stored and in effect, or `refused` with a status and reason.
        """
        self._launch("intervention", self._execute(request, done, refused))

    async def _execute(
        self,
        request: OverrideRequest,
        done: Callable[[InterventionList], None],
        on_rejected: Callable[[int, str], None],
    ) -> None:
        try:
            if request.action == "release":
                await self._release(request)
            else:
                async with self._lock:
                    await self._add(request)
                await self.store_known_values()  # a command may have been sent meanwhile
            if self.sharing is not None:
                await self.sharing.confirm(self.for_tag(request.tag))
        except OverrideRejectedError as rejection:
            on_rejected(rejection.code, str(rejection))
        except StorageError as error:
            on_rejected(503, f"{error}; nothing was changed")
        except Exception:
            on_rejected(500, "internal error; see the gateway's log for details")
            raise
        else:
            views = [self._view(override, request.tag) for override in self.for_tag(request.tag)]
            views += [view for view in self._doubt_views() if request.tag in {view.tag, EVERY_TAG}]
            done(override_response(request, views, is_pair=self.sharing is not None and self.sharing.is_pair))

    async def _add(self, request: OverrideRequest) -> None:
        if self.load_error:
            raise OverrideRejectedError(409, self.load_error + self._way_out)
        new = requested_override(request, self._hub, self._targets, self._clock)
        for replaced in self._active.replaced_by(new) if new.blocks_commands else ():
            new = msgspec.structs.replace(new, places=replaced.places, known=replaced.known)
        new = self._targets.with_current_place(new)
        new = msgspec.structs.replace(new, known=self._outputs.known_values(new))
        if (sharing := self.sharing) is not None:
            blocks = [
                old for old in self._active.replaced_by(new) if old.blocks_commands and sharing.covers(old)
            ]
            if blocks and not new.blocks_commands:
                await sharing.release(blocks, Release(new.by, new.why))
            if sharing.covers(new):
                new = _with_new_id(new)
        interventions = self._active.with_added(new)
        if sum(item.by != GATEWAY for item in interventions.all()) > INTERVENTIONS_MAX:
            self._overflows += 1
            raise OverrideRejectedError(409, f"too many manual overrides: the limit is {INTERVENTIONS_MAX}")
        self._expiry.start(new)
        await self._change(
            interventions,
            [audit_record(request.tag, new, new.kind.value, by=new.by, why=new.why, now_ns=new.since_ns)],
        )
        if sharing is not None and new.id:
            sharing.on_added(new)

    async def _release(self, request: OverrideRequest) -> None:
        sharing = self.sharing
        async with self._lock:
            doubt = next((item for item in self._address_doubts() if request.tag in item.tags), None)
            if doubt is not None and not self._targets.releasable_as(request.tag):
                line = confirmation_record(request, doubt, self._clock.wall_ns())
                await self._run_in_thread(partial(self._audit.intervene, line))
                doubt.confirm()
                return
            released = self._to_release(request)
            shared = [] if sharing is None else list(filter(sharing.covers, released))
            if len(shared) < len(released) or self.load_error:
                local = [override for override in released if override not in shared]
                await self._remove(local, by=request.by, why=request.why)
                self.load_error = ""
                await self._merge()
        if sharing is not None and shared:  # without the lock, so that a new inhibit need not wait
            await sharing.release(shared, Release(request.by, request.why))
            await self.merge_shared()

    def _to_release(self, request: OverrideRequest) -> Sequence[Intervention]:
        released = (
            self._active.all() if request.tag == EVERY_TAG else self._targets.releasable_as(request.tag)
        )
        if not released and (reason := self._targets.rejection_reason(request.tag)):
            raise OverrideRejectedError(409, f"{reason}; release that tag instead")
        if not released and not (self.load_error and request.tag == EVERY_TAG):
            reason = (
                "no manual overrides are active"
                if request.tag == EVERY_TAG
                else f"{request.tag} has no manual override"
            )
            if request.tag == EVERY_TAG and (doubt := next(iter(self._address_doubts()), None)):
                reason = f"nothing was released: {doubt.reason}. To confirm them, release one by its name"
            raise OverrideRejectedError(404, reason)
        return released

    async def _release_expired(self, expired: list[Intervention]) -> None:
        async with self._lock:
            still_active = [
                intervention
                for intervention in expired
                if intervention in self._active.for_tag(intervention.tag)
            ]
            if not still_active:
                return
            try:
                await self._remove(still_active, by=GATEWAY, why="expired")
            except StorageError as error:
                if still_active != self._overdue:
                    facts = {"tag": still_active[0].tag, "tags": len(still_active), "reason": str(error)}
                    _log.warning("expired overrides stay until their end can be stored", extra=facts)
                self._overdue = still_active
            else:
                if self.sharing is not None:
                    self.sharing.on_expired(still_active, Release(GATEWAY, "expired"))
                    await self._merge()

    async def _remove(
        self, released: tuple[Intervention, ...] | list[Intervention], *, by: str, why: str
    ) -> None:
        now_ns = self._clock.wall_ns()
        lines = [self._release_record(override, Release(by, why)) for override in released]
        if self.load_error:
            time = rfc3339(now_ns) or str(now_ns)
            action = "released from unknown overrides"
            lines.append(InterventionRecord(time=time, by=by, tag=EVERY_TAG, did=action, why=why))
        await self._change(self._active.without(released), lines)

    async def _change(self, interventions: Interventions, lines: list[InterventionRecord]) -> None:
        """Write the audit, then the file, then apply the change, so that no change
        takes effect unrecorded.
        """
        for line in lines:
            await self._run_in_thread(partial(self._audit.intervene, line))
        try:
            await self._run_in_thread(partial(self._file.write, interventions))
        except StorageError:
            self._expiry.retain(self._active.all())
            for line in lines:
                undone = msgspec.structs.replace(line, did=f"not {line.did}: it could not be stored")
                await self._run_in_thread(partial(self._audit.intervene, undone))
            raise
        self._stored = interventions.all()
        self._apply(interventions, lines)

    def _apply(self, interventions: Interventions, lines: list[InterventionRecord]) -> None:
        self._activate(interventions)
        self._expiry.retain(self._active.all())
        self.apply_to_hub()
        for line in lines:
            action = ACTION_LABELS.get(line.did, line.did)
            _log.warning("manual override changed", extra={"tag": line.tag, "action": action, "by": line.by})

    def _release_record(self, override: Intervention, release: Release) -> InterventionRecord:
        return self._record(override, f"released from {override.kind.value}", *release)

    def _record(self, override: Intervention, action: str, by: str, why: str) -> InterventionRecord:
        name = self._targets.name(override)
        return audit_record(name, override, action, by=by, why=why, now_ns=self._clock.wall_ns())

    def _view(self, override: Intervention, name: str) -> InterventionView:
        return override_view(override, name, self._targets, self.unconfirmed(override))

    # Overrides that several gateways share

    def unconfirmed(self, override: Intervention) -> str:
        """As `OverrideSharing.unconfirmed`."""
        return "" if self.sharing is None else self.sharing.unconfirmed(override)

    def target_of(self, override: Intervention) -> Target:
        """Return the tags of an override, which need not be active."""
        return self._targets.of(override)

    async def merge_shared(self) -> None:
        """Apply the changes of other gateways."""
        async with self._lock:
            await self._merge()

    async def _merge(self) -> None:
        """Put the shared changes into effect."""
        if self.sharing is None:
            return
        local = set(self._active.all())
        merged, released = self.sharing.merge(self._active.all())
        if self.load_error or set(merged) == local:
            return
        lines = [self._release_record(*item) for item in released.items()]
        for override in merged:
            if override not in local:
                self._expiry.adopt(override)
                lines.append(self._record(override, override.kind.value, override.by, override.why))
        await self._enforce(Interventions(merged), lines)

    async def _enforce(self, interventions: Interventions, lines: list[InterventionRecord]) -> None:
        """Apply a change, then record it. It must hold even if the disk has failed."""
        self._apply(interventions, lines)
        try:
            await self._run_in_thread(partial(self._audit.intervene, *lines))
            await self._change(self._active, [])
        except StorageError as error:  # `expire` retries the file
            _log.error("cannot record a change of the overrides", extra={"reason": str(error)})


def _with_new_id(override: Intervention) -> Intervention:
    return msgspec.structs.replace(override, id=current_environment().random_bytes(12).hex())
