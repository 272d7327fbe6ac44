"""Validates the `uid` keys of a configuration: no two entries may have the same identity."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from collections.abc import Mapping as MappingOf
from typing import Literal

from gateway.config.faults import Collector
from gateway.config.kinds import Kinds
from gateway.config.model import UID, takes_uid, uid_of
from gateway.config.parsing.tree import Key, Mapping, Scalar, position_of, walk
from gateway.config.site import DeviceSpec, LinkSpec, PublishRule, TagSpec, UplinkSpec
from gateway.config.tags.device_tags import per_template
from gateway.config.values import is_name

TextAt = Callable[[tuple[Key, ...]], str]
"""Returns the text at a path of a configuration that is not validated yet, or an empty string."""


def text_in(root: Mapping) -> TextAt:
    """Return the `TextAt` of a tree."""

    def text_at(path: tuple[Key, ...]) -> str:
        nodes = list(walk(root, path))
        node = nodes[-1] if len(nodes) == len(path) else None
        return node.value if isinstance(node, Scalar) and isinstance(node.value, str) else ""

    return text_at


def driver_of(text_at: TextAt, kinds: Kinds, device: Key) -> str:
    """Return the driver of a device, or an empty string if it has no link."""
    for owner in (("devices", device), ("templates", text_at(("devices", device, "use")))):
        if link := text_at((*owner, "link")):
            return text_at(("links", link, "driver"))
        if text_at((*owner, "host")):
            return kinds.implicit_driver
    return ""


def device_takes_uid(text_at: TextAt, kinds: Kinds, device: Key, part: Literal["device", "tag"]) -> bool:
    """Return whether `uid` is the identity of a device, or of its tags, rather than a key of its driver."""
    driver = driver_of(text_at, kinds, device)
    return driver not in kinds.drivers or takes_uid(getattr(kinds.drivers[driver], part))


def device_identity(root: Mapping, kinds: Kinds, device: str) -> str:
    """Return the identity of a device that is not validated yet."""
    text_at = text_in(root)
    uid = text_at(("devices", device, UID))
    return uid if is_name(uid) and device_takes_uid(text_at, kinds, device, "device") else device


def check_devices(
    devices: MappingOf[str, DeviceSpec], root: Mapping, effective: Mapping, errors: Collector
) -> None:
    """Report equal identities of devices and of tags. `effective` is `Devices.effective`."""
    written = text_in(root)
    uids: dict[str, str] = {}
    for name, spec in devices.items():
        uids[name] = spec.uids.device
        if not spec.uids:
            continue
        template = ("templates", spec.template or "")
        if written((*template, UID)) and spec.uids.device:
            expected = "it in a device, because each has its own identity"
            errors.add((errors.position_of((*template, UID)), "uid in a template", expected))
            uids[name] = ""
        if not spec.uids.tags:
            continue
        defaults = [path for owner in (template, spec.path) if written(path := (*owner, "defaults", UID))]
        for path in defaults:
            expected = "it in a tag, because each has its own identity"
            errors.add((errors.position_of(path), "uid in defaults", expected))
        for tag, other, uid in (
            () if defaults or not spec.uids.tags else per_template(spec.tags, _tag_clashes)
        ):
            position, first = (position_of(effective, (name, "tags", key, UID)) for key in (tag, other))
            texts = _describe("tag", tag, other, uid, is_copy=other in spec.uids.tags)
            if position == first:
                texts = f"the uid {uid} for all members of an array", f"{{n}} in it: {uid}{{n}}"
            errors.add((position, *texts), device=name)
    _check_section("devices", "device", uids, errors)


def check_receivers(uplinks: Iterable[UplinkSpec], links: Iterable[LinkSpec], errors: Collector) -> None:
    """Report equal identities of uplinks and of servers."""
    _check_section("uplinks", "uplink", {spec.name: uid_of(spec.model) for spec in uplinks}, errors)
    servers = {spec.name: uid_of(spec.model) for spec in links if spec.is_server}
    _check_section("links", "server", servers, errors)


def check_rules(rules: Iterable[PublishRule], errors: Collector) -> None:
    """Report publish rules with the same uplink and identity. Without any `uid`, that is only a warning."""
    seen: dict[tuple[str, str], PublishRule] = {}
    for rule in rules:
        first = seen.setdefault((rule.uplink, rule.model.identity), rule)
        if first is rule:
            continue
        found = f"a second rule with the identity '{rule.model.identity}' for the uplink {rule.uplink}"
        expected = (
            f"a uid of its own on the rule that is new, such as uid: rule-{rule.index + 1} "
            f"(first: {errors.position_of(first.path)})"
        )
        entry = errors.position_of((*rule.path, UID)), found, expected
        if rule.model.uid or first.model.uid:
            errors.add(entry)
        elif not errors:
            errors.warn(entry)


def _check_section(section: str, kind: str, uids: MappingOf[str, str], errors: Collector) -> None:
    for name, other, uid in _clashes(uids):
        texts = _describe(kind, name, other, uid, is_copy=bool(uids[other]))
        errors.add((errors.position_of((section, name, UID)), *texts))


def _clashes(uids: MappingOf[str, str]) -> Iterator[tuple[str, str, str]]:
    """Yield the name of each entry whose `uid` is taken, that of the entry that has it, and the `uid`."""
    owners = {name: name for name, uid in uids.items() if not uid}
    for name, uid in uids.items():
        if uid and owners.setdefault(uid, name) != name:
            yield name, owners[uid], uid


def _tag_clashes(specs: MappingOf[str, TagSpec]) -> list[tuple[str, str, str]]:
    return list(_clashes({name: uid_of(spec.model) for name, spec in specs.items()}))


def _describe(kind: str, name: str, other: str, uid: str, *, is_copy: bool) -> tuple[str, str]:
    fix = (
        "remove uid from the copy"
        if is_copy
        else f"if {other} is new, give it an unused uid such as {other}-new; otherwise remove this key"
    )
    return f"the {kind}s {other} and {name} with the same identity {uid}", f"one for each: {fix}"
