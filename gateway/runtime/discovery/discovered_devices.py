"""Saves the devices that drivers discover, and reloads the configuration to add them."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Final

import msgspec

from gateway.config.load import ConfigErrors
from gateway.config.resolve.device_patterns import (
    DiscoveringDevice,
    StoredDevices,
    device_name,
    format_stored,
    parse_stored,
    stored_key,
    stored_path,
)
from gateway.config.site import Site
from gateway.core.driver import DiscoveredDevice, DiscoveryDeferredError
from gateway.core.errors import ConfigError
from gateway.core.formatting import first_few
from gateway.core.tasks import Launch, RunInThread
from gateway.disk.atomic_file import replace_file
from gateway.disk.filesystem import FileSystem
from gateway.pipeline.plan.compiled import CONFIGURATION_CHANGED

_NAMES_LOGGED: Final = 10
_log = logging.getLogger("gateway.found_devices")


class DiscoveryPorts(msgspec.Struct, frozen=True, kw_only=True):
    """The runtime services that the writers of discovered devices and tags use.

    `site()` returns the running configuration, and `describe_change()` how the disk differs, or None.
    `try_out(files)` returns the configuration with these files, or raises `ConfigError`. These three are
    called in the worker thread. `reload()` returns the errors of a rejected configuration.
    All discovery holds `lock` from a write to its reload, so that its files are not mistaken for edits.
    """

    state: Path
    filesystem: FileSystem
    launch: Launch
    lock: asyncio.Lock
    run_in_thread: RunInThread
    site: Callable[[], Site]
    describe_change: Callable[[], str | None]
    try_out: Callable[[Mapping[str, bytes]], Site]
    reload: Callable[[], Awaitable[Sequence[str]]]


class DiscoveredDevicesWriter:
    """Adds the devices that drivers pass to `add` to the running configuration."""

    def __init__(self, ports: DiscoveryPorts) -> None:
        self._ports: Final = ports

    async def add(self, pattern: str, devices: Sequence[DiscoveredDevice]) -> Sequence[str]:
        """Add devices to a pattern. Implements `AddDevices`."""
        result: asyncio.Future[Sequence[str]] = asyncio.get_running_loop().create_future()
        # in a task of its own, because a saved file must be loaded even if the driver stops meanwhile
        self._ports.launch(
            f"discovered devices of {pattern}", self._save_and_reload(pattern, devices, result)
        )
        return await result

    async def _save_and_reload(
        self, pattern: str, devices: Sequence[DiscoveredDevice], result: asyncio.Future[Sequence[str]]
    ) -> None:
        deferral = "an internal error occurred: see the log"
        try:
            async with self._ports.lock:
                reasons = await self._ports.run_in_thread(partial(self._save, pattern, devices))
                if not all(reasons) and (errors := await self._ports.reload()):
                    raise DiscoveryDeferredError(f"the configuration on disk is invalid: {errors[0]}")
            if not result.done():
                result.set_result(reasons)
        except DiscoveryDeferredError as error:
            deferral = str(error)
        except OSError as error:
            deferral = f"cannot write {error.filename or self._ports.state}: {error.strerror or error}"
        finally:
            if not result.done():
                result.set_exception(DiscoveryDeferredError(deferral))

    def _save(self, pattern: str, devices: Sequence[DiscoveredDevice]) -> list[str]:
        """Save the devices that leave the configuration valid. Return the reason for each, "" if saved."""
        site = self._ports.site()
        # an edit may be incomplete, so only the operator may trigger that reload
        if (
            change := self._ports.describe_change()
            if pattern in site.device_patterns
            else CONFIGURATION_CHANGED
        ):
            raise DiscoveryDeferredError(change)
        model = site.device_patterns[pattern].model
        assert isinstance(model, DiscoveringDevice)
        path = stored_path(self._ports.state, site.device_patterns[pattern].uids.device or pattern)
        stored = parse_stored(path.read_bytes() if path.exists() else b"")
        identities = {repr(device.keys) for device in devices}
        # a stored device is discovered again if a configured device has taken its name
        stored = {name: keys for name, keys in stored.items() if repr(keys) not in identities}
        taken = {*site.devices, *site.device_patterns, *stored}
        taken.update(spec.uids.device for spec in (*site.devices.values(), *site.device_patterns.values()))
        new: StoredDevices = {}
        for device in devices:
            name = device_name(model.name_prefix(pattern), device.label, taken)
            taken.add(name)
            new[name] = device.keys
        rejected = self._extend(pattern, stored, new)
        if added := [name for name in new if name not in rejected]:
            self._ports.filesystem.make_directory(path.parent.parent)
            self._ports.filesystem.make_directory(path.parent)
            try:
                replace_file(self._ports.filesystem, path, format_stored(pattern, stored))
            except OSError as error:
                raise DiscoveryDeferredError(f"cannot write {path}: {error.strerror or error}") from error
            _log.info(
                "devices discovered", extra={"pattern": pattern, "devices": first_few(added, _NAMES_LOGGED)}
            )
        return [rejected.get(name, "") for name in new]

    def _extend(self, pattern: str, stored: StoredDevices, new: StoredDevices) -> dict[str, str]:
        """Add the valid devices of `new` to `stored`, found by bisection. Return the others' errors."""
        try:
            site = self._ports.try_out({stored_key(pattern): format_stored(pattern, stored | new)})
        except ConfigError as error:
            if len(new) == 1:
                return dict.fromkeys(new, error.errors[0] if isinstance(error, ConfigErrors) else str(error))
            entries, half = list(new.items()), len(new) // 2
            rejected = self._extend(pattern, stored, dict(entries[:half]))
            return rejected | self._extend(pattern, stored, dict(entries[half:]))
        stored.update((name, keys) for name, keys in new.items() if name in site.devices)
        return {name: f"its keys {keys} are not valid" for name, keys in new.items() if name not in stored}
