"""Saves the tags that drivers discover on their devices, and triggers a reload to apply them."""

from __future__ import annotations

import asyncio
import logging
from collections import deque
from collections.abc import Awaitable, Callable, Mapping
from functools import partial
from typing import TYPE_CHECKING, Final

from gateway.config.resolve.discovered_tags import discovered_tags_path
from gateway.config.site import DeviceSpec, Site
from gateway.core.clock import Clock
from gateway.core.formatting import first_few
from gateway.core.service import MonitoredPart, ServiceHealth
from gateway.disk.atomic_file import replace_file
from gateway.runtime.discovery.discovered_devices import DiscoveryPorts

if TYPE_CHECKING:
    from gateway.runtime.discovery.tag_proposals import Change, TagProposal, Tags

UPDATES_MAX: Final = 5  # of a device's tags within `SPAN_NS`, as some servers change constantly
SPAN_NS: Final = 3600 * 10**9
_RETRY_NS: Final = 60 * 10**9  # after a disk error; each attempt loads the configuration
_GATHER_S: Final = 1.0  # a reload waits until no further device has reported tags for this long
_GATHER_ROUNDS: Final = 5
_NAMES_SHOWN: Final = 10
_log = logging.getLogger("gateway.found_tags")


class DiscoveredTagsWriter(MonitoredPart):
    """Saves the discovered tags that drivers pass to `submit`, except for unusable ones."""

    def __init__(
        self, ports: DiscoveryPorts, *, clock: Clock, skip_tags: Callable[[str, frozenset[str]], None]
    ) -> None:
        """`skip_tags` is as in `ValueHoldingDriver`."""
        self._ports: Final = ports
        self._clock: Final = clock
        self._skip_tags: Final = skip_tags
        self._waiting: dict[str, Tags] = {}  # tags not yet saved, by device
        self._postponed: Final[dict[str, Tags]] = {}  # after a disk error, or at `UPDATES_MAX`
        self._times_ns: Final[dict[str, deque[int]]] = {}
        self.failures: Final[dict[str, str]] = {}  # the health warning about the last discovery, by device

    def health(self) -> ServiceHealth:
        """Warn of each device whose last discovery was not applied completely."""
        return ServiceHealth(warnings=tuple(self.failures.values()), names_itself=True)

    def submit(self, device: str, tags: Tags) -> None:
        """Schedule saving a device's tags, and return immediately. Implements `DiscoveredTagsCallback`."""
        if not self._waiting:
            self._ports.launch("discovered tags", self._gather_and_apply())
        self._waiting[device] = tags
        if device in self._postponed:
            self._postponed[device] = tags

    async def _gather_and_apply(self) -> None:
        for _ in range(_GATHER_ROUNDS):
            count = len(self._waiting)
            await asyncio.sleep(_GATHER_S)
            if len(self._waiting) == count:
                break
        async with self._ports.lock:
            waiting, self._waiting = self._waiting, {}
            if await self._save(waiting):
                await self._ports.reload()  # the status reports a rejected configuration

    async def _save(self, waiting: Mapping[str, Tags]) -> bool:
        """Save the usable tags, and return whether a file has changed."""
        from gateway.runtime.discovery.tag_proposals import decide

        site = self._ports.site()
        proposals = await self._propose(waiting, site)

        def try_out(changes: list[Change]) -> Awaitable[Site]:
            from gateway.runtime.discovery.tag_proposals import proposed_files

            return self._ports.run_in_thread(lambda: self._ports.try_out(proposed_files(proposals, changes)))

        await self._defer_if_edited(proposals, site)
        candidate = await decide(proposals, try_out) or site
        await self._defer_if_edited(proposals, site)  # the checks can take long
        has_written = False
        for device, proposal in proposals.items():
            if proposal.accepted:
                try:
                    await self._ports.run_in_thread(partial(self._write, device, proposal))
                except OSError as error:
                    self._fail(device, f"cannot write {proposal.path}: {error.strerror or error}")
                    self._postpone(device, waiting[device], _RETRY_NS)
                    continue
                has_written = True
                self._times_ns[device].append(self._clock.monotonic_ns())
            if device in candidate.devices:
                self._report(candidate.devices[device], proposal)
        return has_written

    async def _propose(self, waiting: Mapping[str, Tags], site: Site) -> dict[str, TagProposal]:
        from gateway.runtime.discovery.tag_proposals import TagProposal

        proposals = {}
        for device, tags in waiting.items():
            if device not in site.devices:  # a reload has removed it
                continue
            path = discovered_tags_path(self._ports.state, site.written_identities.of(device))
            try:
                proposal = await self._ports.run_in_thread(partial(TagProposal, device, path, tags))
            except OSError as error:
                self._fail(device, f"cannot read {path}: {error.strerror or error}")
                self._postpone(device, tags, _RETRY_NS)
                continue
            times_ns = self._times_ns.setdefault(device, deque(maxlen=UPDATES_MAX))
            is_limited = proposal.changes and len(times_ns) == UPDATES_MAX
            if is_limited and (delay_ns := times_ns[0] + SPAN_NS - self._clock.monotonic_ns()) > 0:
                self._fail(
                    device, f"they changed {UPDATES_MAX} times within an hour, so the next change waits"
                )
                self._postpone(device, tags, delay_ns)
            else:
                proposals[device] = proposal
        return proposals

    def _postpone(self, device: str, tags: Tags, delay_ns: int) -> None:
        if device not in self._postponed:
            self._ports.launch(f"postponed tags of {device}", self._submit_later(device, delay_ns))
        self._postponed[device] = self._waiting.get(device, tags)

    async def _submit_later(self, device: str, delay_ns: int) -> None:
        await asyncio.sleep(delay_ns / 1e9)
        self.submit(device, self._postponed.pop(device))

    async def _defer_if_edited(self, proposals: dict[str, TagProposal], site: Site) -> None:
        """Remove the proposals with changes unless `site` is still the configuration on disk.

        An edit may be incomplete, so only the operator may trigger its reload, which repeats the discovery.
        """
        changed = [device for device, proposal in proposals.items() if proposal.changes]
        change = await self._ports.run_in_thread(self._ports.describe_change) if changed else None
        if change or self._ports.site() is not site:
            for device in changed:
                del proposals[device]
                if change and self._ports.site() is site:
                    self._fail(device, change)

    def _write(self, device: str, proposal: TagProposal) -> None:
        path, previous, discovered = proposal.path, proposal.previous, proposal.discovered
        self._ports.filesystem.make_directory(path.parent)
        replace_file(self._ports.filesystem, path, proposal.text(), temporary=path.with_suffix(".new"))
        moved = [
            name
            for name, keys in discovered.tags.items()
            if name in proposal.accepted and previous.tags.get(name, keys)["at"] != keys["at"]
        ]
        if moved:
            _log.warning(
                "discovered tags have new addresses",
                extra={"device": device, "tags": first_few(moved, _NAMES_SHOWN)},
            )
        gone = f", and {len(discovered.gone)} that no longer exist" if discovered.gone else ""
        _log.info("tags discovered", extra={"device": device, "tags": f"{len(discovered.tags)}{gone}"})

    def _report(self, device: DeviceSpec, proposal: TagProposal) -> None:
        """Tell the driver which tags it does not get, and warn of those that the user has not omitted."""
        tags, reasons = proposal.discovered.tags, dict(proposal.rejected)
        for name in tags:
            if name in device.found and name not in device.tags:
                reasons.setdefault(name, "its name or keys are invalid, as `gateway check` shows")
        skipped = [keys["at"] for name, keys in tags.items() if name in reasons or name not in device.found]
        self._skip_tags(device.name, frozenset(skipped))
        if not reasons:
            self.failures.pop(device.name, None)
            return
        name, reason = next(iter(reasons.items()))
        if name:
            advice = f"`tags: {{{name}: null}}` on the device omits a tag"
            reason = f"{first_few([*reasons], _NAMES_SHOWN)}: {reason}; {advice}"
        self._fail(device.name, reason)

    def _fail(self, device: str, reason: str) -> None:
        warning = f"tags discovered on {device} are not applied: {reason}"
        if self.failures.get(device) != warning:
            self.failures[device] = warning
            _log.warning("discovered tags are not applied", extra={"device": device, "reason": reason})
