"""Builds a snapshot from `/v1/status`. Only the needed fields are declared."""

from __future__ import annotations

from collections.abc import Mapping

import msgspec

from gateway.change.snapshot import ComponentSnapshot, DeviceSnapshot, GatewaySnapshot, UplinkSnapshot


class _Device(msgspec.Struct):
    name: str
    state: str
    is_waiting: bool = False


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


class _Health(msgspec.Struct):
    reasons: list[str]


class StatusExcerpt(msgspec.Struct):
    """The subset of `/v1/status` that a snapshot needs."""

    started: str
    config_version: str
    changes_per_s: float
    uplinks: list[_Uplink]
    health: _Health
    links: list[_Link] = []
    servers: list[_Link] = []


def snapshot_of(
    status: StatusExcerpt,
    *,
    pid: int,
    tags: Mapping[str, bool],
    components: dict[str, ComponentSnapshot],
    absence: str | None,
    neutral: dict[str, str] | None = None,
) -> GatewaySnapshot:
    """Return a snapshot.

    `tags` maps each tag to whether it is good. `absence` is as in `GroupMember`, or None.
    """
    return GatewaySnapshot(
        pid=pid,
        started=status.started,
        configuration=status.config_version,
        tags=frozenset(tags),
        good=frozenset(name for name, is_good in tags.items() if is_good),
        neutral=neutral or {},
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
            device.name: DeviceSnapshot(link=link.name, state=device.state, is_waiting=device.is_waiting)
            for link in status.links
            for device in link.devices
        },
        components=components,
        illness="; ".join(status.health.reasons),
        cluster_trouble=absence,
    )
