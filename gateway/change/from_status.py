"""Builds a snapshot from `/v1/status`. Only the needed fields are declared, so it works for every release."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Final

import msgspec

from gateway.change.snapshot import ComponentSnapshot, DeviceSnapshot, GatewaySnapshot, UplinkSnapshot

_STATES: Final = {"up": "ok", "connecting": "starting", "down": "down", "stopped": "down"}


class _Device(msgspec.Struct):
    name: str
    state: str


class _Link(msgspec.Struct):
    name: str
    driver: str
    state: str
    reason: str
    devices: list[_Device] = []


class _Uplink(msgspec.Struct):
    name: str
    state: str
    reason: str
    backlog: int
    acknowledged_total: int
    messages_per_s: float
    own_acknowledged_total: int = 0  # the status message is sent even if no value is
    backlog_age_s: float | None = None


class _Member(msgspec.Struct):
    number: int
    role: str
    is_connected: bool


class _Cluster(msgspec.Struct):
    name: str
    state: str
    reason: str
    members: list[_Member]


class _Health(msgspec.Struct):
    reasons: list[str]


class _Source(msgspec.Struct):
    name: str
    driver: str
    accepted_total: int
    trouble: str


class _Destination(msgspec.Struct):
    name: str
    driver: str
    reason: str
    waiting: int
    delivered_total: int


class _Documents(msgspec.Struct):
    sources: list[_Source] = []
    destinations: list[_Destination] = []


class _Services(msgspec.Struct):
    documents: _Documents | None = None


class StatusExcerpt(msgspec.Struct):
    """The type to decode `/v1/status` with."""

    started: str
    config_version: str
    changes_per_s: float
    uplinks: list[_Uplink]
    cluster: _Cluster | None
    health: _Health
    links: list[_Link] = []
    servers: list[_Link] = []
    services: _Services | None = None


def snapshot_of(
    status: StatusExcerpt,
    *,
    pid: int,
    tags: Mapping[str, bool],
    components: dict[str, ComponentSnapshot] | None = None,
) -> GatewaySnapshot:
    """Return a snapshot. `tags` says whether each is good. Without `components`, they are derived."""
    return GatewaySnapshot(
        pid=pid,
        started=status.started,
        configuration=status.config_version,
        tags=frozenset(tags),
        good=frozenset(name for name, is_good in tags.items() if is_good),
        has_changes=status.changes_per_s > 0,
        uplinks={
            uplink.name: UplinkSnapshot(
                trouble="" if uplink.state == "up" else uplink.reason or uplink.state,
                acknowledged=uplink.acknowledged_total - uplink.own_acknowledged_total,
                is_sending=uplink.messages_per_s > 0,
                backlog=uplink.backlog,
                backlog_age_s=uplink.backlog_age_s or 0.0,
            )
            for uplink in status.uplinks
        },
        devices={
            device.name: DeviceSnapshot(link=link.name, state=device.state)
            for link in status.links
            for device in link.devices
        },
        components=dict(_components(status)) if components is None else components,
        illness="; ".join(status.health.reasons),
        cluster_trouble=None if status.cluster is None else _trouble_of(status.cluster),
    )


def _components(status: StatusExcerpt) -> Iterator[tuple[str, ComponentSnapshot]]:
    """Yield what a release without the snapshot route reveals of its components."""
    for kind, links in (("link", status.links), ("server", status.servers)):
        for link in links:
            state = _STATES.get(link.state, "down")
            yield (
                f"{kind}/{link.name}",
                ComponentSnapshot(state=state, reason=link.reason, driver=link.driver),
            )
    documents = (status.services and status.services.documents) or _Documents()
    for source in documents.sources:
        yield (
            f"source/{source.name}",
            ComponentSnapshot(
                state="down" if source.trouble else "ok",
                reason=source.trouble,
                driver=source.driver,
                progress=source.accepted_total,
            ),
        )
    for queue in documents.destinations:
        yield (
            f"destination/{queue.name}",
            ComponentSnapshot(
                state="ok" if queue.driver else "standby",
                reason=queue.reason,
                driver=queue.driver,
                progress=queue.delivered_total,
                pending=queue.waiting,
            ),
        )


def _trouble_of(cluster: _Cluster) -> str:
    if cluster.state == "stopped":
        return f"the gateway takes no part in the cluster {cluster.name}: {cluster.reason}"
    away = [str(peer.number) for peer in cluster.members if not peer.is_connected and peer.role != "outside"]
    return f"members of the cluster {cluster.name} are away: {', '.join(away)}" if away else ""
