"""Finds a device in the user's draft, and decides which connection its browser may use. Everything blocks."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path

import msgspec

from gateway.api.connections.entries import find_connection
from gateway.api.connections.live import can_share_login, conflict_reason, live_holder
from gateway.api.connections.proposal import Proposal
from gateway.api.connections.secret_guard import retype_message, settings_digest, withheld_secrets
from gateway.api.management.browse.bodies import BrowseView
from gateway.api.management.browse.files import map_choices
from gateway.api.management.file_inspection import import_formats
from gateway.api.request import ApiError
from gateway.config.load import ConfigErrors, load
from gateway.config.site import DeviceSpec, Site
from gateway.core.clock import Clock
from gateway.core.contracts.browse import Browser, BrowseTarget
from gateway.core.driver import LinkDriver
from gateway.core.errors import ConfigError, GatewayError
from gateway.pipeline.plan.plugins import load_driver_part
from gateway.pipeline.plan.trial.staged_secrets import staged_kinds


class _LoginInUseError(ConfigError):
    """Another running entry has the same login, which the user may choose to share."""


class Prepared(msgspec.Struct, frozen=True, kw_only=True):
    """The description of a device, and its browser if it has one."""

    view: BrowseView
    site: Site
    browser: Browser | None = None
    wire: str = ""  # the connection that the browser opens itself


class RunningGateway(msgspec.Struct, frozen=True, kw_only=True):
    """The parts of the running gateway that a browser may need."""

    site: Site
    driver_of_link: Callable[[str], LinkDriver | None]
    clock: Clock


def load_proposal(proposal: Proposal, running: Site, files: ExitStack) -> Site:
    """Load a proposed configuration. `files` gets the files of typed secrets. Raises `ApiError`."""
    instead = {Path(file): data for file, data in proposal.instead.items()}
    kinds = files.enter_context(staged_kinds(Path(proposal.state), instead))
    try:
        return load(Path(proposal.main_file), kinds, before=running)
    except ConfigErrors as error:
        first = error.errors[0].removeprefix(f"{Path(proposal.main_file).parent}/")
        raise ApiError(422, f"correct the configuration first: {first}") from error


def prepare(name: str, proposal: Proposal, running: RunningGateway, files: ExitStack) -> Prepared:
    """Describe a device and create its browser. Raises `ApiError`.

    `files` gets the temporary files of typed secrets, which the browser needs until it is closed.
    """
    site = running.site
    if proposal.instead or name not in site.devices:
        site = load_proposal(proposal, site, files)
    if reason := site.skipped.get(("devices", name)):
        raise ApiError(409, f"{name} cannot be read: {reason}", field="device")
    device = site.devices.get(name)
    if device is None:
        raise ApiError(404, f"unknown device {name}", field="device")
    if device.link not in site.links:
        raise ApiError(409, f"{name} has no link: all its tags are calculated", field="device")
    view = BrowseView(
        driver=device.driver,
        peer=site.links[device.link].model.peer(),
        tags=list(device.tags),
        template=device.template or "",
        maps=map_choices(Path(proposal.main_file), device.driver),
        formats=import_formats(device.driver),
    )
    try:
        return _with_browser(view, device, site, proposal, running)
    except GatewayError as error:
        can_share = isinstance(error, _LoginInUseError)
        return Prepared(
            site=site, view=msgspec.structs.replace(view, unavailable=str(error), can_share_login=can_share)
        )


def _with_browser(
    view: BrowseView, device: DeviceSpec, site: Site, proposal: Proposal, running: RunningGateway
) -> Prepared:
    make_browser = load_driver_part(device.driver, lambda plugin: plugin.browse())
    if make_browser is None:
        raise ConfigError(f"the driver {device.driver} cannot list a device's values")
    link, live_link = site.links[device.link], _live_link(device, site, proposal, running.site)
    live = running.driver_of_link(live_link) if live_link else None
    if live_link and live is None:  # a connection of its own could displace the link when that starts
        raise ConfigError(f"link {live_link} is not running at the moment")
    browser = make_browser(
        BrowseTarget(
            link=link, device=device.as_read(), live=live, clock=running.clock, state=Path(proposal.state)
        )
    )
    return Prepared(
        view=msgspec.structs.replace(
            view, live_link=live_link, parameters=tuple(browser.parameters), can_filter=browser.can_filter
        ),
        site=site,
        browser=browser,
        wire="" if live_link else link.model.wire() or "",
    )


def _live_link(device: DeviceSpec, site: Site, proposal: Proposal, running: Site) -> str:
    """Return the running link to use, or "" if the browser may connect itself. Raises `ConfigError`."""
    connection = find_connection(site, ("devices", device.name))
    assert connection is not None  # the device has a link
    if (holder := live_holder(connection, site, proposal)) is not None:
        link = running.links.get(str(holder.path[-1])) if holder.path[0] == "links" else None
        if link is None or link.is_server or link.driver != device.driver:
            reason = conflict_reason(connection, site, holder) or "uses this connection for something else"
            kind = _LoginInUseError if can_share_login(connection, site, proposal) else ConfigError
            raise kind(f"the running {holder.label} {reason}")
        return link.name
    same_name = running.links.get(device.link)
    if same_name is not None and settings_digest(same_name.model) == settings_digest(connection.model):
        return same_name.name
    if keys := withheld_secrets(connection, proposal):
        raise ConfigError(retype_message(keys))
    return ""
