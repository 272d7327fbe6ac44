"""Saves the tags that drivers discover on their devices, and triggers a reload to apply them."""

from __future__ import annotations

import asyncio
import logging
from collections import deque
from collections.abc import Awaitable, Callable, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Any, Final

from gateway.config.discovered_tags import discovered_tags_path, parse_discovered
from gateway.config.load import ConfigErrors
from gateway.core.clock import Clock
from gateway.core.errors import ConfigError
from gateway.core.formatting import first_few
from gateway.core.service import Part, ServiceHealth
from gateway.core.tasks import Launch
from gateway.disk.atomic_file import replace_file
from gateway.disk.filesystem import FileSystem

UPDATES_MAX: Final = (
    5  # maximum updates of a device's tags within `SPAN_NS`, as some servers change constantly
)
SPAN_NS: Final = 3600 * 10**9
_NAMES_LOGGED: Final = 10
_log = logging.getLogger("gateway.found_tags")
Tags = Sequence[tuple[str, dict[str, Any]]]


class DiscoveredTagsWriter(Part):
    """Saves the discovered tags that drivers pass to `submit`."""

    def __init__(
        self,
        state: Path,
        *,
        filesystem: FileSystem,
        clock: Clock,
        launch: Launch,
        run_in_thread: Callable[[Callable[[], str]], Awaitable[str]],
        is_as_loaded: Callable[[], bool],
        try_out: Callable[[Mapping[str, bytes]], object],
        reload: Callable[[], None],
        identity_of: Callable[[str], str] = str,
    ) -> None:
        """`is_as_loaded()` returns whether the configuration on disk is the running one.

        `try_out(files)` raises `ConfigError` if the configuration would be invalid with these files. Both are
        called in the worker thread, as is `identity_of(device)`.
        """
        self._state: Final = state
        self._filesystem: Final = filesystem
        self._clock: Final = clock
        self._launch: Final = launch
        self._run_in_thread: Final = run_in_thread
        self._is_as_loaded: Final = is_as_loaded
        self._validate: Final = try_out
        self._reload: Final = reload
        self._identity_of: Final = identity_of
        self._waiting: Final[dict[str, Tags]] = {}  # tags not yet saved, by device
        self._times_ns: Final[dict[str, deque[int]]] = {}
        self._write_lock: Final = asyncio.Lock()
        self.failures: Final[dict[str, str]] = {}  # why the last discovery was not saved, by device

    def health(self) -> ServiceHealth:
        """Warn of each device whose last discovery was not saved."""
        warnings = [
            f"the tags discovered on {device} are not applied: {reason}"
            for device, reason in self.failures.items()
        ]
        return ServiceHealth(warnings=tuple(warnings), names_itself=True)

    def submit(self, device: str, tags: Tags) -> None:
        """Schedule saving a device's discovered tags, and return immediately. Implements
        `DiscoveredTagsCallback`.
        """
        if device not in self._waiting:
            self._launch(f"found tags of {device}", self._save_and_reload(device))
        self._waiting[device] = tags

    async def _save_and_reload(self, device: str) -> None:
        times_ns = self._times_ns.setdefault(device, deque(maxlen=UPDATES_MAX))
        if len(times_ns) == UPDATES_MAX:
            await asyncio.sleep(max(0, times_ns[0] + SPAN_NS - self._clock.monotonic_ns()) / 1e9)
        tags = self._waiting.pop(device)
        try:
            async with self._write_lock:
                written = await self._run_in_thread(partial(self._write, device, tags))
        except ConfigError as error:
            messages = error.errors if isinstance(error, ConfigErrors) else (str(error),)
            self.failures[device] = first_few(messages, 1)
            for message in messages:
                _log.error("discovered tags rejected", extra={"device": device, "fault": message})
        except OSError as error:
            reason = f"{error.filename or self._state}: {error.strerror or error}"
            self.failures[device] = f"cannot write {reason}"
            _log.error("cannot save the discovered tags", extra={"device": device, "reason": reason})
        else:
            self.failures.pop(device, None)
            if written:
                _log.info("tags discovered", extra={"device": device, "tags": written})
                times_ns.append(self._clock.monotonic_ns())
                self._reload()

    def _write(self, device: str, tags: Tags) -> str:
        """Save a device's discovered tags.

        Return their count as text for the log, or "" if nothing was written.
        """
        path = discovered_tags_path(self._state, self._identity_of(device))
        before = path.read_bytes() if path.exists() else b""
        previous = parse_discovered(before)
        discovered = previous.updated(tags)
        data = discovered.text(device)
        if data == before:
            return ""
        # an edit may be incomplete, so only the operator may trigger that reload
        if not self._is_as_loaded():
            _log.warning(
                "discovered tags are deferred until the next reload, because the configuration on disk "
                "has changed",
                extra={"device": device},
            )
            return ""
        self._validate({device: data})
        self._filesystem.make_directory(path.parent)
        replace_file(self._filesystem, path, data, by_way_of=path.with_suffix(".new"))
        moved = [
            name
            for name, keys in discovered.tags.items()
            if previous.tags.get(name, keys)["at"] != keys["at"]
        ]
        if moved:
            _log.warning(
                "discovered tags have new addresses",
                extra={"device": device, "tags": first_few(moved, _NAMES_LOGGED)},
            )
        return (
            f"{len(discovered.tags)}, and {len(discovered.gone)} that no longer exist"
            if discovered.gone
            else str(len(discovered.tags))
        )
