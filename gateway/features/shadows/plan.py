"""Compiles the `sync` section into a plan of device shadows and shared folders."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

import msgspec

from gateway.config.model import uid_of
from gateway.config.resolve.field_points import FieldPoints
from gateway.config.resolve.write_meanings import write_meaning
from gateway.config.site import Site
from gateway.core.crdt.conflict_resolution import BothChanged
from gateway.core.matching.layout_index import LayoutIndex
from gateway.core.point import Layout
from gateway.features.shadows.config import shadow_topic, shadows_of
from gateway.features.shadows.shadow import SyncedTag
from gateway.features.shadows.storage import Owner
from gateway.pipeline.flow.reporting.report import ReportPolicy
from gateway.pipeline.flow.streams.stream import Stream
from gateway.pipeline.plan.planners import PlanInput, Planner

STREAM = "sync"


class PlannedShadow(msgspec.Struct, frozen=True, kw_only=True):
    """The tags of one device that are shared on one topic."""

    uplink: str
    topic: str
    key: str  # of its stored replica
    owner: Owner
    device: str
    tags: dict[str, SyncedTag]
    is_in_cloud: bool = False  # it uses the protocol of AWS IoT or Azure IoT Hub


class PlannedFolder(msgspec.Struct, frozen=True, kw_only=True):
    """A folder of documents that is shared on one topic."""

    uplink: str
    topic: str
    key: str  # of its stored replica
    name: str
    both_changed: BothChanged


class SyncPlan(msgspec.Struct, frozen=True, kw_only=True):
    """The compiled plan of the `sync` service."""

    gateway: str
    shadows: tuple[PlannedShadow, ...]
    led: frozenset[tuple[str, str]]  # (uplink, topic) of the shadows that only the cluster leader sends
    folders: tuple[PlannedFolder, ...]
    stream: Stream

    def leader_only_tags(self) -> frozenset[tuple[str, str]]:
        """Return the uplink and the name of each tag that only the leader writes."""
        return frozenset(
            (shadow.uplink, tag.point.name)
            for shadow in self.shadows
            for tag in shadow.tags.values()
            if tag.is_led and tag.point.writable
        )


def compile_sync(site: Site, layouts: Iterable[Layout]) -> SyncPlan:
    """Return the plan of shadows and folders, with the stream of values that the service subscribes to."""
    index, field_points = LayoutIndex(layouts), FieldPoints(site)
    columns: dict[Layout, set[int]] = {}
    shadows: list[PlannedShadow] = []
    folders: list[PlannedFolder] = []
    for spec in shadows_of(site):
        uplink = (spec.uplink in site.uplinks and uid_of(site.uplinks[spec.uplink].model)) or spec.uplink
        key = f"{uplink} {spec.topic}"
        if spec.documents is not None:
            name, rule = spec.documents.folder, spec.documents.both_changed
            folders.append(
                PlannedFolder(uplink=spec.uplink, topic=spec.topic, key=key, name=name, both_changed=rule)
            )
            continue
        tags: dict[str, SyncedTag] = {}
        for synced in spec.points:
            position = index.find_point(synced.point.name)
            if position is None:  # the tag's device is not running
                continue
            layout, column = position
            columns.setdefault(layout, set()).add(column)
            tags[synced.point.tag] = SyncedTag(
                point=layout.points[column],
                both_changed=synced.model.both_changed,
                within_ns=synced.model.within_ns,
                is_led=synced.model.when == "leading" or site.pair is not None,
                meaning=write_meaning(field_points, layout.points[column]),
            )
        uids, names = site.devices[spec.device].uids, {"site": site.site, "gateway": site.public_name}
        first_topic = shadow_topic(spec.points[0].model, names, uids.device or spec.device)
        shadows.append(
            PlannedShadow(
                uplink=spec.uplink,
                topic=spec.topic,
                key=key,
                owner=Owner(f"{uplink} {first_topic}", uids.tags),
                device=spec.device,
                tags=tags,
                is_in_cloud=bool(spec.cloud),
            )
        )
    led = [
        (shadow.uplink, shadow.topic)
        for shadow in shadows_of(site)
        if any(point.model.when == "leading" for point in shadow.points)
        or (shadow.documents is not None and shadow.documents.when == "leading")
    ]
    stream = Stream(
        name=STREAM,
        policy=ReportPolicy(),
        lane=None,
        columns={layout: tuple(sorted(indices)) for layout, indices in columns.items()},
    )
    return SyncPlan(
        gateway=site.name, shadows=tuple(shadows), folders=tuple(folders), led=frozenset(led), stream=stream
    )


def _plan(compiled: PlanInput) -> SyncPlan | None:
    return compile_sync(compiled.site, compiled.layouts) if shadows_of(compiled.site) else None


def _columns(site: Site) -> dict[str, dict[str, str]]:
    topics = {synced.point.name: shadow.topic for shadow in shadows_of(site) for synced in shadow.points}
    return {"shadow": topics} if topics else {}


PLANNER: Final = Planner(plan=_plan, columns=_columns)
