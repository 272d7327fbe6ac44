"""Maps one device's shadow to its part of a cloud's document, and resolves conflicts. Does no I/O.

A cloud keeps no version vector. Instead the replica stores the cloud's last known desired value of each tag
at `cloud/TAG`. A side has changed a value if it differs from that one.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Any, Final

import msgspec

from gateway.config.values import NAME_SIZE_MAX
from gateway.core.crdt.conflict_resolution import CLOUD_SITE_PREFIX, is_gateway, is_same
from gateway.core.crdt.replica import Change
from gateway.core.point import ValueType
from gateway.features.shadows.cloud_protocols import TWIN_INTEGERS, CloudProtocol, Section
from gateway.features.shadows.meanings import KNOWN
from gateway.features.shadows.shadow import Shadow
from gateway.features.shadows.writer import MISSED

QUALITY: Final = "_quality"  # no tag's name starts with an underscore
DELTA: Final = "_delta"
OVERRIDDEN: Final = "the desired value was changed or discarded at the gateway"


class CloudShadow:
    """One device in a cloud's document."""

    def __init__(self, shadow: Shadow, protocol: CloudProtocol) -> None:
        self.shadow: Final = shadow
        self._protocol: Final = protocol
        self._device_key: Final = protocol.device_key(shadow.device)

    def part_of(self, section: Section) -> Section:
        """Return the device's part of a section."""
        part = section if self._device_key is None else section.get(self._device_key)
        return part if isinstance(part, dict) else {}

    def with_part(self, section: Section, part: Section) -> Section:
        """Return a section in which the device's part is replaced."""
        if self._device_key is None:
            return part
        return {**section, self._device_key: part} if part or self._device_key in section else section

    # From the cloud

    def known_keys(self) -> list[str]:
        """Return the keys for which the cloud was last known to have a desired value."""
        paths = [path for path in self.shadow.side.replica if path.startswith(KNOWN)]
        return [self._protocol.key(path.removeprefix(KNOWN)) for path in paths]

    def is_changed(self, key: str, value: Any, at_ms: int | None) -> bool:
        """Return whether a desired value in a complete document was set since the gateway last saw it."""
        known = self._known(self._protocol.tag(key))
        if known is None:
            return value is not None
        return not is_same(known.value, value) or (at_ms or 0) > known.number

    def confirm(self, key: str, value: Any, at_ms: int | None) -> None:
        """Record the cloud's desired value of a tag, without acting on it."""
        known = () if value is None else (Change("cloud", at_ms or 0, value),)
        self.shadow.side.replica.replace(KNOWN + self._protocol.tag(key), known)

    def adopt(
        self, key: str, value: Any, *, at_ms: int | None, version: int, reported: Section | None
    ) -> None:
        """Apply a desired value that the cloud has set, or removed if `value` is None.

        `at_ms` is None if its time is unknown. `reported` is the cloud's reported section if the change
        comes from a complete document, and None if it arrived as a notification.
        """
        tag = self._protocol.tag(key)
        if not 0 < len(tag) <= NAME_SIZE_MAX or not tag.isprintable() or "/" in tag:
            return  # no tag can have this name
        local = self._local_change(tag)
        if local is not None and not self._protocol.accepts_desired:
            # The cloud learns of such a change only from the reported value.
            is_seen = reported is None or is_same(self.part_of(reported).get(key), local.value)
            local = None if is_seen or local.is_removed else local
        self.confirm(key, value, at_ms)
        # The writer derives the command's id from the site and the time, which AWS gives only in seconds.
        site = f"{MISSED if at_ms is None else CLOUD_SITE_PREFIX}{self.shadow.device}@{version}"
        remote = Change(site, at_ms or 0, self._from_cloud(tag, value), is_removed=value is None)
        replica, path = self.shadow.side.replica, f"desired/{tag}"
        if local is None:
            replica.replace(path, () if value is None else (remote,))
        elif is_same(local.value, remote.value):
            replica.replace(path, (local,))
        else:
            replica.replace(path, (local, remote))
            resolved = self.shadow.desired_value(tag)
            if resolved is None:
                replica.replace(path, (local,) if local.is_removed else ())
            elif not resolved.choices:
                replica.replace(path, (local if resolved.site == local.site else remote,))

    def _from_cloud(self, tag: str, value: Any) -> Any:
        """Convert the string that stands for an integer beyond a twin's range."""
        synced = self.shadow.tags.get(tag)
        is_integer = synced is not None and synced.point.type is ValueType.INT
        if is_integer and isinstance(value, str) and re.fullmatch(r"-?[0-9]{16,20}", value):
            return value if int(value) in TWIN_INTEGERS else int(value)
        return value

    def _known(self, tag: str) -> Change | None:
        return next(iter(self.shadow.side.replica.changes(KNOWN + tag)), None)

    def _local_change(self, tag: str) -> Change | None:
        """Return the gateway's change of a desired value, if the cloud does not have it."""
        changes = self.shadow.side.replica.changes(f"desired/{tag}")
        local = next((change for change in reversed(changes) if is_gateway(change.site)), None)
        known = self._known(tag)
        if local is None or is_same(
            local.value, None if known is None else self._from_cloud(tag, known.value)
        ):
            return None
        return local

    # To the cloud

    def unsent_desired(self) -> Section:
        """Return the desired values that were changed at the gateway, by key. None stands for a removal."""
        replica, unsent = self.shadow.side.replica, {}
        for tag in self._tags_with("desired/"):
            local = self._local_change(tag)
            if local is not None and len(replica.changes(f"desired/{tag}")) == 1:  # else an operator chooses
                try:
                    unsent[self._protocol.key(tag)] = self._protocol.to_cloud(local.value)
                except ValueError:
                    continue  # the reported value has the same problem, and `_quality` names it
        return unsent

    def reported(self, current: Section, omitted: Iterable[str]) -> Section:
        """Return what the device's part of the reported section should be, given what it is now.

        Other programs' keys are kept, and so are tags that have not been read yet. The values of the keys in
        `omitted` do not fit into the document.
        """
        part, protocol = dict(current), self._protocol
        previous = part.pop(QUALITY, None)
        qualities = dict(previous) if isinstance(previous, dict) else {}
        for tag in dict.fromkeys(
            [*self.shadow.tags, *self._tags_with("reported/"), *self._tags_with("quality/")]
        ):
            is_shared, key = tag in self.shadow.tags, protocol.key(tag)
            if is_shared and self.shadow.reading(tag) is None:
                continue
            value = self._value(f"reported/{tag}") if is_shared else None
            qualities[key] = self._value(f"quality/{tag}") if is_shared else None
            try:
                part[key] = protocol.to_cloud(value)
            except ValueError as error:
                part[key], qualities[key] = None, f"not reported: {error}"
        for key in omitted:
            part[key], qualities[key] = None, "not reported: the document is full"
        reasons = {protocol.key(tag): self.shadow.reason(tag) or None for tag in self._tags_with("delta/")}
        if not protocol.accepts_desired:
            for key in self.unsent_desired().keys() & set(self.known_keys()):
                reasons[key] = reasons.get(key) or OVERRIDDEN
        part[QUALITY], part[DELTA] = _without_nulls(qualities) or None, _without_nulls(reasons) or None
        return _without_nulls(part)

    def sizes(self, part: Section) -> dict[str, int]:
        """Return the size of each shared tag's value in the device's part of a section, by key."""
        keys = map(self._protocol.key, self.shadow.tags)
        return {key: len(msgspec.json.encode(part[key])) for key in keys if key in part}

    def _tags_with(self, prefix: str) -> list[str]:
        return [path.removeprefix(prefix) for path in self.shadow.side.replica if path.startswith(prefix)]

    def _value(self, path: str) -> Any:
        changes = self.shadow.side.replica.changes(path)
        return changes[-1].value if changes else None


def _without_nulls(section: Section) -> Section:
    return {key: value for key, value in section.items() if value is not None}
