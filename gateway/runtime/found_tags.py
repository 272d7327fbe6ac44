"""Writes down the tags that drivers find at their devices, and has the gateway reload for them."""

from __future__ import annotations

import asyncio
import logging
from collections import deque
from collections.abc import Awaitable, Callable, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Any, Final

from gateway.config.found_tags import file_of, read_found
from gateway.config.load import ConfigErrors
from gateway.core.clock import Clock
from gateway.core.errors import ConfigError
from gateway.core.tasks import Launch
from gateway.disk.filesystem import FileSystem
from gateway.disk.whole import replace_file

TIMES_MAX: Final = 5  # that a device's tags are taken over within `SPAN_NS`: some servers change all the time
SPAN_NS: Final = 3600 * 10**9
_log = logging.getLogger("gateway.found_tags")
Tags = Sequence[tuple[str, dict[str, Any]]]


class FoundTagsWriter:
    """`take` gets what a driver found."""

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
    ) -> None:
        """`is_as_loaded()`: whether the configuration on disk is the one that runs.

        `try_out(files)` raises `ConfigError` where the configuration would have a fault with these files.
        Both are called in the thread.
        """
        self._state: Final = state
        self._filesystem: Final = filesystem
        self._clock: Final = clock
        self._launch: Final = launch
        self._run_in_thread: Final = run_in_thread
        self._is_as_loaded: Final = is_as_loaded
        self._try_out: Final = try_out
        self._reload: Final = reload
        self._waiting: Final[dict[str, Tags]] = {}  # by device
        self._times_ns: Final[dict[str, deque[int]]] = {}
        self._one_by_one: Final = asyncio.Lock()

    def take(self, device: str, tags: Tags) -> None:
        """As `TakeTags`. Returns at once."""
        if device not in self._waiting:
            self._launch(f"found tags of {device}", self._take(device))
        self._waiting[device] = tags

    async def _take(self, device: str) -> None:
        times_ns = self._times_ns.setdefault(device, deque(maxlen=TIMES_MAX))
        if len(times_ns) == TIMES_MAX:
            await asyncio.sleep(max(0, times_ns[0] + SPAN_NS - self._clock.monotonic_ns()) / 1e9)
        tags = self._waiting.pop(device)
        try:
            async with self._one_by_one:
                written = await self._run_in_thread(partial(self._write, device, tags))
        except ConfigError as error:
            faults = error.errors if isinstance(error, ConfigErrors) else (str(error),)
            for fault in faults:
                _log.error("found tags are not taken over", extra={"device": device, "fault": fault})
        except OSError as error:
            reason = f"{error.filename or self._state}: {error.strerror or error}"
            _log.error("found tags cannot be written down", extra={"device": device, "reason": reason})
        else:
            if written:
                _log.info("tags were found", extra={"device": device, "tags": written})
                times_ns.append(self._clock.monotonic_ns())
                self._reload()

    def _write(self, device: str, tags: Tags) -> str:
        """How many there are now, in words; empty where nothing is new."""
        path = file_of(self._state, device)
        before = path.read_bytes() if path.exists() else b""
        found = read_found(before).now(tags)
        data = found.text(device)
        if data == before:
            return ""
        if not self._is_as_loaded():  # it may be half written: only its user says when it is to run
            _log.warning(
                "found tags wait for a reload, as the configuration on disk was changed",
                extra={"device": device},
            )
            return ""
        self._try_out({device: data})
        self._filesystem.make_directory(path.parent)
        replace_file(self._filesystem, path, data, by_way_of=path.with_suffix(".new"))
        return (
            f"{len(found.tags)}, and {len(found.gone)} that are gone" if found.gone else str(len(found.tags))
        )
