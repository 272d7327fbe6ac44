"""The optional contract by which a driver reads a map from a self-describing device, for "Add device"."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING

import msgspec

from gateway.core.contracts.browse import Browser

if TYPE_CHECKING:
    from gateway.config.draft import Draft
else:  # `help()` evaluates the annotations of structs
    Draft = object


class MapDiscovery(msgspec.Struct, frozen=True, kw_only=True):
    """An entry of the console's device catalogue; see `DriverPlugin.map_discoveries`.

    `await read(browser, is_writable)` gets the driver's own browser for the new device, and returns a draft
    with one template. It runs in the gateway's event loop, must not write to the device, and raises
    `GatewayError` with the reason for a failure.
    """

    title: str
    about: str  # searched together with the title
    read: Callable[[Browser, bool], Awaitable[Draft]]
    writable_label: str = ""  # of the check box for writable tags; without it, they are always read-only
