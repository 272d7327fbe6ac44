"""The parts around a gateway, such as links and uplinks, as the Overview and Traffic pages show them."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any, Final, Literal, TypeAlias
from urllib.parse import quote, urlencode

import msgspec

from gateway.core.formatting import first_few

ROWS_MAX: Final = 20  # on one side of the picture; more parts are grouped
FAULTS_NAMED_MAX: Final = 6  # faulty parts that keep their own row beside the groups
_DEVICES_NAMED_MAX: Final = 5

Level: TypeAlias = Literal["bad", "uncertain", "good"]
_Row: TypeAlias = Mapping[str, Any]
_Health: TypeAlias = Mapping[str, _Row]  # the components by id
_SEVERITY: Final = {"bad": 0, "uncertain": 1, "good": 2}
_LEVELS: Final[Mapping[str, Level]] = {"down": "bad", "degraded": "uncertain", "starting": "uncertain"}
_UNKNOWN: Final = {"state": "ok", "reason": ""}


class SitePart(msgspec.Struct, frozen=True, kw_only=True):
    """A link, uplink, server or other part, or a group of them."""

    kind: str  # the kind of its component
    name: str
    address: str  # of its page, relative to the console's root
    protocol: str = ""
    peer: str = ""
    level: Level = "good"
    state: str = "up"
    reason: str = ""
    amount: float = 0  # a rate, or a count if the status has no rate
    unit: str = ""  # of `amount`, in the plural; empty if the status has no figure
    backlog: int = 0
    members: int = 1  # more than one in a group

    @property
    def traffic(self) -> str:
        """The amount with its unit, such as `1,200 values/s` or `1 client`."""
        if not self.unit:
            return ""
        if self.unit.endswith("/s"):
            return f"{self.amount:,.{1 if 0 < self.amount < 9.95 else 0}f} {self.unit}"
        return f"{self.amount:,.0f} {self.unit.removesuffix('s') if self.amount == 1 else self.unit}"


def input_parts(status: _Row) -> list[SitePart]:
    """Return the links and the document sources, in the order of the configuration."""
    health = _health(status)
    sources = [
        _component_part(
            health.get(f"source/{source['name']}", _UNKNOWN),
            SitePart(
                kind="source",
                name=source["name"],
                address="documents",
                protocol=source["driver"],
                amount=source["accepted_total"],
                unit="documents",
            ),
        )
        for source in _documents(status, "sources")
    ]
    return [*(_link(link, health) for link in status["links"]), *sources]


def output_parts(status: _Row) -> list[SitePart]:
    """Return the uplinks, servers, document destinations, notification recipients and other sites."""
    health = _health(status)
    return [
        *(_uplink(uplink, health) for uplink in status["uplinks"]),
        *(_server(server, health) for server in status["servers"]),
        *(_destination(queue, health) for queue in _documents(status, "destinations")),
        *_other_receivers(status["components"]),
    ]


def worst_first(parts: Iterable[SitePart]) -> list[SitePart]:
    """Sort parts by their level."""
    return sorted(parts, key=lambda part: _SEVERITY[part.level])


def grouped(parts: list[SitePart]) -> list[SitePart]:
    """Return the rows for one side of the picture.

    A small site keeps its order, so that a part stays in place when it fails. A large one shows its worst
    parts, then groups of the other faulty ones, and then a group of healthy ones for each protocol.
    """
    if len(parts) <= ROWS_MAX:
        return parts
    parts = worst_first(parts)
    named = [part for part in parts[:FAULTS_NAMED_MAX] if part.level != "good"]
    groups: defaultdict[tuple[str, ...], list[SitePart]] = defaultdict(list)
    for part in parts[len(named) :]:
        groups[part.kind, part.level, part.protocol if part.level == "good" else ""].append(part)
    return worst_first([*named, *map(_group, groups.values())])


def _group(parts: Sequence[SitePart]) -> SitePart:
    first = parts[0]
    if len(parts) == 1:
        return first
    protocol = first.protocol if all(part.protocol == first.protocol for part in parts) else ""
    states = list(dict.fromkeys(part.state for part in parts))
    fields = {"kind": first.kind, "protocol": protocol}
    return SitePart(
        kind=first.kind,
        name=f"{len(parts):,} {first.kind}s",
        address="traffic?" + urlencode({name: value for name, value in fields.items() if value}),
        protocol=protocol,
        peer=first_few([part.name for part in parts], 2),
        level=first.level,
        state="up" if first.level == "good" and "up" in states else " or ".join(states),
        amount=sum(part.amount for part in parts),
        unit=first.unit,
        backlog=sum(part.backlog for part in parts),
        members=len(parts),
    )


def _health(status: _Row) -> _Health:
    return {component["id"]: component for component in status["components"]}


def _documents(status: _Row, key: str) -> Sequence[_Row]:
    rows: Sequence[_Row] = status.get("services", {}).get("documents", {}).get(key, ())
    return rows


def _link(link: _Row, health: _Health) -> SitePart:
    silent = [device["name"] for device in link["devices"] if device["state"] == "demoted"]
    problems = [link["warning"], f"{first_few(silent, _DEVICES_NAMED_MAX)} not responding" if silent else ""]
    level, state, reason = _judge(link, health.get(f"link/{link['name']}"), "; ".join(filter(None, problems)))
    return SitePart(
        kind="link",
        name=link["name"],
        address=f"links/{quote(link['name'])}",
        protocol=link["driver"],
        peer=link["peer"],
        level=level,
        state=state,
        reason=reason,
        amount=link["points_per_s"],
        unit="values/s",
    )


def _uplink(uplink: _Row, health: _Health) -> SitePart:
    level, state, reason = _judge(uplink, health.get(f"uplink/{uplink['name']}"))
    return SitePart(
        kind="uplink",
        name=uplink["name"],
        address=f"uplinks/{quote(uplink['name'])}",
        protocol=uplink["kind"],
        peer=uplink["peer"],
        level=level,
        state=state,
        reason=reason or uplink["sends_less"],
        amount=uplink["messages_per_s"],
        unit="messages/s",
        backlog=uplink["backlog"],
    )


def _server(server: _Row, health: _Health) -> SitePart:
    level, state, reason = _judge(server, health.get(f"server/{server['name']}"))
    return SitePart(
        kind="server",
        name=server["name"],
        address=f"servers/{quote(server['name'])}",
        protocol=server["driver"],
        peer=server["address"],
        level=level,
        state=state,
        reason=reason,
        amount=server["connections"],
        unit="clients",
        backlog=server["backlog"],
    )


def _destination(queue: _Row, health: _Health) -> SitePart:
    part = SitePart(
        kind="destination",
        name=queue["name"],
        address="documents",
        protocol=queue["driver"],
        amount=queue["delivered_total"],
        unit="documents",
        backlog=queue["waiting"],
    )
    return _component_part(health.get(f"destination/{queue['name']}", _UNKNOWN), part)


def _other_receivers(components: Iterable[_Row]) -> Iterator[SitePart]:
    for component in components:
        kind = component["kind"]
        # The gateway's own site is a component too, but no keys wait for it.
        if kind == "recipient" or (kind == "site" and component["pending_unit"] == "keys"):
            address = "alarms/history" if kind == "recipient" else "system/cluster"
            part = SitePart(kind=kind, name=component["name"], address=address, backlog=component["pending"])
            yield _component_part(component, part)


def _component_part(component: _Row, part: SitePart) -> SitePart:
    """Return `part` with the state of its component."""
    state = component["state"]
    return msgspec.structs.replace(
        part,
        level=_LEVELS.get(state, "good"),
        state="up" if state == "ok" else state,
        reason=component["reason"],
    )


def _judge(connection: _Row, component: _Row | None, problem: str = "") -> tuple[Level, str, str]:
    """Return the level, the state and the reason of a link, an uplink or a server."""
    state, health = connection["state"], component or _UNKNOWN
    if state == "up":
        if health["state"] == "down":
            return "bad", "down", problem or health["reason"]
        if problem or health["state"] == "degraded":
            return "uncertain", "degraded", problem or health["reason"]
        return "good", "up", ""
    reason = connection["reason"] or health["reason"]
    if health["state"] == "standby":
        return "good", "standby", reason
    if state == "connecting":
        return ("bad", "down", reason) if health["state"] == "down" else ("uncertain", state, reason)
    return "bad", state, reason
