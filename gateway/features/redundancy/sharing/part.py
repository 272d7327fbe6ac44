"""The part that runs a replicator for each shared table, and lets the standby follow the active gateway."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import contextmanager
from functools import partial
from typing import Final

from gateway.api.ports import Devices, Ports
from gateway.config.plugins.features import features
from gateway.core.pair.duty import Duty
from gateway.core.pair.shared_state import Absence, Entries, Follower, Replacement, SharedTable, TableOwner
from gateway.core.service import ServiceHealth
from gateway.features.redundancy.ports import NotActiveError, Pair, PairPart
from gateway.features.redundancy.sharing.replicator import FAILURES, Replicator
from gateway.features.redundancy.sharing.totals import SharedTotals
from gateway.features.redundancy.sharing.users import SharedUsers
from gateway.features.redundancy.sharing.windows import SharedWindows

FOLLOW_S: Final = 2.0
_SNAPSHOT_AGE_S: Final = 1.0  # an older response is ignored
_CHECKPOINTS: Final = "checkpoints of totals"
_WINDOW_CHECKPOINTS: Final = "checkpoints of windows"
_STORED_TAGS: Final = "stored tags"
_PAUSE_S: Final = 0.05  # between two requests for windows


def _tables(pair: Pair, has_current_tags: Callable[[], bool]) -> Iterator[SharedTable]:
    ports = pair.ports
    users = SharedUsers(ports, pair.spec)
    yield SharedTable("users", users, on_conflict=users.audit_conflict)
    confirm_with = partial(ports.host(Devices).confirm_with, is_current=has_current_tags)
    yield SharedTable(_STORED_TAGS, StoredTags(ports), is_public=True, confirm_with=confirm_with)
    for feature in features().usable:
        if feature.declared.shared_tables:
            yield from feature.load(feature.declared.shared_tables)(ports)


class StatePart(PairPart):
    """Shares the state of the kernel, the drivers and the features."""

    name = "state"

    def __init__(self, pair: Pair, *, on_totals: Callable[[], None]) -> None:
        """`on_totals()` is called when the standby has adopted the totals, before they become good."""
        self._pair: Final = pair
        tables = list(_tables(pair, self._has_current_tags))
        self._replicators: Final = [Replicator(pair, table) for table in tables]
        self._totals: Final = SharedTotals(pair, on_totals)
        self._windows: Final = SharedWindows(pair, self._totals.origins)
        self._tags: Final = next(each for each in self._replicators if each.table.name == _STORED_TAGS)
        self._positions: Final = pair.ports.host(Devices).resume_positions()
        self._was_cut_off = False
        pair.gate.on_change(self.each_second)
        self._followers: Final[dict[str, Follower]] = {"totals": self._totals}
        self._followers.update((table.name, table.follower) for table in tables if table.follower)
        self._followed: Final[set[str]] = set()
        self._errors: Final[dict[str, str]] = {}
        for name, follower in (*self._followers.items(), ("windows", self._windows)):
            pair.partner.serve(f"follow/1/{name}", partial(self._serve, follower))

    async def run(self) -> None:
        """Share until cancelled."""
        async with asyncio.TaskGroup() as tasks:
            for replicator in self._replicators:
                tasks.create_task(replicator.run())
            tasks.create_task(self._share_windows())
            tasks.create_task(self._positions.keep_sharing(self._tags.confirm))
            while True:
                for name, follower in self._followers.items():
                    with self._reporting(name):
                        await self._follow(name, follower)
                self._windows.has_news.set()
                with self._reporting(_CHECKPOINTS):
                    await self._totals.maintain()
                await asyncio.sleep(FOLLOW_S)

    def has_caught_up(self) -> bool:
        """As `PairPart.has_caught_up`."""
        return (
            self._followed.issuperset(self._followers)
            and self._windows.has_caught_up()
            and all(each.has_pulled for each in self._replicators)
        )

    async def _share_windows(self) -> None:
        windows = self._windows
        while True:
            windows.has_news.clear()
            if windows.engine() is not None:
                with self._reporting("windows"):
                    if "totals" in self._followed:
                        await self._follow("windows", self._windows)
                with self._reporting(_WINDOW_CHECKPOINTS):
                    await windows.maintain()
                await asyncio.sleep(_PAUSE_S)
            await windows.has_news.wait()

    def _is_cut_off(self) -> bool:
        is_isolated = self._pair.gate.duty in {Duty.ISOLATED, Duty.ISOLATED_LAST_ACTIVE}
        return is_isolated and not self._pair.role.has_partner

    def _has_current_tags(self) -> bool:
        return self._tags.is_current and not self._is_cut_off()

    def each_second(self) -> None:
        """Make the stored tags uncertain while the partner may have changed them."""
        if self._is_cut_off():
            self._was_cut_off = True
        elif self._was_cut_off:
            # An administrator who forces the role states that the partner is off.
            self._tags.is_current &= self._pair.gate.duty is Duty.ACTIVE
            self._was_cut_off = False
        for driver in self._pair.ports.host(Devices).sharing_drivers():
            driver.update_quality()

    async def before_active(self) -> None:
        """Apply the state that outputs depend on."""
        with self._reporting(_CHECKPOINTS):
            self._totals.catch_up()
        with self._reporting(_WINDOW_CHECKPOINTS):
            self._windows.catch_up()
        await asyncio.gather(*(each.catch_up() for each in self._replicators if each.table.is_public))

    async def drain(self) -> None:
        """As `PairPart.drain`."""
        await self._positions.drain()

    async def after_active(self) -> None:
        """Leave the final resume positions, totals and windows for the partner."""
        await self._positions.share_now(self._tags.confirm)
        with self._reporting(_CHECKPOINTS):
            await self._totals.commit()
        with self._reporting(_WINDOW_CHECKPOINTS):
            await self._windows.commit()

    async def stop(self) -> None:
        """Record how current the totals are."""
        await self._totals.save()
        await self._totals.origins.save(is_final=True)

    def health(self) -> ServiceHealth:
        """Warn about each kind of state that is not being shared, and about conflicts."""
        errors = [*self._errors.items(), ("totals", self._totals.file.format_error)]
        errors += [(each.table.name, each.error) for each in self._replicators]
        warnings = [f"cannot share {name}: {text}" for name, text in errors if text]
        warnings += [text for each in self._replicators for text in each.warnings()]
        warnings += self._totals.warnings()
        is_publishing = self._pair.gate.duty is not Duty.STANDBY
        if (
            is_publishing
            and not self._has_current_tags()
            and self._pair.ports.host(Devices).sharing_drivers()
        ):
            warnings.append(
                f"stored tags are uncertain: gateway {self._pair.spec.partner} may have newer values"
            )
        return ServiceHealth(warnings=tuple(warnings))

    async def _serve(self, follower: Follower, query: bytes) -> bytes:
        is_leading = (
            self._windows.is_leading if follower is self._windows else self._pair.gate.duty is Duty.ACTIVE
        )
        return follower.snapshot(query) if is_leading else b""

    async def _follow(self, name: str, follower: Follower) -> None:
        pair = self._pair
        if pair.gate.duty is Duty.STANDBY and pair.role.has_partner:
            state = await pair.partner.request(
                f"follow/1/{name}", follower.query(), timeout_s=_SNAPSHOT_AGE_S
            )
            if state and pair.gate.duty is Duty.STANDBY:
                follower.follow(state)
            if state or "totals" in self._followed:  # an active gateway may have no other state
                self._followed.add(name)

    @contextmanager
    def _reporting(self, name: str) -> Iterator[None]:
        try:
            yield
        except NotActiveError:  # the role has just moved
            self._errors.pop(name, None)
        except FAILURES as error:
            self._errors[name] = str(error)
        else:
            self._errors.pop(name, None)


class StoredTags:
    """A `TableOwner` for all running drivers that are a `SharingDriver`, and for the resume positions."""

    def __init__(self, ports: Ports) -> None:
        self._devices: Final = ports.host(Devices)

    def _owners(self) -> list[TableOwner]:
        return [*self._devices.sharing_drivers(), self._devices.resume_positions()]

    async def shared_entries(self) -> Entries:
        """Return the values, by the identities of their tags."""
        values: dict[str, bytes] = {}
        for owner in self._owners():
            values |= (await owner.shared_entries()).values
        return Entries(values, Absence.MISSING, confirms_edits=True)

    async def merge_entries(self, changes: Mapping[str, Replacement]) -> Collection[str]:
        """Offer the changes to each driver."""
        return [key for owner in self._owners() for key in await owner.merge_entries(changes)]
