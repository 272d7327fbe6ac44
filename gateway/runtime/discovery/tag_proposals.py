"""Finds out which of the discovered tags leave the configuration valid."""

from __future__ import annotations

import re
from collections import deque
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from pathlib import Path
from typing import Any, Final

from gateway.config.load import ConfigErrors
from gateway.config.resolve.discovered_tags import parse_discovered
from gateway.config.site import Site
from gateway.core.errors import ConfigError

# Limit (Configuration): Checks of the configuration that one discovery may use to isolate unusable tags.
# Beyond: The tags that are still undecided are left out too, with a health warning.
TRIALS_MAX: Final = 200
_NAME: Final = re.compile(r"[\w.\-]+")

Tags = Sequence[tuple[str, dict[str, Any]]]
Change = tuple[str, str]  # the names of a device and a tag


class TagProposal:
    """The differences between a device's stored and newly discovered tags."""

    def __init__(self, device: str, path: Path, tags: Tags) -> None:
        """Read the stored tags from `path`. Raises `OSError`."""
        stored = path.read_bytes() if path.exists() else b""
        self.path: Final = path
        self.previous: Final = parse_discovered(stored)
        self.discovered: Final = self.previous.updated(tags)
        self.accepted: Final[set[str]] = set()
        self.rejected: Final[dict[str, str]] = {}  # the reason, by tag
        self._device: Final = device
        self.changes: list[str] = []  # names of tags; "" if only the rest of the file differs
        if (text := self.discovered.text(device)) != stored:
            self.changes = parse_discovered(text).changes_from(self.previous) or [""]

    def text(self, tried: Iterable[str] = ()) -> bytes:
        """Return the device's file with the accepted changes and those of the `tried` tags."""
        withheld = set(self.changes).difference(self.accepted, tried)
        return self.discovered.reverted(withheld, self.previous).text(self._device)


def proposed_files(proposals: Mapping[str, TagProposal], tried: Iterable[Change] = ()) -> dict[str, bytes]:
    """Return the file of each device that has accepted or `tried` changes."""
    names: dict[str, list[str]] = {device: [] for device, proposal in proposals.items() if proposal.accepted}
    for device, name in tried:
        names.setdefault(device, []).append(name)
    return {device: proposals[device].text(names[device]) for device in names}


async def decide(
    proposals: Mapping[str, TagProposal], try_out: Callable[[list[Change]], Awaitable[Site]]
) -> Site | None:
    """Accept or reject each change. Return the configuration with the accepted ones, if there are any.

    `try_out(changes)` raises `ConfigError` if the changes cannot be added to the accepted ones. Such a group
    is split, breadth first, so that large valid groups are accepted before `TRIALS_MAX` is reached.
    """
    changes = [(device, name) for device, proposal in proposals.items() for name in proposal.changes]
    groups = deque([(changes, "")] if changes else [])
    rejected, site = [], None
    for _ in range(TRIALS_MAX):
        if not groups:
            break
        group, _reason = groups.popleft()
        try:
            site = await try_out(group)
        except ConfigError as error:
            reason = error.errors[0] if isinstance(error, ConfigErrors) else str(error)
            if len(group) == 1:
                rejected.append((group, reason))
            else:
                reason = f"too many tags are unusable to check each one, for example: {reason}"
                groups.extend((part, reason) for part in _split(group, str(error)))
        else:
            for device, name in group:
                proposals[device].accepted.add(name)
    for group, reason in (*rejected, *groups):
        for device, name in group:
            proposals[device].rejected[name] = reason
    return site


def _split(group: list[Change], errors: str) -> tuple[list[Change], list[Change]]:
    """Split off the tags that the errors mention, or else half of the group.

    The text of the errors only shortens the search: both parts are checked.
    """
    words = set(_NAME.findall(errors))
    last = {change for change in group if change[1] in words}
    if len(last) in {0, len(group)}:
        last = _second_half(group)
    return [change for change in group if change not in last], [change for change in group if change in last]


def _second_half(group: list[Change]) -> set[Change]:
    """Halve by tag name if the devices are alike, so that one check accepts a tag on all; else by device."""
    devices = list(dict.fromkeys(device for device, _ in group))
    names = list(dict.fromkeys(name for _, name in group))
    if len(devices) == 1 or 1 < len(names) <= len(group) // 2:
        half = set(names[len(names) // 2 :])
        return {(device, name) for device, name in group if name in half}
    half = set(devices[len(devices) // 2 :])
    return {(device, name) for device, name in group if device in half}
