"""Reads single sections of the configuration, and checks them against the others that they need."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

import msgspec

from gateway.cluster.cache.config import CacheSection
from gateway.cluster.config import ClusterSection
from gateway.config.faults import Collector, locate, validate
from gateway.config.links import with_files
from gateway.config.model import Model
from gateway.config.models import GatewaySection, ScanSection
from gateway.config.rules import Rules
from gateway.config.scalars import shown
from gateway.config.site import CONTINUOUS, ScanClass
from gateway.config.tree import FilePosition, Mapping, Sequence, is_null, plain
from gateway.config.values import NAME_EXPECTED, is_name

if TYPE_CHECKING:
    from gateway.cluster.storage.config import StorageSection
    from gateway.cluster.storage.sites.config import SitesSpec
    from gateway.features.alarms.notifications.config import NotifySpec
    from gateway.fleet.config import FleetSpec

DEFAULT_SCAN: Final = ScanClass(name="normal", every_ns=1_000_000_000)
"""The scan class of tags that name none, where the section `scan` does not define it."""


def read_cache(root: Mapping, cluster: ClusterSection | None, faults: Collector) -> CacheSection | None:
    """On a member it needs no words about the cluster."""
    section: CacheSection | None = read_section(CacheSection, "cache", root, faults)
    if section is None or section.cluster:
        return section
    if cluster is not None and cluster.algorithm != "pbft":
        return section.of_member(cluster)
    if "cluster" not in root.items or cluster is not None:
        found = "cache on a gateway that is no member" if cluster is None else "cache with pbft"
        expected = "cluster and members in it" if cluster is None else "another algorithm"
        faults.add((root.items["cache"].place, found, expected))
    return None


def read_storage(root: Mapping, cluster: ClusterSection | None, faults: Collector) -> StorageSection | None:
    """`storage`, with the files that it names."""
    from gateway.cluster.storage.config import StorageSection  # for sites that have it

    section: StorageSection | None = read_section(StorageSection, "storage", root, faults)
    place = root.places.get("storage", root.place)
    if "cluster" not in root.items:
        faults.add((place, "storage on a gateway that is no member", "`cluster`, which may have one member"))
    elif cluster is not None and cluster.algorithm == "pbft":
        faults.add((place, "storage with pbft", "another algorithm"))
    node = root.items["storage"]
    if section is None or not isinstance(node, Mapping):
        return section
    for name in ("copies", "copies_min"):
        wanted = getattr(section, name)
        if cluster is not None and wanted is not None and wanted > len(cluster.members):
            expected = f"at most {len(cluster.members)}, as the cluster has members"
            faults.add((node.items[name].place, f"{name}: {wanted}", expected))
    for name in ("etcd", "nats", "s3"):
        part = getattr(section, name)
        if part is not None:
            found = with_files(part, node.items[name], place, faults)
            section = section.model_copy(update={name: found})
    return with_files(section, node, place, faults)


def read_sites(
    root: Mapping, gateway: GatewaySection | None, storage: StorageSection | None, faults: Collector
) -> SitesSpec | None:
    """`sites`, as they are seen from the site of this gateway."""
    from gateway.cluster.storage.sites.config import SitesSection, SitesSpec  # for sites that have others

    section: SitesSection | None = read_section(SitesSection, "sites", root, faults)
    node, place = root.items["sites"], root.places.get("sites", root.place)
    if "storage" not in root.items:
        faults.add((place, "sites without storage", "`storage`, whose keys other sites have too"))
    if section is None or gateway is None:
        return None
    if gateway.site is None:
        faults.add((place, "sites at one without a name", "gateway: {site: NAME}"))
        return None
    for problem in section.problems_at(gateway.site):
        faults.add((locate(node, problem.path, place), problem.found, problem.expected))
    for problem in section.hidden_rules():
        faults.warn((locate(node, problem.path, place), problem.found, problem.expected))
    for at, rule in enumerate(section.rules):  # commands ask the gateways' own store who leads
        if rule.commands and gateway.site in rule.at and storage is not None and storage.engine != "embedded":
            where = locate(node, ("rules", at, "commands"), place)
            faults.add(
                (where, f"`commands` at a site whose keys lie in {storage.engine}", "engine: embedded")
            )
    spare = [rule.match for rule in section.rules if rule.is_spare_at(gateway.site)]
    if spare and "cache" in root.items:
        found = f"a cache at a site that may give up its copy of {spare[0]}"
        faults.add(
            (root.places.get("cache", root.place), found, f"{gateway.site} in `always_at`, or no cache")
        )
    return SitesSpec(with_files(section, node, place, faults), msgspec.json.encode(plain(node)).decode())


def read_section(model: type[Model], key: str, root: Mapping, faults: Collector) -> Any:
    """A section that is one model; None where it has faults."""
    node = root.items.get(key)
    if node is None or is_null(node):
        node = Mapping(root.places.get(key, root.place))
        if model is GatewaySection:
            faults.add((node.place, "no 'gateway'", "gateway: {name: NAME, site: SITE}"))
            return None
    result, found = validate(model, node, plain(node), root.places.get(key, root.place))
    for fault in found:
        faults.add(fault)
    return None if found else result


def read_notify(root: Mapping, rules: Rules, faults: Collector) -> NotifySpec | None:
    """`notify`: who is told of alarms."""
    from gateway.features.alarms.notifications.config import (
        NotifySection,
        notify_spec,
    )  # for sites where somebody is told

    section = read_section(NotifySection, "notify", root, faults)
    return None if section is None else notify_spec(section, root.items["notify"], faults, rules.notify)


def read_fleet(
    root: Mapping,
    gateway: GatewaySection | None,
    cluster: ClusterSection | None,
    rules: Rules,
    faults: Collector,
) -> FleetSpec | None:
    """`fleet`: where updates come from."""
    from gateway.fleet.config import FleetSection, fleet_spec  # for gateways of a fleet

    section = read_section(FleetSection, "fleet", root, faults)
    if section is None or gateway is None:
        return None
    spec = fleet_spec(section, gateway, root.items["fleet"], rules, faults)
    return msgspec.structs.replace(spec, cluster=cluster)


def read_scans(root: Mapping, faults: Collector) -> dict[str, ScanClass]:
    """`scan`: the scan classes by name, with the default one."""
    scans: dict[str, ScanClass] = {}
    section = root.items.get("scan")
    if isinstance(section, Mapping):
        for name, node in section.items.items():
            place: FilePosition = section.places[name]
            if not is_name(name):
                faults.add((place, f"{shown(name)} as the name of a scan class", NAME_EXPECTED))
                continue
            value = plain(node)
            if value == "continuous":
                scans[str(name)] = ScanClass(name=str(name), every_ns=CONTINUOUS)
                continue
            data = value if isinstance(node, Mapping) else {"every": value}
            model, found = validate(
                ScanSection, node, data, node.place if isinstance(node, Sequence) else place
            )
            for where, what, expected in found:
                where = where if isinstance(node, Mapping) else node.place
                faults.add((where, what, f"{expected}, or continuous" if what == shown(value) else expected))
            every_ns = model.every_ns if model is not None else DEFAULT_SCAN.every_ns
            spread = model.spread if model is not None else False
            scans[str(name)] = ScanClass(name=str(name), every_ns=every_ns, spread=spread)
    scans.setdefault(DEFAULT_SCAN.name, DEFAULT_SCAN)
    return scans
