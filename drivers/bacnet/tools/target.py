"""Turns command-line options into a link, and finds the device that a tool is pointed at."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any, Final, NamedTuple, TypeVar

import click
from pydantic import ValidationError

from drivers.bacnet.device_explorer import DeviceExplorer, explore
from drivers.bacnet.models import BacnetDevice, BacnetLink, BacnetTag
from drivers.bacnet.network import Network
from drivers.bacnet.wire.errors import ServiceError
from drivers.bacnet.wire.frames import Address
from drivers.bacnet.wire.names import ObjectType, Property
from drivers.bacnet.wire.services import Reference
from drivers.bacnet.wire.values import INSTANCE_MAX, ObjectId
from gateway.core.errors import LinkError
from gateway.kit.probe.links import link_of_options

M = TypeVar("M", BacnetDevice, BacnetTag)
_LINK_KEYS: Final = ("listen", "broadcast", "bbmd", "timeout")
_WAIT_NS: Final = 2 * 10**9


class Target(NamedTuple):
    """The link and the device of a tool. Without `has_instance`, the device's `instance` means nothing."""

    link: BacnetLink
    device: BacnetDevice
    has_instance: bool

    @property
    def address(self) -> Address | None:
        """The device's address, if the user gave it."""
        device = self.device
        if device.address is None:
            return None
        return Address(device.address.host, device.address.port, device.network or 0, device.mac or b"")


def validated(model: type[M], keys: Mapping[str, Any]) -> M:
    """Build a device or tag from keys, ignoring None. Raises `click.UsageError`."""
    try:
        result = model.model_validate({key: value for key, value in keys.items() if value is not None})
    except ValidationError as error:
        detail = error.errors(include_url=False)[0]
        raise click.UsageError(f"{detail['loc'][-1]}: {detail['msg']}") from None
    for problem in result.problems():
        raise click.UsageError(f"found {problem.found}, expected {problem.expected}")
    return result


def parse_target(text: str | None, options: Mapping[str, Any]) -> Target:
    """Parse an IP address or a device instance, and the options. Raises `click.UsageError`."""
    instance, address = options.get("instance"), text and re.sub(r"^localhost\b", "127.0.0.1", text)
    if text and re.fullmatch(r"[0-9]{1,10}", text):
        if instance is not None:
            raise click.UsageError(f"found --instance with instance {text}, expected it with an IP address")
        instance, address = int(text), None
    keys = {"link": "probe", "instance": instance or 0, "address": address}
    device = validated(BacnetDevice, keys | {key: options.get(key) for key in ("network", "mac")})
    settings = {key: options.get(key) for key in _LINK_KEYS}
    if settings["listen"] is None:  # a free port, because a running gateway may have 47808
        peer = address or settings["bbmd"] or settings["broadcast"] or ""
        settings["listen"] = "127.0.0.1:0" if peer.startswith("127.") else "0.0.0.0:0"
    link, _ = link_of_options("bacnet", settings, BacnetLink, lambda _spec, _link: (None, ()))
    return Target(link, device, has_instance=instance is not None)


async def connect(network: Network, target: Target) -> DeviceExplorer:
    """Find the device, asking it for its instance if necessary. Raises `GatewayError`."""
    address = target.address
    if target.has_instance or address is None:
        return await explore(network, target.device)
    any_device = Reference(ObjectId(ObjectType.DEVICE, INSTANCE_MAX), Property.OBJECT_IDENTIFIER)
    try:
        identifier = await network.read_property(address, any_device, retries=0)
    except ServiceError as error:  # some devices do not know the wildcard
        failure = str(error)
    else:
        if isinstance(identifier, ObjectId) and identifier.instance != INSTANCE_MAX:
            return DeviceExplorer(network, address, identifier.instance)
        failure = "the device did not return its identifier"
    for source, i_am in await network.discover(wait_ns=_WAIT_NS, to=address):
        if source == address:
            return DeviceExplorer(network, address, i_am.instance)
    raise LinkError(
        f"{failure}, and no I-Am came from {address}: check the address and the port, or use --instance. "
        "Some devices respond only to port 47808: --listen 0.0.0.0:47808"
    )


def address_keys(address: Address) -> dict[str, Any]:
    """Return the keys of a device with this fixed address."""
    keys: dict[str, Any] = {"address": f"{address.host}:{address.port}"}
    if address.network:
        keys |= {"network": address.network, "mac": mac_key(address.mac)}
    return keys


def mac_key(mac: bytes) -> int | str:
    """Return a MAC address as `mac` accepts it."""
    return mac[0] if len(mac) == 1 else mac.hex(":")
