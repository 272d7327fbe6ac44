"""Finds the clients that a change has locked out.

A client that could connect but does not is not reported.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Iterator, Sequence

from gateway.core.health.components import ListenerAccess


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
