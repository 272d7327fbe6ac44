"""Discover the tags of devices that have `match`: all variables on the server whose paths match."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Sequence
from typing import Any, Final

from asyncua import ua

from drivers.opcua.client.addressing.node_source import UnknownNodeError
from drivers.opcua.client.addressing.nodes import NodeFinder
from drivers.opcua.client.addressing.path_glob import PathGlob
from drivers.opcua.client.addressing.variables import browse_all
from drivers.opcua.client.connection.session import ServerSession, describe_error
from drivers.opcua.client.finding.variable_keys import name_of_path, read_details, tag_keys
from drivers.opcua.client.link import OpcUaDevice
from drivers.opcua.wire.standard_ids import OBJECTS
from gateway.aio.tasks.waiting import wait_at_most
from gateway.core.driver import DiscoveredTagsCallback
from gateway.core.errors import GatewayError
from gateway.core.timing.backoff import BasicBackoff

TAGS_MAX: Final = 20_000  # per device
RETRY_S: Final = 5.0  # first delay after a failure; it doubles each time
RETRY_MAX_S: Final = 300.0
_log = logging.getLogger("gateway.link")


class TagFinder:
    """Discovers the tags of one link's devices and passes them to the `take_tags` callback."""

    def __init__(self, link: str, devices: Sequence[tuple[str, OpcUaDevice]]) -> None:
        self._link: Final = link
        self._devices: Final = [(name, model) for name, model in devices if model.match]
        self._is_requested: Final = asyncio.Event()
        self._errors: Final[dict[str, str]] = {}  # by device
        self.take_tags: DiscoveredTagsCallback | None = None

    @property
    def warning(self) -> str:
        """A status warning that says why tag discovery failed for each affected device."""
        return "; ".join(f"{device}: {message}" for device, message in self._errors.items())

    def request_discovery(self) -> None:
        """Request a new discovery."""
        self._is_requested.set()

    async def run(self, session: ServerSession) -> None:
        """Discover tags now and again on each request.

        Failures are retried and do not affect the connection.
        """
        backoff = BasicBackoff(first_s=RETRY_S, limit_s=RETRY_MAX_S)
        while self._devices and self.take_tags is not None:
            self._is_requested.clear()
            for device, model in self._devices:
                try:
                    tags = await _discover(session, model)
                except (GatewayError, UnknownNodeError, OSError, ua.UaError) as error:
                    self._fail(device, describe_error(error))
                else:
                    if len(tags) > TAGS_MAX:
                        message = (
                            f"{len(tags)} variables match the `match` patterns, expected at most {TAGS_MAX}"
                        )
                        self._fail(device, message)
                    elif not tags:
                        self._fail(device, "no variable on the server matches the `match` patterns")
                    else:
                        self._errors.pop(device, None)
                        self.take_tags(device, tags)
            # A server that has just started may not have loaded its program yet.
            retry_s = backoff.wait_s()
            await wait_at_most(retry_s if self._errors else None, self._is_requested)

    def _fail(self, device: str, message: str) -> None:
        if self._errors.get(device) != message:
            self._errors[device] = message
            _log.warning(
                "tag discovery failed", extra={"link": self._link, "device": device, "reason": message}
            )


async def _discover(session: ServerSession, model: OpcUaDevice) -> list[tuple[str, dict[str, Any]]]:
    """Return the proposed name and configuration keys of each tag that matches the device's patterns."""
    root = OBJECTS
    if model.root is not None:
        root = await (await NodeFinder.open(session)).find(model.root)
    variables = (await browse_all(session, PathGlob(*model.match), root=root)).variables
    details = await read_details(session, variables)
    return [(name_of_path(variable.names), tag_keys(variable, details)) for variable in variables]
