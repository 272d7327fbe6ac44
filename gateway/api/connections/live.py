"""Finds the running connection that a second connection could displace, and reports its state instead."""

from __future__ import annotations

import socket
from collections.abc import Iterable
from functools import cache
from typing import Final

import msgspec

from gateway.api.connections.proposal import Proposal, RunningConnection
from gateway.api.connections.secret_guard import settings_digest
from gateway.config.models import Link
from gateway.config.site import DeviceSpec, Site
from gateway.core.contracts.connection_test import Claim, Connection, Steps
from gateway.core.health.components import ComponentState

_ANY_ADDRESS: Final = frozenset({"0.0.0.0", "::"})  # noqa: S104 - compared, not bound


def claims_of(connection: Connection, site: Site) -> tuple[Claim, ...]:
    """Return the resources that a connection cannot share. See `Tester.claims`."""
    model = connection.model
    if connection.tester.claims is not None:
        return tuple(connection.tester.claims(model, site))
    wire = model.wire() if isinstance(model, Link) else None
    return (Claim(f"entry {connection.path}") if wire is None else Claim.of_wire(wire),)


def live_holder(connection: Connection, site: Site, proposal: Proposal) -> RunningConnection | None:
    """Return the running connection that opening this one could displace, or None.

    A network connection that is down holds nothing, so other settings for it can be tried. With the same
    settings it could reconnect during the test, so it still counts. Blocks, because it resolves host names.
    """
    claims, settings = claims_of(connection, site), settings_digest(connection.model)
    addresses = cache(_addresses)

    def conflicts(mine: Claim, theirs: Claim) -> bool:
        if mine.resource != theirs.resource:
            return False
        if mine.host == theirs.host or (mine.is_local and _ANY_ADDRESS & {mine.host, theirs.host}):
            return True
        return bool(addresses(mine.host) & addresses(theirs.host))

    for running in sorted(proposal.running, key=lambda running: running.path != connection.path):
        is_free = running.is_unused or (running.state is ComponentState.DOWN and running.settings != settings)
        held = [claim for claim in running.claims if claim.is_local or not is_free]
        if proposal.shares_login and running.path != connection.path:
            held = [claim for claim in held if not claim.is_login]
        if any(conflicts(mine, theirs) for theirs in held for mine in claims):
            return running
    return None


def can_share_login(connection: Connection, site: Site, proposal: Proposal) -> bool:
    """Return whether a connection that has a holder could be opened with `Proposal.shares_login`. Blocks."""
    return live_holder(connection, site, msgspec.structs.replace(proposal, shares_login=True)) is None


def conflict_reason(connection: Connection, site: Site, holder: RunningConnection) -> str:
    """Return the `Claim.reason` of a resource that both connections need, or an empty string."""
    held = {claim.resource for claim in holder.claims}
    return next(
        (claim.reason for claim in claims_of(connection, site) if claim.reason and claim.resource in held), ""
    )


def _addresses(host: str) -> frozenset[str]:
    try:
        found = socket.getaddrinfo(host, None, type=socket.SOCK_STREAM)
    except (OSError, UnicodeError):  # the test reports a name that cannot be resolved
        return frozenset()
    addresses = {str(address[0]).removeprefix("::ffff:") for *_, address in found}
    return frozenset(addresses | ({"127.0.0.1", "::1"} if addresses & _ANY_ADDRESS else set()))


def report_live(connection: Connection, site: Site, holder: RunningConnection, steps: Steps) -> None:
    """Record the holder's state as the result of a test, as far as it applies to the tested settings."""
    steps.begin("Running connection")
    prefix = f"the running {holder.label} uses this connection, so no second one was opened"
    reason = conflict_reason(connection, site, holder)
    if reason and holder.settings != settings_digest(connection.model):
        prefix = f"the running {holder.label} {reason}, so no connection was opened"
    state = "up" if holder.state is ComponentState.OK else holder.state.value
    status = f"it is {state}" + (f": {holder.reason}" if holder.reason else "")
    if holder.settings != settings_digest(connection.model):
        steps.skipped(f"{prefix}; with its own settings {status}. Apply the change to try the new settings")
    elif holder.state is ComponentState.OK:
        steps.passed(f"{prefix}; {status}")
        _report_devices(connection.devices, holder, steps)
    elif holder.state.is_problem:
        steps.failed(f"{prefix}; {status}")
    else:
        steps.skipped(f"{prefix}; {status}")


def _report_devices(devices: Iterable[DeviceSpec], holder: RunningConnection, steps: Steps) -> None:
    for device in devices:
        steps.begin(f"Device {device.name}")
        running = holder.devices.get(device.name)
        if running is None or running.settings != settings_digest(device.model):
            steps.skipped("the running link does not have these settings yet: apply the change to try them")
        elif running.state == "ok":
            steps.passed("it responds on the running link")
        elif running.state == "unknown":
            steps.skipped(running.reason or "the running link has not read it yet")
        else:
            problem = "does not respond" if running.state == "demoted" else "is missing some values"
            steps.failed(f"it {problem}" + (f": {running.reason}" if running.reason else ""))
