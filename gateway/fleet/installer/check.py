"""`python -m gateway.fleet.installer.check`: validates a configuration with a particular release.

It runs as the gateway's user, with the interpreter of the release that is going to run. It reads a
`CheckRequest`
from standard input and writes a `CheckResult` to standard output, both as JSON. Different releases exchange
these structures, so fields may only be added.
"""

from __future__ import annotations

import hashlib
import importlib
import os
import sys
from pathlib import Path
from typing import TYPE_CHECKING, Final

import msgspec

from gateway.cluster.config import ClusterSection
from gateway.cluster.settings.cache import CacheSection
from gateway.core.changes.change_plan import Plan, unchecked
from gateway.core.errors import GatewayError
from gateway.core.oldest_peer import OLDEST_PEER, is_too_old
from gateway.fleet.config import FleetSpec

if TYPE_CHECKING:
    from gateway.config.site import Site
    from gateway.pipeline.plan.compiled import CompiledSite

# A release that cannot import these modules could never install another update.
_UPDATE_MODULES: Final = ("gateway.fleet.installer.installer", "gateway.fleet.trust.client")


class CheckRequest(msgspec.Struct, frozen=True, kw_only=True):
    """The input of a configuration check. All paths are absolute."""

    configuration: str
    state: str
    maps: str = ""  # a folder of maps whose test cases are run too
    firmware_folder: str = ""  # list the boards that get their images from this folder
    images: str = ""  # a folder with the new images for those boards
    needs_plan: bool = False  # request the change plan from the running gateway


class Board(msgspec.Struct, frozen=True, kw_only=True):
    """A device that will receive new firmware."""

    device: str
    version: str  # version of the new image, as the device will report it
    image_hash: str = ""  # in hex; empty if the driver does not identify images by hash


class CheckResult(msgspec.Struct, frozen=True, kw_only=True):
    """The result of a configuration check. With `errors`, only `release` and `missing` are valid."""

    release: str  # software version
    errors: tuple[str, ...] = ()  # as `gateway check` prints them
    missing: tuple[str, ...] = ()  # the maps and drivers whose absence may explain the errors
    left_out: tuple[str, ...] = ()  # components that would not run because their driver is missing
    version: str = ""  # configuration version
    time_zone: str | None = None
    at_start: str = ""  # digest of the settings that need a restart to take effect
    journal_directory: str | None = None  # as configured, empty for the default; None if unknown
    idle_uplinks: tuple[str, ...] = ()  # uplinks that no `publish` rule refers to
    has_fleet_section: bool = False
    keeps_fleet: bool = False
    takes_sticks: bool = True
    keeps_local_changes: bool = False
    boards: tuple[Board, ...] = ()
    plan: Plan = ()


def run_check(request: CheckRequest) -> CheckResult:
    """Check the configuration and return the result. Contacts no device and writes no files."""
    from gateway.aio.host.software_version import software_version
    from gateway.config.load import ConfigErrors, check
    from gateway.pipeline.maps.folder import check_map_folder, missing_drivers
    from gateway.pipeline.plan.compiled import compile_site
    from gateway.pipeline.plan.kinds import kinds

    for module in _UPDATE_MODULES:
        importlib.import_module(module)
    if is_too_old(version := _installed_version(Path(request.state))):
        error = (
            f"this gateway runs {version}, but an update through the fleet needs {OLDEST_PEER}: roll out "
            f"{OLDEST_PEER} first, or install this release's package or wheel on the gateway"
        )
        return CheckResult(release=software_version(), errors=(error,))
    installed = kinds(state=Path(request.state))
    report = check(Path(request.configuration), installed)
    errors, missing = list(report.errors), report.missing
    if request.maps and (map_errors := list(check_map_folder(Path(request.maps)))):
        errors += [error for error in map_errors if error not in errors]
        # no configuration can correct an error in the maps themselves
        missing = tuple(f"driver {name}" for name in missing_drivers(Path(request.maps), installed.drivers))
    site = report.site
    boards: tuple[Board, ...] = ()
    plan: Plan = ()
    try:
        if site is not None:
            compiled = compile_site(site)
            boards = _boards(compiled, request)
            plan = _plan(compiled, Path(request.state)) if request.needs_plan else ()
    except ConfigErrors as failure:
        errors += failure.errors
    if site is None or errors:
        return CheckResult(release=software_version(), errors=tuple(errors), missing=missing)
    fleet = None if (spec := site.section(FleetSpec)) is None else spec.section
    return CheckResult(
        release=software_version(),
        left_out=report.left_out,
        version=site.version,
        time_zone=site.time_zone,
        at_start=_restart_settings_digest(site),
        journal_directory=(site.journal.directory or "").replace(str(site.directory), "."),
        idle_uplinks=tuple(sorted(site.uplinks.keys() - {rule.uplink for rule in site.publish})),
        has_fleet_section=fleet is not None,
        keeps_fleet=fleet is not None and fleet.server is not None,
        takes_sticks=fleet is None or fleet.stick != "never",
        keeps_local_changes=fleet is not None and fleet.local_changes == "wait",
        boards=boards,
        plan=plan,
    )


def _installed_version(state: Path) -> str:
    """Return the version of the installer that runs this check, which its request does not name.

    That is the last good release if the fleet manages the releases, and otherwise the running gateway's.
    """
    from gateway.fleet.locations import Locations
    from gateway.fleet.releases.releases import Releases
    from gateway.terminal.control_client import running_version

    releases = Releases(Locations.from_state_dir(state))
    if releases.release_of(os.getpid()) is not None and (last_good := releases.state().last_good):
        return releases.describe(last_good).version
    return running_version(state)


def _plan(compiled: CompiledSite, state: Path) -> Plan:
    """Return the change plan. Without it, the gateway still protects its state at the reload or start."""
    from gateway.terminal.plan_client import request_plan

    try:
        return request_plan(compiled, state)
    except GatewayError as error:
        return (unchecked("stored state", error),)


def _restart_settings_digest(site: Site) -> str:
    """Return a digest of the sections that a reload may not apply completely without a restart."""
    sections = (
        site.name,
        site.site,
        site.http,
        site.journal,
        site.section(ClusterSection),
        site.section(CacheSection),
    )
    text = repr(sections)
    # these paths differ between checks
    for copy in (str(site.directory), os.environ.get("CREDENTIALS_DIRECTORY", "")):
        text = text.replace(copy, "")
    return hashlib.sha256(text.encode()).hexdigest()


def _boards(compiled: CompiledSite, request: CheckRequest) -> tuple[Board, ...]:
    """Return the boards that use the firmware folder. Raises `ConfigErrors` if no image fits one of them."""
    from gateway.config.load import ConfigErrors
    from gateway.core.contracts.firmware import FirmwareLink, HashedFirmwareLink

    boards = []
    for link in compiled.links.values() if request.images else ():
        if isinstance(link, FirmwareLink) and Path(link.firmware_folder) == Path(request.firmware_folder):
            try:
                version = link.firmware_version_in(request.images)
                digest = link.firmware_hash_in(request.images) if isinstance(link, HashedFirmwareLink) else ""
                boards.append(Board(device=link.board_name, version=version, image_hash=digest))
            except ValueError as error:
                raise ConfigErrors([f"device {link.board_name}: {error}"]) from None
    return tuple(boards)


if __name__ == "__main__":
    sys.stdout.buffer.write(
        msgspec.json.encode(run_check(msgspec.json.decode(sys.stdin.buffer.read(), type=CheckRequest)))
    )
