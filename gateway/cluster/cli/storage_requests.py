"""Requests to the storage platform through the running gateway, for the commands of this package."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import TYPE_CHECKING, Final

import msgspec

from gateway.core.errors import GatewayError
from gateway.terminal.access_audit import who
from gateway.terminal.control_client import Refused, call
from gateway.terminal.text import table

if TYPE_CHECKING:
    from gateway.api.management.wire import SiteState

TIMEOUT_S: Final = 45.0  # longer than the gateway waits for the service, so that its error is shown
_NOT_SERVED: Final = 405  # what a gateway says to a change of something that it does not have
PATH: Final = "/sites"
_NO_SECTION: Final = "this gateway knows no other sites: there is no section `sites` in its configuration"


def ask_storage(method: str, path: str, state: Path | None, body: object = None, *, missing: str) -> bytes:
    """What it says. `path`: behind /v1. `missing`: what people are told where the gateway has no such thing.

    Raises `GatewayError`.
    """
    fields = {"by": who(), **({} if body is None else {"body": msgspec.json.encode(body).decode()})}
    try:
        return call(method, f"/v1{path}", state, fields, timeout_s=TIMEOUT_S)
    except Refused as refused:
        if refused.code == _NOT_SERVED or str(refused).startswith("nothing at "):
            raise GatewayError(missing) from None
        raise


def ask(method: str, path: str, state: Path | None, body: object = None) -> bytes:
    """What the member says that speaks for the site. `path`: behind /v1/sites. Raises `GatewayError`."""
    return ask_storage(method, f"{PATH}{path}", state, body, missing=_NO_SECTION)


def show(state: Path | None) -> Iterator[str]:
    """This site, and a line for each other one."""
    from gateway.api.management.wire import SitesState
    from gateway.config.values import duration_text
    from gateway.core.clock import NS_PER_S

    found = msgspec.json.decode(ask("GET", "", state), type=SitesState)
    if not found.own:
        raise GatewayError(_NO_SECTION)
    yield f"{found.own}: {f'member {found.speaker} speaks' if found.speaker else 'nobody speaks'} for it"
    yield ""
    yield from table([("site", "line", "round trip", "speed", "state"), *map(_row, found.others)])
    for site in found.others:
        for lag in site.lags:
            since = duration_text(int(lag.oldest_s) * NS_PER_S)
            paused = ": paused by a policy" if lag.is_paused else ""
            yield f"{site.name} lacks {lag.keys} changed keys of {lag.match}, the oldest for {since}{paused}"
    for trouble in found.troubles:
        yield f"! {trouble}"


def _row(site: SiteState) -> tuple[str, ...]:
    from gateway.config.values import duration_text
    from gateway.core.clock import NS_PER_S

    since = duration_text(int(site.since_s) * NS_PER_S)
    if not site.is_reached:
        return site.name, "", "", "", f"not reached for {since}: {site.trouble}"
    trip = f"{site.round_trip_s * 1000:.0f} ms" if site.round_trip_s else ""
    speed = f"{site.bytes_per_s / 1000:.0f} kB/s" if site.bytes_per_s else ""
    return site.name, site.line, trip, speed, f"reached for {since}"
