"""The part of the change plan that names the MQTT client ids that change."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final, NamedTuple, Protocol, runtime_checkable

import msgspec

from gateway.config.model import uid_of
from gateway.config.site import Site
from gateway.core.changes.change_plan import Change, Consequence, Impact
from gateway.pipeline.plan.receivers import receiver_of

_KEEP: Final = "To avoid this, set `client_id` to the old id."
_LINKS: Final = (
    "These links get another client id. Messages that the broker has queued for the old id are lost, and"
    " its access rules may reject the new one."
)
_UPLINKS: Final = "These uplinks get another client id, which the broker's access rules may reject."
_SHARED: Final = "These links have the same client id, so the broker disconnects each of them in turn."


@runtime_checkable
class _HasClientId(Protocol):
    def own_client_id(self, gateway: str, link_or_site: str, /) -> str: ...


class Client(NamedTuple):
    """A link or uplink that connects to a broker."""

    name: str
    broker: str
    client_id: str


class ClientIds(msgspec.Struct, frozen=True):
    """The MQTT clients of a configuration, by identity."""

    links: dict[str, Client]
    uplinks: dict[str, Client]


def client_ids(site: Site) -> ClientIds:
    """Return the facts of a site."""
    facts = ClientIds({}, {})
    for name, link in site.links.items():
        if isinstance(link.model, _HasClientId):
            client_id = link.model.own_client_id(link.pair or link.gateway, name)
            facts.links[name] = Client(name, receiver_of(link.model).address, client_id)
    for name, uplink in site.uplinks.items():
        if isinstance(uplink.model, _HasClientId):
            client_id = uplink.model.own_client_id(site.public_name, site.site)
            facts.uplinks[uid_of(uplink.model) or name] = Client(
                name, receiver_of(uplink.model).address, client_id
            )
    return facts


def client_id_consequences(change: Change) -> Iterator[Consequence]:
    """Yield the clients whose id changes, and the links that begin to share one."""
    old, new = change.old(ClientIds), change.new(ClientIds)
    if old is None or new is None or old == new:
        return
    successors = change.succession.links_by_devices()
    links = [(client, new.links.get(successors.get(name, name))) for name, client in old.links.items()]
    uplinks = [(client, new.uplinks.get(identity)) for identity, client in old.uplinks.items()]
    for summary, items, remedy in (
        (_LINKS, _changed(links), _KEEP),
        (_UPLINKS, _changed(uplinks), _KEEP),
        (_SHARED, sorted(_shared(new) - _shared(old)), "Give the new link its own `client_id`."),
    ):
        if items:
            yield Consequence(
                subject="client ids",
                impact=Impact.WARNING,
                summary=summary,
                items=tuple(items),
                remedy=remedy,
            )


def _changed(pairs: list[tuple[Client, Client | None]]) -> list[str]:
    return [
        f"{new.name}: {old.client_id} -> {new.client_id}"
        for old, new in pairs
        if new is not None and new.client_id != old.client_id
    ]


def _shared(facts: ClientIds) -> set[str]:
    """Describe each id that several links use, as when a new link takes the name of a renamed one."""
    links: dict[tuple[str, str], list[str]] = {}
    for client in facts.links.values():
        links.setdefault((client.broker, client.client_id), []).append(client.name)
    return {f"{', '.join(names)}: {client_id}" for (_, client_id), names in links.items() if len(names) > 1}
