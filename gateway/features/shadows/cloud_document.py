"""Keeps a copy of one document in a cloud, and decides which request to send next. Does no I/O.

After each connection the document is requested, and notifications then keep the copy current. A gap in their
versions, or an update with an unknown outcome, makes the gateway request it again. An update is the
difference between the copy and the shadows, so nothing is queued.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final

import msgspec

from gateway.core.crdt.conflict_resolution import is_same
from gateway.core.timing.backoff import backoff_delay
from gateway.features.shadows.cloud_protocols import CloudProtocol, Event, Patch, Section, Snapshot, Status
from gateway.features.shadows.cloud_shadow import CloudShadow
from gateway.features.shadows.shadow import Shadow

RESPONSE_TIMEOUT_NS: Final = 10_000_000_000
UPDATE_EVERY_NS: Final = 500_000_000  # both services throttle updates, and charge for each
RETRY_NS: Final = 1_000_000_000  # first retry delay; it doubles with each failure
RETRY_NS_MAX: Final = 60_000_000_000
EARLY_PATCHES_MAX: Final = 32  # notifications kept until the document arrives; a gap requests it again
OMITTED_BYTES_MIN: Final = 100  # leaving out a smaller value frees no space, as `_quality` explains it
_NOT_FOUND: Final = 404
_CONFLICT: Final = 409


class Request(msgspec.Struct, kw_only=True):
    """A request that waits for its response."""

    token: str
    topic: str
    payload: bytes
    reported: Section | None = None  # the patch of an update; None for a get request
    deadline_ns: int | None = None  # set once the broker has the request


class _Attempts(msgspec.Struct):
    """The schedule of one kind of request."""

    due_ns: int = 0
    failures: int = 0
    error: str = ""


class CloudDocument:
    """An AWS shadow or an Azure twin, with the shadows of the devices in it."""

    def __init__(self, protocol: CloudProtocol, shadows: Sequence[Shadow], *, token_prefix: str) -> None:
        """`token_prefix` distinguishes this object's requests from those of all other clients."""
        self.protocol: Final = protocol
        self.request: Request | None = None
        self._devices: Final = [CloudShadow(shadow, protocol) for shadow in shadows]
        self._token_prefix: Final = token_prefix
        self._requests = 0
        self._version: int | None = None  # None while the copy is not known to be current
        self._desired: Section = {}
        self._reported: Section = {}
        self._early: list[Patch] = []
        self._gets, self._updates = _Attempts(), _Attempts()
        self.is_dirty = True  # a shadow may differ from the copy

    @property
    def error(self) -> str:
        """Why the last request failed, or ""."""
        return self._updates.error or self._gets.error

    def restart(self) -> None:
        """Start again, because a connection has begun or ended."""
        self.request = self._version = None
        self._early = []
        self._gets, self._updates = _Attempts(error=self._gets.error), _Attempts(error=self._updates.error)

    # Requests

    def next_request(self, now_ns: int) -> Request | None:
        """Return the request to send now, or None. There is one request at a time."""
        if self.request is not None:
            if self.request.deadline_ns is not None and now_ns >= self.request.deadline_ns:
                self._version = None  # an update may have been applied
                self.fail(f"no response within {RESPONSE_TIMEOUT_NS // 10**9} s", now_ns)
            return None
        token = f"{self._token_prefix}{self._requests}"
        # Values are reported even if the document cannot be read, for example for lack of permission.
        may_update = self._version is not None or self._gets.failures > 0
        if may_update and self.is_dirty and now_ns >= self._updates.due_ns:
            self.request = self._build_update(token, now_ns)
        if self.request is None and self._version is None and now_ns >= self._gets.due_ns:
            topic, payload = self.protocol.get(token)
            self.request = Request(token=token, topic=topic, payload=payload)
        self._requests += self.request is not None
        return self.request

    def _build_update(self, token: str, now_ns: int) -> Request | None:
        self.is_dirty = False
        desired: Section = {}
        if self.protocol.accepts_desired and self._version is not None:
            for device in self._devices:
                desired = merge_patch_for(self._desired, {**self._desired, **device.unsent_desired()})
        reported = merge_patch_for(self._reported, self._build_reported(apply_patch(self._desired, desired)))
        if not reported and not desired:
            self._updates.error = ""
            return None
        self._updates.due_ns = now_ns + UPDATE_EVERY_NS
        version = self._version or 0
        topic, payload = self.protocol.update(token, reported=reported, desired=desired, version=version)
        return Request(token=token, topic=topic, payload=payload, reported=reported)

    def _build_reported(self, desired: Section) -> Section:
        """Return the reported section, without the largest values if it would not fit otherwise."""
        omitted: list[list[str]] = [[] for _ in self._devices]
        while True:
            reported = self._reported
            for device, keys in zip(self._devices, omitted, strict=True):
                reported = device.with_part(reported, device.reported(device.part_of(reported), keys))
            excess = self.protocol.excess_bytes(reported=reported, desired=desired)
            if excess <= 0:
                return reported
            large = [
                (size, index, key)
                for index, device in enumerate(self._devices)
                for key, size in device.sizes(device.part_of(reported)).items()
                if size >= OMITTED_BYTES_MIN
            ]
            if not large:
                return reported  # the service rejects it with its own message
            for size, index, key in sorted(large, reverse=True):
                if excess > 0:
                    omitted[index].append(key)
                    excess -= size

    def fail(self, reason: str, now_ns: int) -> None:
        """End the current request as failed, and schedule its retry."""
        assert self.request is not None
        is_get = self.request.reported is None
        attempts = self._gets if is_get else self._updates
        attempts.error = f"cannot {'read' if is_get else 'update'} {self.protocol.name}: {reason}"
        attempts.due_ns = now_ns + backoff_delay(RETRY_NS, attempts.failures, limit=RETRY_NS_MAX)
        attempts.failures += 1
        self.request, self.is_dirty = None, True

    # Responses and notifications

    def receive(self, event: Event, now_ns: int) -> bool:
        """Handle a message from the service. Return whether desired values may have changed."""
        if not isinstance(event, Snapshot | Patch | Status):  # the document was deleted
            self.request = self._version = None
            return False
        request = self.request if self.request is not None and self.request.token == event.token else None
        if isinstance(event, Patch):
            if request is not None:
                self._complete_update(request)
            return self._on_patch(event)
        if request is None:
            return False  # a response to another client, or one that came too late
        if request.reported is None and isinstance(event, Snapshot):
            self._on_snapshot(event)
            return True
        if isinstance(event, Snapshot) or (request.reported is not None and event.code < 300):
            self._complete_update(request)
        elif request.reported is None and event.code == _NOT_FOUND and self.protocol.accepts_desired:
            self._on_snapshot(Snapshot(token=event.token, version=0))  # the first update creates a shadow
            return True
        elif event.code == _CONFLICT and request.reported is not None:
            self.request = self._version = None
        else:
            self.fail(f"{event.code} {event.message[:200]}".strip(), now_ns)
        return False

    def _complete_update(self, request: Request) -> None:
        self._reported = apply_patch(self._reported, request.reported or {})
        self.request = None
        self._updates.failures, self._updates.error = 0, ""

    def _on_snapshot(self, snapshot: Snapshot) -> None:
        self.request, self._gets, self.is_dirty = None, _Attempts(), True
        self._version, self._desired, self._reported = snapshot.version, snapshot.desired, snapshot.reported
        for device in self._devices:
            part = device.part_of(snapshot.desired)
            for key in dict.fromkeys([*part, *device.known_keys()]):
                value, at_ms = part.get(key), snapshot.times_ms.get(key)
                if device.is_changed(key, value, at_ms):
                    device.adopt(key, value, at_ms=at_ms, version=snapshot.version, reported=self._reported)
        early, self._early = self._early, []
        for patch in sorted(early, key=lambda patch: patch.version):
            if snapshot.version:  # otherwise they belong to a shadow that has been deleted since
                self._on_patch(patch)

    def _on_patch(self, patch: Patch) -> bool:
        if self._version is not None and patch.version <= self._version:
            return False
        if self._version is None or patch.version > self._version + 1:
            self._version = None
            self._early = [*self._early, patch][-EARLY_PATCHES_MAX:]
            return False
        is_own = patch.token.startswith(self._token_prefix)
        self._version, self._desired = patch.version, apply_patch(self._desired, patch.desired)
        if not is_own:
            self._reported, self.is_dirty = apply_patch(self._reported, patch.reported), True
        if patch.desired == {}:
            return False
        for device in self._devices:
            part = device.part_of(self._desired)
            removed = [key for key in device.known_keys() if key not in part]
            for key in dict.fromkeys([*device.part_of(patch.desired or {}), *removed]):
                if is_own:
                    device.confirm(key, part.get(key), patch.at_ms)
                else:
                    device.adopt(key, part.get(key), at_ms=patch.at_ms, version=patch.version, reported=None)
        return True


def apply_patch(section: Any, patch: Section | None) -> Section:
    """Return a section after a JSON merge patch (RFC 7396). A patch of None empties it."""
    merged = dict(section) if isinstance(section, dict) and patch is not None else {}
    for key, value in (patch or {}).items():
        if value is None:
            merged.pop(key, None)
        else:
            merged[key] = apply_patch(merged.get(key), value) if isinstance(value, dict) else value
    return merged


def merge_patch_for(old: Section, new: Section) -> Section:
    """Return the JSON merge patch that turns `old` into `new`. A value of None in `new` counts as absent."""
    patch: Section = {key: None for key in old if new.get(key) is None}
    for key, value in new.items():
        if isinstance(value, dict) and isinstance(old.get(key), dict):
            if inner := merge_patch_for(old[key], value):
                patch[key] = inner
        elif value is not None and not is_same(old.get(key), value):
            patch[key] = value
    return patch
