"""Compares the components of a snapshot with a baseline.

Clients that a change has locked out are reported, but not those that could connect and do not.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import Final

from gateway.change.baseline import Baseline
from gateway.change.findings import Finding, first_few, subject_of
from gateway.change.snapshot import (
    CONSOLE,
    PATH,
    ComponentSnapshot,
    GatewaySnapshot,
    Reach,
)
from gateway.core.health.components import ListenerAccess

# a destination that misses this many expected documents has lost its route
EXPECTED_DOCUMENTS_MIN: Final = 10
_REPLACEABLE: Final = frozenset({"server", "source", "destination", "recipient"})
_SENDERS: Final = frozenset({"destination", "recipient"})
# A new device may degrade a link, and any warning degrades a service.
_ONLY_WHEN_DOWN: Final = frozenset({"link", "service"})


class ComponentComparison:
    """Compares one snapshot with the baseline.

    `progress` is each component's completed work since the change.
    """

    def __init__(self, before: Baseline, now: GatewaySnapshot, progress: Mapping[str, int]) -> None:
        self._before: Final = before
        self._now: Final = now
        self._progress: Final = progress
        self._added: Final = [key for key in now.components if key not in before.components]

    def findings(self, waived: Collection[str], *, is_first_attempt: bool) -> Iterator[Finding]:
        """Yield each component that is worse than before. Removed components are not reported."""
        for key, old in self._before.components.items():
            successors = self._successors(key, old)
            is_console_missing = key == CONSOLE and not successors
            if is_console_missing and old.state == "ok" and subject_of(key) not in waived:
                yield Finding((subject_of(key),), "the console is not running")
            subjects = tuple(map(subject_of, successors))
            if successors and not any(subject in waived for subject in subjects):
                errors = [self._component_error(successor, old) for successor in successors]
                if error := (all(errors) and errors[0]) or self._client_error(old, successors):
                    is_opening = _kind_of(key) == "link" and self._now.components[key].state == "starting"
                    yield Finding(
                        subjects, f"{subjects[0]} {error}", is_early=is_first_attempt and is_opening
                    )
        had_path = any(key.startswith(PATH) for key in self._before.components)
        for key in self._added if self._before.components else ():
            new = self._now.components[key]
            if subject_of(key) in waived:
                continue
            if _is_proxy(key) and new.reach is Reach.FAILED and had_path:
                yield Finding((subject_of(key),), f"{subject_of(key)} is failing: {new.reach_error}")
            elif _kind_of(key) == "task":
                yield Finding((subject_of(key),), f"{subject_of(key)} is crashing: {new.reason}")

    def pending_checks(self) -> Iterator[Finding]:
        """Yield the changed components and devices whose first attempt has not ended."""
        for key, new in self._now.components.items():
            is_trying = new.state == "starting" or new.reach is Reach.PENDING
            if is_trying and self._is_affected(self._before.components.get(key), new):
                reason = f": {new.reason}" if new.reason and new.state == "starting" else ""
                yield Finding((subject_of(key),), f"{subject_of(key)} is starting{reason}")
        for key, busy in self._before.components.items():
            if _kind_of(key) == "destination" and busy.is_busy:
                yield from self._awaited_document(key, busy)
        for name, device in self._now.devices.items():
            link, old = self._now.components.get(f"link/{device.link}"), self._before.devices.get(name)
            is_link_up = link is not None and link.state in {"ok", "degraded"}
            is_unread = device.state == "unknown" and not device.is_waiting
            if is_unread and is_link_up and (old is None or old.state != "unknown"):
                yield Finding((f"device {name}",), f"device {name} has not been read yet")

    def _awaited_document(self, key: str, old: ComponentSnapshot) -> Iterator[Finding]:
        """Wait for a document at a busy destination whose settings or routes have changed."""
        successors = self._successors(key, old)
        is_changed = any(_has_changed(old, self._now.components[name]) for name in successors)
        if is_changed and not any(self._progress.get(name) for name in successors):
            subjects = tuple(map(subject_of, successors))
            yield Finding(subjects, f"{subjects[0]} has not received a document yet")

    def _successors(self, key: str, old: ComponentSnapshot) -> list[str]:
        """Return the component itself, or else the new ones of its kind, which replace it."""
        new = self._now.components.get(key)
        if new is not None and (new.driver or not old.driver):  # a removed destination leaves its queue
            return [key]
        if _kind_of(key) not in _REPLACEABLE or key == CONSOLE:
            return []
        return [
            added
            for added in self._added
            if _kind_of(added) == _kind_of(key) and self._now.components[added].driver == old.driver
        ]

    def _is_affected(self, old: ComponentSnapshot | None, new: ComponentSnapshot) -> bool:
        return old is None or _has_changed(old, new) or self._now.run != self._before.run

    def _component_error(self, key: str, old: ComponentSnapshot) -> str:
        new, kind = self._now.components[key], _kind_of(key)
        if kind == "member":  # see `GatewaySnapshot.cluster_trouble`
            return ""
        was_working = old.state in {"ok", "degraded"} and not _is_failing(kind, old)
        if not was_working or (old.reach is Reach.FAILED and not old.progress):
            return self._path_error(key, old, new)
        is_degraded = (old.state, new.state) == ("ok", "degraded") and kind not in _ONLY_WHEN_DOWN
        if new.state in {"down", "starting"} or (is_degraded and self._is_affected(old, new)):
            return f"is {new.state}: {new.reason}" if new.reason else f"is {new.state}"
        if _is_failing(kind, new):
            return f"is failing: {new.reason}"
        return self._path_error(key, old, new) or self._route_error(key, old, new)

    def _path_error(self, key: str, old: ComponentSnapshot, new: ComponentSnapshot) -> str:
        """Describe a failed probe, but only if the settings changed: otherwise the
        change did not cause it.
        """
        is_lost = new.reach is Reach.FAILED and not self._progress.get(key)
        if is_lost and (old.reach is Reach.REACHED or _is_proxy(key)) and _has_changed(old, new):
            return f"{'fails' if _kind_of(key) == 'path' else 'cannot be reached'}: {new.reach_error}"
        return ""

    def _route_error(self, key: str, old: ComponentSnapshot, new: ComponentSnapshot) -> str:
        """Describe a destination that receives no documents although its usual share would be significant."""
        if _kind_of(key) != "destination" or new.pending or self._progress.get(key):
            return ""
        earlier = sum(
            source.progress for name, source in self._before.components.items() if _kind_of(name) == "source"
        )
        arrived = sum(count for name, count in self._progress.items() if _kind_of(name) == "source")
        share = min(1.0, old.progress / earlier) if earlier else 0.0
        if new.state == "ok" and _has_changed(old, new) and share * arrived >= EXPECTED_DOCUMENTS_MIN:
            return f"received none of the last {arrived:,} documents"
        return ""

    def _client_error(self, old: ComponentSnapshot, successors: list[str]) -> str:
        if old.entrance is None:
            return ""
        servers = [self._now.components[key] for key in successors]
        entrances = [server.entrance for server in servers if server.entrance is not None]
        has_changed = any(server.settings != old.settings for server in servers)
        clients = list(locked_out_clients(old.entrance, entrances, has_changed=has_changed))
        return f"locks out {first_few(clients)}" if clients else ""


def _kind_of(key: str) -> str:
    return key.partition("/")[0]


def _is_proxy(key: str) -> bool:
    return key.startswith(PATH) and key.endswith("proxy")


def _has_changed(old: ComponentSnapshot, new: ComponentSnapshot) -> bool:
    """Return whether the settings differ. Unknown settings count as changed."""
    return not old.settings or old.settings != new.settings


def _is_failing(kind: str, component: ComponentSnapshot) -> bool:
    """Return whether a sender's last attempt failed. The health model reports that only much later."""
    return kind in _SENDERS and component.state == "ok" and bool(component.pending and component.reason)


def locked_out_clients(
    before: ListenerAccess, candidates: Sequence[ListenerAccess], *, has_changed: bool
) -> Iterator[str]:
    """Yield a description of each earlier client that none of the candidate listeners admits.

    Failed attempts count only if the settings have changed, because a health check from the same host looks
    like one.
    """
    for client, dialled in sorted(before.clients.items()):
        obstacles = [_obstacle(client, dialled, before, now, has_changed=has_changed) for now in candidates]
        if obstacles and all(obstacles):
            yield f"{client} ({obstacles[0]})"


def _obstacle(
    client: str, dialled: str, before: ListenerAccess, now: ListenerAccess, *, has_changed: bool
) -> str:
    if now.allow and not _is_allowed(client, now.allow):
        return "not in `allow`"
    if client in now.clients and client not in now.refused:
        return ""
    if before.port not in {0, now.port}:
        return f"the port has changed from {before.port} to {now.port}"
    if before.medium != now.medium:
        return f"it used {before.medium}, and the server now expects {now.medium}"
    if now.host != before.host and not _accepts(now.host, dialled or before.host):
        return f"it connected to {dialled or before.host}, and the server now listens on {now.host}"
    return now.refused.get(client, "") if has_changed and client not in before.refused else ""


def _is_allowed(client: str, networks: Sequence[str]) -> bool:
    address = ipaddress.ip_address(client.partition("%")[0])
    return any(address in ipaddress.ip_network(network) for network in networks)


def _accepts(listening: str, dialled: str) -> bool:
    # only compared
    return listening in {"::", dialled} or (listening == "0.0.0.0" and ":" not in dialled)  # noqa: S104
