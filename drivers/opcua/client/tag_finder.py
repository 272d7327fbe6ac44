"""Finds the tags of devices that have `match`: all variables of the server whose paths fit."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Sequence
from typing import Any, Final

from asyncua import ua

from drivers.opcua.client.link import OpcUaDevice
from drivers.opcua.client.node_source import UnknownNode
from drivers.opcua.client.nodes import NodeFinder
from drivers.opcua.client.path_glob import PathGlob
from drivers.opcua.client.session import ServerSession, in_words
from drivers.opcua.client.variable_keys import address_text, ask_about, keys_of, name_of_path
from drivers.opcua.client.variables import browse_all
from drivers.opcua.wire.standard_ids import OBJECTS
from gateway.aio.waiting import wait_at_most
from gateway.core.backoff import PlainBackoff
from gateway.core.driver import TakeTags
from gateway.core.errors import GatewayError

TAGS_MAX: Final = 20_000  # of a device
RETRY_S: Final = 5.0  # after a failure; it doubles
RETRY_MAX_S: Final = 300.0
_log = logging.getLogger("gateway.link")


class TagFinder:
    """Of one link. `take_tags` gets what was found."""

    def __init__(self, link: str, devices: Sequence[tuple[str, OpcUaDevice]]) -> None:
        self._link: Final = link
        self._devices: Final = [(name, model) for name, model in devices if model.match]
        self._is_asked: Final = asyncio.Event()
        self._faults: Final[dict[str, str]] = {}  # by device
        self.take_tags: TakeTags | None = None

    @property
    def warning(self) -> str:
        """Why the tags of a device are not known."""
        return "; ".join(f"{device}: {fault}" for device, fault in self._faults.items())

    def ask(self) -> None:
        """Look again."""
        self._is_asked.set()

    async def run(self, session: ServerSession) -> None:
        """Look now, and whenever it is asked for. What goes wrong costs the connection nothing."""
        backoff = PlainBackoff(first_s=RETRY_S, limit_s=RETRY_MAX_S)
        while self._devices and self.take_tags is not None:
            self._is_asked.clear()
            for device, model in self._devices:
                try:
                    tags = await _find(session, model)
                except (GatewayError, UnknownNode, OSError, ua.UaError) as error:
                    self._fail(device, in_words(error))
                else:
                    if len(tags) > TAGS_MAX:
                        fault = f"{len(tags)} variables fit `match`, expected at most {TAGS_MAX}"
                        self._fail(device, fault)
                    elif not tags:
                        self._fail(device, "no variable of the server fits `match`")
                    else:
                        self._faults.pop(device, None)
                        self.take_tags(device, tags)
            # A server that has just started may not have loaded its program yet.
            retry_s = backoff.wait_s()
            await wait_at_most(retry_s if self._faults else None, self._is_asked)

    def _fail(self, device: str, fault: str) -> None:
        if self._faults.get(device) != fault:
            self._faults[device] = fault
            _log.warning("tags are not found", extra={"link": self._link, "device": device, "reason": fault})


async def _find(session: ServerSession, model: OpcUaDevice) -> list[tuple[str, dict[str, Any]]]:
    """Each with the name that it should have and its keys."""
    root = OBJECTS
    if model.root is not None:
        root = await (await NodeFinder.open(session)).find(model.root)
    variables = (await browse_all(session, PathGlob(*model.match), root=root)).variables
    answers = await ask_about(session, variables)
    return [
        (name_of_path(one.names), {"at": address_text(one.node, answers.uris), **keys_of(one, answers)})
        for one in variables
    ]
