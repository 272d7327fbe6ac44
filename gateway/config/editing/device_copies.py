"""Builds the entries that the operations `copy` and `extract` add to a configuration."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Annotated, Any, ClassVar, Final

import msgspec

from gateway.config.editing.device_addresses import PEER_KEYS, WHERE, DeviceAddresses
from gateway.config.editing.document import EditError, Path, as_integer
from gateway.config.editing.inherited import template_settings
from gateway.config.editing.references import with_own_references
from gateway.config.editing.short_forms import Settings, merged
from gateway.config.editing.uids import fresh_uid
from gateway.config.editing.values import FormValues
from gateway.config.editing.workspace import Workspace
from gateway.config.form_hints import hints_of
from gateway.config.model import UID
from gateway.config.parsing.scalars import format_value
from gateway.config.resolve.identities import device_takes_uid, driver_of
from gateway.config.values import expected_name, is_name

# Limit (Console): Copies of devices in one edit.
# Beyond: 422.
COPIES_MAX: Final = 1000
# Limit (Console): Tags that the copies of one edit repeat, not counting those of a template or map.
# Beyond: 422. Save the device as a template first.
COPIED_TAGS_MAX: Final = 20_000
_CONDITION: Final = f"{WHERE}."  # the prefix of the keys of a series that name a path of `where`
_INDIVIDUAL_KEYS: Final = ("link", "host", "description", "enabled", "attributes", UID)
_Addresses = Annotated[
    dict[str, Annotated[str, msgspec.Meta(max_length=1024)] | int], msgspec.Meta(max_length=8)
]

_MARKED: Final = re.compile(r"\{([0-9]{1,18})\}")
_NUMBER: Final = re.compile(r"(?<![0-9])([0-9]{1,18})(?![0-9])")
_IPV4: Final = re.compile(r"(?:^|//)(?:[0-9]{1,3}\.){3}([0-9]{1,3})(?=$|[:/])")
_PORT: Final = re.compile(r":[0-9]+(?=$|/)")
_LAST_OCTET: Final = 255


class Series(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The name and addresses of the first copy of a device. Those of the others count up."""

    openapi_name: ClassVar[str] = "DeviceSeries"

    name: Annotated[str, msgspec.Meta(max_length=1024)]
    count: int = 1
    device: _Addresses = {}
    link: _Addresses = {}  # with these keys, each copy gets a copy of the link


class AddressField(msgspec.Struct, frozen=True, kw_only=True):
    """A key in which copies can differ from their original."""

    openapi_name: ClassVar[str] = "DeviceAddressField"

    part: str  # `device` or `link`
    key: str
    label: str
    current: str
    suggested: str  # empty if it has no obvious successor


class Original:
    """A device from which copies or a template are made. Methods raise `EditError`."""

    def __init__(self, workspace: Workspace, values: FormValues, path: Path) -> None:
        written = workspace.value_at(path) if path[:-1] == ("devices",) else None
        if not isinstance(written, dict):
            raise EditError(f"found {format_value(path[-1])}, expected a device of the configuration files")
        self._workspace: Final = workspace
        self._values: Final = values
        self._path: Final = path
        self._name: Final = str(path[1])
        self._written: Final[Settings] = written
        shared = template_settings(lambda *entry: workspace.value_at(entry), str(written.get("use")))
        self._settings: Final = merged(shared, written)
        self._conditions: Final[Settings] = (
            where if isinstance(where := self._settings.get(WHERE), dict) else {}
        )
        self._models: Final = workspace.kinds.drivers.get(
            driver_of(workspace.text_at, workspace.kinds, path[1])
        )
        self._link: Final[Path] = ("links", str(self._setting("device", "link")))
        self.tag_count: Final = len(tags) if isinstance(tags := written.get("tags"), dict) else 0

    def suggested_name(self) -> str:
        """Return the first unused name that continues the device's own."""
        taken, name = set(self._workspace.names("devices")), self._name
        name = (name[-1:].isdigit() and _successor(name)) or f"{name}-2"
        while name in taken:
            name = _successor(name)
        return name

    def address_fields(self) -> Iterator[AddressField]:
        """Yield the device's addresses on its link, and then that of its peer."""
        if (models := self._models) is None:
            return
        conditions = {f"{_CONDITION}{path}": f"Message field {path}" for path in self._conditions}
        for part, model, keys in (
            ("device", models.device, (*models.device.address_keys, *conditions, "host")),
            ("link", models.link, PEER_KEYS),
        ):
            labels = {**hints_of(model).labels, **conditions}
            for key in keys:
                value = self._setting(part, key)
                if value is None and part == "device" and key in model.model_fields:
                    value = model.model_fields[key].default
                owner = self._link if part == "link" else self._path
                if isinstance(value, str | int) and not self._values.has_secret(
                    (*owner, *key.split(".", 1)), value
                ):
                    yield AddressField(
                        part=part,
                        key=key,
                        label=labels.get(key, key.replace("_", " ").capitalize()),
                        current=str(value),
                        suggested=self._free_address(part, key, value),
                    )

    def expand(self, series: Series) -> list[Series]:
        """Return the name and addresses of each copy."""
        if not 1 <= series.count <= COPIES_MAX:
            raise EditError(f"found {series.count} copies, expected 1 to {COPIES_MAX}")
        try:
            copies = [
                Series(
                    name=str(count_up(series.name, steps)),
                    device=self._addresses("device", series.device, steps),
                    link=self._addresses("link", series.link, steps),
                )
                for steps in range(series.count)
            ]
        except ValueError as error:
            raise EditError(str(error)) from None
        for section in ("devices", "links") if series.link else ("devices",):
            _check_names(self._workspace, section, [copy.name for copy in copies])
        self._refuse_shared_field_points(copies)
        return copies

    def link_to_share(self, series: Series) -> Settings | None:
        """Return the link that must replace the device's `host`, because its copies have the same one."""
        if self._models is None or "host" not in self._written or not self._shares_peer(series):
            return None
        _check_names(self._workspace, "links", [self._name])
        return self._models.link.implicit(self._workspace.kinds.implicit_driver, self._written["host"])

    def copies(self, series: Series) -> Iterator[tuple[Path, str, Settings]]:
        """Yield the path of the original, the name and the content of each new device and link."""
        workspace, link = self._workspace, self._workspace.value_at(self._link)
        self._refuse_secret(self._path, self._written)
        if series.link:
            if not isinstance(link, dict):
                raise EditError(f"the device {self._name} has no link that could be copied")
            self._refuse_secret(self._link, {key: link[key] for key in link if key not in series.link})
        has_uid = device_takes_uid(workspace.text_at, workspace.kinds, self._name, "device")
        for copy in self.expand(series):
            device = {**with_own_references(self._written, self._name, copy.name), **self._changed_keys(copy)}
            if copy.link:
                yield self._link, copy.name, {**link, **copy.link}
                device["link"] = copy.name
            if has_uid:  # the name may be that of a removed device, whose state is still stored
                device[UID] = fresh_uid(workspace, copy.name)
            if "tags" in device:
                device["tags"] = device.pop("tags")
            yield self._path, copy.name, device

    def as_template(self, name: object) -> Settings:
        """Return the keys of the device that a new template takes over."""
        if (use := self._written.get("use")) and str(use) not in self._workspace.maps.loaded_maps:
            raise EditError(f"the device {self._name} already uses the template {use}")
        _check_names(self._workspace, "templates", [name])
        if self._workspace.node_at(("templates", str(name))) is not None:
            raise EditError(f"the name {name} belongs to a map or template in use: choose another name")
        own = {*_INDIVIDUAL_KEYS, *(self._models.device.address_keys if self._models else ())}
        shared = {key: value for key, value in self._written.items() if key not in own}
        self._refuse_secret(self._path, shared)
        return with_own_references(shared, self._name, None)

    @staticmethod
    def _shares_peer(series: Series) -> bool:
        """Return whether the copies have addresses of their own at the peer of their original."""
        return bool(series.device) and not series.link and "host" not in series.device

    def _changed_keys(self, copy: Series) -> Settings:
        keys: Settings = {}
        for key, value in copy.device.items():
            if key.startswith(_CONDITION):
                keys.setdefault(WHERE, dict(self._conditions))[key.removeprefix(_CONDITION)] = value
            elif key == WHERE:
                raise EditError(f"found the key {WHERE}, expected one of its paths, as in {_CONDITION}id")
            else:
                keys[key] = value
        return keys

    def _refuse_shared_field_points(self, copies: list[Series]) -> None:
        """Keep a copy from showing the values of another device, and from sending commands to it."""
        if self._models is None or self._models.tag.is_stored_by_identity:
            return
        addresses = DeviceAddresses(self._workspace, self._models)
        own = addresses.of(self._name, self._settings, {})
        changed = [self._settings | self._changed_keys(copy) for copy in copies]
        new = [
            (copy, address)
            for copy, keys in zip(copies, changed, strict=True)
            for address in addresses.all_of(copy.name, keys, copy.link)
        ]
        peers = {address.peer for _, address in new}
        owners = addresses.owners(peers) | dict.fromkeys(
            addresses.all_of(self._name, self._settings, {}), self._name
        )
        for copy, address in new:
            if (owner := owners.setdefault(address, copy.name)) != copy.name:
                advice = "enter another" if any(self.address_fields()) else "add a new device instead"
                raise EditError(f"the copy {copy.name} would have the address of {owner}: {advice}")
        if own.peer not in peers:
            return
        tags = self._tags()
        for fixed, advice in self._models.device.fixed_addresses(self._settings | {"tags": tags}):
            raise EditError(
                f"the copies would still use {format_value(fixed)} of {self._name}: first {advice}"
            )
        if self._conditions and any(
            addresses.of(copy.name, keys | {WHERE: self._conditions}, copy.link) == own
            for copy, keys in zip(copies, changed, strict=True)
        ):
            self._refuse_unselected(tags)

    def _refuse_unselected(self, tags: dict[str, Settings]) -> None:
        """Refuse the commands and plain topics of copies that differ only in `where`, which ignores them."""
        for name, tag in tags.items():
            for part, value in (
                ("command", tag.get("write")),
                ("topic", "at" not in tag and tag.get("topic")),
            ):
                if value and "{device}" not in str(value):
                    raise EditError(
                        f"the copies would still reach {self._name}/{name}: put {{device}} in its {part}"
                    )

    def _tags(self) -> dict[str, Settings]:
        tags, defaults = self._settings.get("tags"), self._settings.get("defaults")
        written = tags if isinstance(tags, dict) else {}
        return {name: merged(defaults, tag) for name, tag in written.items() if isinstance(tag, dict)}

    def _taken(self, key: str) -> set[str]:
        """Return the values of `key` in the devices whose address differs from this one's only there."""
        fixed = {"link", "host", *(self._models.device.address_keys if self._models else ())} - {key}
        value_at = self._workspace.value_at
        return {
            str(value_at(("devices", name, *key.split(".", 1))))
            for name in self._workspace.names("devices")
            if all(value_at(("devices", name, other)) == self._written.get(other) for other in fixed)
        }

    def _free_address(self, part: str, key: str, value: str | int) -> str:
        taken = self._taken(key) if part == "device" else set()
        address = _successor(value, is_peer=key in PEER_KEYS)
        while address and address in taken:
            address = _successor(address, is_peer=key in PEER_KEYS)
        return address

    def _setting(self, part: str, key: str) -> Any:
        if part == "link":
            return self._workspace.value_at((*self._link, key))
        if key.startswith(_CONDITION):
            return self._conditions.get(key.removeprefix(_CONDITION))
        return self._settings.get(key)

    def _addresses(self, part: str, first: dict[str, str | int], steps: int) -> dict[str, str | int]:
        addresses = {}
        for key, value in first.items():
            address = count_up(value, steps, is_peer=key in PEER_KEYS)
            addresses[key] = address if isinstance(self._setting(part, key), str) else as_integer(address)
        return addresses

    def _refuse_secret(self, path: Path, value: Settings) -> None:
        """Keep a hidden secret from reaching another host."""
        if self._values.has_secret(path, value):
            raise EditError(
                f"{path[1]} has a secret in its settings, which cannot be copied: store it separately"
            )


def parse_series(value: object) -> Series:
    """Return the value of a `copy` operation. Raises `EditError`."""
    try:
        return msgspec.convert(value, Series)
    except msgspec.ValidationError as error:
        raise EditError(f"expected a mapping with name, count, device and link: {error}") from None


def _successor(value: str | int, *, is_peer: bool = False) -> str:
    try:
        return str(count_up(value, 1, is_peer=is_peer))
    except ValueError:
        return ""


def _check_names(workspace: Workspace, section: str, names: list[Any]) -> None:
    taken = set(workspace.names(section))
    for name in names:
        if not is_name(name):
            raise EditError(f"found {format_value(name)}, expected {expected_name(name)}")
        if name in taken:
            raise EditError(f"the {section.removesuffix('s')} {name} already exists: choose another name")


def count_up(first: str | int, steps: int, *, is_peer: bool = False) -> str | int:
    """Add `steps` to the numbers in braces, or else to the last number. Leading zeros are kept.

    In the address of a peer, the port does not count. Raises `ValueError` with a message for the user.
    """
    if isinstance(first, int):
        return first + steps

    def increased(match: re.Match[str]) -> str:
        return str(int(match[1]) + steps).zfill(len(match[1]))

    if _MARKED.search(first):
        text = _MARKED.sub(increased, first)
    elif steps:
        number = _peer_number(first) if is_peer else _last_number(first)
        if number is None:
            expected = "a number that counts up: mark it with braces, as in {2}"
            raise ValueError(f"found {format_value(first)}, expected {expected}")
        text = first[: number.start(1)] + increased(number) + first[number.end(1) :]
    else:
        text = first
    if is_peer and (octet := _IPV4.search(text)) and int(octet[1]) > _LAST_OCTET:
        raise ValueError(f"found a series that reaches {format_value(text)}, expected valid IP addresses")
    return text


def _last_number(text: str) -> re.Match[str] | None:
    return next(reversed(list(_NUMBER.finditer(text))), None)


def _peer_number(address: str) -> re.Match[str] | None:
    if "[" in address or "::" in address:  # IPv6 is hexadecimal
        return None
    if octet := _IPV4.search(address):
        return octet
    numbers = list(_NUMBER.finditer(_PORT.sub(lambda port: " " * len(port[0]), address)))
    return numbers[0] if len(numbers) == 1 else None
