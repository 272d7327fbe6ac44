"""Collects the change plan from the owners of state, and stores the outline for the next start."""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import Callable, Iterable, Iterator
from functools import partial
from typing import Final

import msgspec

from gateway.aio.environment import current_environment
from gateway.aio.tasks.threads import Worker
from gateway.api.ports import Ports
from gateway.change.packed import unpack
from gateway.change.plan_text import log_plan, one_line
from gateway.config.plugins.features import InstalledFeature, features
from gateway.core.changes.change_plan import Change, Consequence, Impact, Plan, unchecked
from gateway.core.errors import StorageError
from gateway.core.probation import Probation
from gateway.core.service import MonitoredPart, ServiceHealth
from gateway.disk.atomic_file import AtomicFile
from gateway.disk.state_file import AS_BYTES, StateFile
from gateway.pipeline.commands.interventions import Intervention, InterventionFile
from gateway.pipeline.plan.changes.bridge_changes import stopped_consequences
from gateway.pipeline.plan.changes.change_facts import describe
from gateway.pipeline.plan.changes.changed_addresses import address_consequences
from gateway.pipeline.plan.changes.changed_names import name_consequences, removal_of
from gateway.pipeline.plan.changes.holds import Holds, read_holds
from gateway.pipeline.plan.changes.ratio_changes import held_consequences
from gateway.pipeline.plan.changes.returning_writes import moved_writes, returning_writes, write_consequences
from gateway.pipeline.plan.changes.reused_names import answers_to, reuses_in
from gateway.pipeline.plan.changes.topic_changes import topic_consequences
from gateway.pipeline.plan.compiled import CompiledSite
from gateway.runtime.core import Core

_log = logging.getLogger("gateway.config")

FEATURE_TIMEOUT_S: Final = 30.0
_HOLDS: Final = "reused names and bridges"
_ORDER: Final = (Impact.BLOCKED, Impact.WARNING, Impact.NOTE)


class ChangePlanner(MonitoredPart):
    """Compares configurations with the active one. Descriptions are passed and kept in their packed form."""

    def __init__(
        self,
        file: AtomicFile,
        *,
        compiled: Callable[[], CompiledSite],
        ports: Callable[[], Ports],
        probation: Probation,
        worker: Worker,
    ) -> None:
        self._file: Final = StateFile(
            file, AS_BYTES, consequence="a restart compares the configuration with an older one"
        )
        self._compiled: Final = compiled
        self._ports: Final = ports
        self._worker: Final = worker
        self._lock: Final = asyncio.Lock()
        self._active = b""
        self._stored = b""  # the description, followed by the holds
        self._as_written = b""  # the description at the start, if `before_start` needed it
        self._holds = Holds()
        self.returning_writes: list[str] = []  # the tags to inhibit, after `before_start` or `prepare`
        self.link_successors: dict[str, str] = {}  # likewise
        self._probation: Final = probation
        probation.on_end(self._forget_rollbacks)

    @property
    def has_findings(self) -> bool:
        """Whether anything is held back."""
        return bool(self._holds.origins.reused or self._holds.bridges or self._holds.ratios)

    def health(self) -> ServiceHealth:
        """Warn of what is held back until the change is undone or completed."""
        origins = self._holds.origins
        entries = [
            *origins.consequences(origins.reused, origins.reuses()),
            *stopped_consequences(self._holds.bridges),
            *held_consequences(self._holds.ratios),
        ]
        warnings = [f"{entry.subject}: {one_line(entry)}" for entry in entries]
        return ServiceHealth(warnings=tuple(warnings), names_itself=True)

    async def describe(self, compiled: CompiledSite) -> bytes:
        """Return the description of a configuration."""
        return await self._worker.run(partial(describe, compiled))

    async def plan(self, new: bytes) -> Plan:
        """Return what a change to `new` would do now. Raises `ValueError` if it is not a description."""
        await self.start()
        return (await self._plan(self._active, new, self._holds, is_start=False))[0]

    async def prepare(self, new: bytes, version: str, *, is_rollback: bool) -> tuple[Plan, Holds]:
        """Return the plan of a reload to the configuration `version`, and the holds for `set_active`."""
        await self.start()
        before, is_trial = self._holds, self._probation.is_active
        plan, holds, self.returning_writes, self.link_successors = await self._plan(
            self._active, new, before, is_start=False, is_rollback=is_rollback
        )
        return plan, before.followed_by(holds, version, is_trial=is_trial, may_be_rollback=is_rollback)

    def before_start(
        self, compiled: CompiledSite, overrides: InterventionFile, *, is_rollback: bool
    ) -> Holds:
        """Return what the start must hold back. Blocks, but compares only if the files have changed."""
        version, is_trial = compiled.site.version, self._probation.is_active
        self._holds = Holds(site_version=version)
        with contextlib.suppress(StorageError, ValueError, msgspec.MsgspecError):  # `start` reports them
            stored, before = self._read()
            restored, is_restored = before.restored, before.is_restored
            before = msgspec.structs.replace(before, restored=b"", is_restored=False)
            is_rollback |= bool(before.earlier) and not is_trial  # the last run ended on probation
            if before.site_version == version:
                self._holds = before if is_trial else msgspec.structs.replace(before, earlier=())
                self._as_written = describe(compiled) if before.origins.reused or before.ratios else b""
            elif stored:
                self._as_written, holds = describe(compiled), before
                change = Change(unpack(stored), unpack(self._as_written), is_start=True)
                with _reporting_failure(_HOLDS, []):
                    self.link_successors = change.succession.links_by_devices()
                    if is_rollback or is_restored:
                        self.returning_writes = returning_writes(change, before.detached)
                    if is_restored:
                        self.returning_writes = sorted(
                            moved_writes(change.succession).union(self.returning_writes)
                        )
                    holds = before.after(change, _substituted(_stored_overrides(overrides)))
                self._holds = before.followed_by(holds, version, is_trial=is_trial, may_be_rollback=True)
            if restored:
                self._as_written = self._as_written or describe(compiled)
                with _reporting_failure(_HOLDS, []):
                    self._holds = self._holds.with_stopped_bridges_of(restored, self._as_written)
        return self._holds

    async def start(self) -> None:
        """Log what has changed since the previous run. Only the first call does anything."""
        async with self._lock:
            if self._active:
                return
            active = self._as_written or await self.describe(self._compiled())
            plan: Plan = ()
            try:
                self._stored, before = await self._worker.run(self._read)
                if self._stored and not self._stored.startswith(active):
                    plan, *_ = await self._plan(self._stored, active, before, is_start=True)
            except (StorageError, ValueError, msgspec.MsgspecError) as error:
                facts = {"file": str(self._file.path), "reason": str(error)}
                _log.warning("cannot compare the configuration with that of the previous run", extra=facts)
            logged = {item for entry in plan for item in entry.items}
            stopped = {name: item for name, item in self._holds.bridges.items() if item.text not in logged}
            log_plan((*plan, *stopped_consequences(stopped), *write_consequences(self.returning_writes)))
            self.set_active(active, self._holds)
        await self._worker.run(current_environment().trim_heap)

    def _read(self) -> tuple[bytes, Holds]:
        stored = self._file.load() or b""
        return stored, read_holds(stored)

    def _forget_rollbacks(self) -> None:
        self._holds = msgspec.structs.replace(self._holds, earlier=())
        if self._active:
            self.set_active(self._active, self._holds)

    def set_active(self, description: bytes, holds: Holds) -> None:
        """Record the configuration that was applied, and store it in the background if it differs."""
        self._active, self._holds = description, holds
        contents = description + msgspec.msgpack.encode(holds)
        if contents != self._stored:
            self._stored = contents
            self._file.stage(contents)
            self._worker.run_soon(self._file.flush)

    async def _plan(
        self, old: bytes, new: bytes, before: Holds, *, is_start: bool, is_rollback: bool = False
    ) -> tuple[Plan, Holds, list[str], dict[str, str]]:
        """Return the plan, the holds after the change, the tags to inhibit, and the links' successors."""
        from gateway.runtime.change_owners import IN_THREAD, owners  # most runs see no change

        holds, ambiguous, returning = before, dict[str, str](), list[str]()
        change, entries = await self._worker.run(partial(_compare, old, new, before, is_start=is_start))
        ports = self._ports()
        if is_rollback:
            with _reporting_failure("writes", entries):
                returning = await self._worker.run(partial(returning_writes, change, before.detached))
                entries += write_consequences(returning)
        with _reporting_failure(_HOLDS, entries):
            substituted = _substituted(item for item, _ in ports.host(Core).overrides.targets())
            holds = await self._worker.run(partial(before.after, change, substituted))
            reuses = await self._worker.run(partial(reuses_in, change, before.origins))
            entries += holds.origins.consequences(before.origins.reused, reuses)
            ambiguous = answers_to({**before.origins.reuses(), **reuses})["names"]
        entries += await self._worker.run(partial(name_consequences, change, ambiguous))
        with _reporting_failure("topics", entries):
            entries += await self._worker.run(partial(_listed, topic_consequences, change))
        for name, owner in owners(ports.host(Core), ports, before):
            with _reporting_failure(name, entries):
                ask = partial(_listed, owner, change)
                entries += await self._worker.run(ask) if name in IN_THREAD else ask()
        for feature in features().usable:
            if feature.declared.change_plan or feature.declared.removal_warnings:
                with _reporting_failure(feature.name, entries):
                    async with asyncio.timeout(FEATURE_TIMEOUT_S):
                        entries += await self._ask(feature, change)
        plan = tuple(sorted(entries, key=lambda entry: _ORDER.index(entry.impact)))
        return plan, holds, returning, change.succession.links_by_devices()

    async def _ask(self, feature: InstalledFeature, change: Change) -> list[Consequence]:
        declared, entries = feature.declared, []
        if declared.change_plan:
            for entry in await feature.load(declared.change_plan)(self._ports(), change):
                if not isinstance(entry, Consequence) or not isinstance(entry.impact, Impact):
                    raise TypeError(f"found {entry!r:.80}, expected a Consequence with an Impact")
                entries.append(entry)
        if declared.removal_warnings and (removal := await self._worker.run(partial(removal_of, change))):
            entries += [
                Consequence(subject=feature.name, impact=Impact.WARNING, summary=str(text))
                for text in await feature.load(declared.removal_warnings)(self._ports(), removal)
            ]
        return entries


def _listed(owner: Callable[[Change], Iterable[Consequence]], change: Change) -> list[Consequence]:
    return list(owner(change))


def _stored_overrides(file: InterventionFile) -> Iterable[Intervention]:
    try:
        return file.read().all()
    except StorageError:  # `ManualOverrides` reports it, and then substitutes no value
        return ()


def _substituted(overrides: Iterable[Intervention]) -> list[str]:
    return [item.tag for item in overrides if not item.blocks_commands]


def _compare(old: bytes, new: bytes, holds: Holds, *, is_start: bool) -> tuple[Change, list[Consequence]]:
    """Do the work that grows with the number of tags. The succession caches it for the owners."""
    after = unpack(new)
    change = Change(unpack(old), after, is_start=is_start, detached=holds.detached)
    return change, [*after.failures, *address_consequences(change)]


@contextlib.contextmanager
def _reporting_failure(owner: str, entries: list[Consequence]) -> Iterator[None]:
    try:
        yield
    except Exception as error:  # noqa: BLE001 - a failing owner must not prevent every change
        _log.exception("cannot check the effect of a change", extra={"feature": owner})
        entries.append(unchecked(owner, error))
