"""The configuration of a running gateway, and the loading of candidates to replace it."""

from __future__ import annotations

import logging
from collections.abc import Collection, Mapping
from functools import partial
from pathlib import Path
from typing import Final

import msgspec

from gateway.aio.tasks.threads import Worker
from gateway.config.files import main_file
from gateway.config.load import ConfigErrors, load
from gateway.config.referenced_files import MayStop, any_connection, no_connection
from gateway.config.resolve.provisional_uids import with_provisional_uids
from gateway.config.site import Site
from gateway.pipeline.flow.hub import Hub
from gateway.pipeline.plan.changes.holds import Holds
from gateway.pipeline.plan.compiled import CompiledSite, compile_site
from gateway.pipeline.plan.kinds import kinds
from gateway.pipeline.plan.trial.config_dry_run import ConfigDryRunResult, RunningSite, dry_run_config
from gateway.pipeline.plan.trial.trial_apart import TAGS_MIN, dry_run_in_subprocess
from gateway.runtime.change_planner import ChangePlanner
from gateway.runtime.connections.links import Links

_log = logging.getLogger("gateway.config")

TAG_BYTES: Final = 100  # approximate size of a tag in a file

_NO_HOLDS: Final = Holds()


class ActiveConfiguration:
    """The only long-lived reference to the compiled configuration, so that a reload frees the old one."""

    def __init__(self, compiled: CompiledSite) -> None:
        self.compiled = compiled
        self.site = compiled.site  # during a reload, replaced before `compiled`
        self.own_layouts = compiled.internal_layouts


class ConfigLoader:
    """Compiles configuration files, reusing the unchanged parts of the active configuration."""

    def __init__(
        self,
        path: Path,
        *,
        state: Path,
        active: ActiveConfiguration,
        hub: Hub,
        links: Links,
        worker: Worker,
        planner: ChangePlanner,
    ) -> None:
        self._path: Final = path
        self._state: Final = state
        self._active: Final = active
        self._hub: Final = hub
        self._links: Final = links
        self._worker: Final = worker
        self._planner: Final = planner

    def load(
        self,
        tried: Mapping[str, bytes] | None = None,
        *,
        holds: Holds = _NO_HOLDS,
        may_stop: MayStop = no_connection,
    ) -> CompiledSite:
        """Load and compile the files on disk. Safe in a thread: only a reload changes the state it reads.

        `tried` is as `Kinds.tried`. The reused identities and the ratios of `holds` are applied. `may_stop`
        is as for `gateway.config.load.load`.
        """
        available = kinds(state=self._state, tried=tried)
        site = load(self._path, available, before=self._active.site, may_stop=may_stop, ratios=holds.ratios)
        return self._compile(site, holds.origins.reused)

    def load_unasked(self, *, holds: Holds = _NO_HOLDS) -> CompiledSite:
        """Like `load`, for a reload that nobody has requested. Stopped connections may stay stopped.

        An unusable file of a running connection does not keep a repaired one from starting.
        """
        active = self._active.compiled
        may_stop = active.keeping_stopped()
        try:
            return self.load(holds=holds, may_stop=may_stop)
        except ConfigErrors:
            if not active.stopped:
                raise
            site = load(
                self._path,
                kinds(state=self._state),
                before=active.site,
                may_stop=any_connection,
                ratios=holds.ratios,
            )
            if active.is_edited() or site.version != active.site.version:
                raise
        return self._compile(
            msgspec.structs.replace(site, may_stop=may_stop), holds.origins.reused, kept=active
        )

    def _compile(self, site: Site, reused: Collection[str], kept: CompiledSite | None = None) -> CompiledSite:
        site = site.beside(self._active.site)
        if reused:
            site = with_provisional_uids(site, reused)
        compiled = compile_site(
            site, known=self._links.running, layouts_known=self._active.own_layouts, kept=kept
        )
        compiled.site = compiled.site.without_text()
        return compiled

    async def dry_run(self, files: Mapping[str, bytes | None]) -> ConfigDryRunResult:
        """Validate the configuration with `files` in place of those on disk, without applying it."""
        result = await self._dry_run(files)
        if result.effect is None:
            return result
        plan = await self._planner.plan(result.description)
        return msgspec.structs.replace(result, effect=result.effect.with_plan(plan), description=b"")

    async def validate(self, files: Mapping[str, bytes | None]) -> ConfigDryRunResult:
        """Return only the errors and warnings of `dry_run`. Like a reload, this reuses what is unchanged."""
        return await self._dry_run(files, with_effect=False)

    async def _dry_run(
        self, files: Mapping[str, bytes | None], *, with_effect: bool = True
    ) -> ConfigDryRunResult:
        config_dir = main_file(self._path).parent
        instead = {config_dir / name: data for name, data in files.items()}
        size = sum(len(data) for data in files.values() if data is not None)
        running_tags, written_tags = len(self._hub.image), size // TAG_BYTES
        if (max(running_tags, written_tags) if with_effect else written_tags - running_tags) > TAGS_MIN:
            return (await dry_run_in_subprocess(self._path, instead, state=self._state)).relative_to(
                config_dir
            )
        running = RunningSite(
            compiled=self._active.compiled,
            site=self._active.site,
            links=dict(self._links.running),
            layouts=self._active.own_layouts,
        )
        tried = await self._worker.run(
            partial(
                dry_run_config,
                self._path,
                instead,
                state=self._state,
                running=running,
                with_effect=with_effect,
            )
        )
        return tried.relative_to(config_dir)


def with_held_ratios(site: Site, path: Path, state: Path, ratios: Mapping[str, bool]) -> Site:
    """Load the site of a start again with `Holds.ratios`. If that fails, it starts as it is written."""
    try:
        return load(path, kinds(state=state), before=site, may_stop=site.may_stop, ratios=ratios)
    except ConfigErrors as error:  # such as a new `scale` that is the ratio; the tag then has an alarm
        _log.error("cannot keep the CT ratio of edited tags", extra={"reason": str(error)})
        return site
