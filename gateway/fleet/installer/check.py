"""`python -m gateway.fleet.installer.check`: what one release makes of one configuration.

It runs as the gateway's user, and by the release that is to run. `Question` comes on the standard input and
`CheckResult` goes to the standard output, as JSON. Releases of two versions meet here: fields are only added.
"""

from __future__ import annotations

import hashlib
import importlib
import os
import sys
from pathlib import Path
from typing import TYPE_CHECKING, Final

import msgspec

from gateway.cluster.cache.config import CacheSection
from gateway.cluster.config import ClusterSection
from gateway.fleet.config import FleetSpec

if TYPE_CHECKING:
    from gateway.config.site import Site
    from gateway.pipeline.plan.compiled import Compiled

# A release in which these do not load would be the last one that the gateway takes.
_OF_NEXT_UPDATE: Final = ("gateway.fleet.installer.installer", "gateway.fleet.trust.client")


class Question(msgspec.Struct, frozen=True, kw_only=True):
    """All paths are absolute."""

    configuration: str
    state: str
    maps: str = ""  # a folder: the cases of its maps are run too
    firmware_folder: str = ""  # the boards that take their images from here are asked for
    images: str = ""  # a folder with what they are to get


class Board(msgspec.Struct, frozen=True, kw_only=True):
    """A device that is to get new firmware."""

    device: str
    version: str  # of its image, as it will tell it


class CheckResult(msgspec.Struct, frozen=True, kw_only=True):
    """With `errors`, only `release` is known."""

    release: str  # the version of the software
    errors: tuple[str, ...] = ()  # as `gateway check` prints them
    left_out: tuple[str, ...] = ()  # parts that would not run, as their driver is missing
    version: str = ""  # of the configuration
    time_zone: str | None = None
    at_start: str = ""  # a digest of what a reload does not take over
    journal_directory: str | None = None  # as configured, empty for the default; None if unknown
    idle_uplinks: tuple[str, ...] = ()  # that no rule of `publish` names
    has_fleet_section: bool = False
    keeps_fleet: bool = False
    takes_sticks: bool = True
    boards: tuple[Board, ...] = ()


def answer(question: Question) -> CheckResult:
    """Opens no connection and writes nothing."""
    from gateway.config.load import ConfigErrors, check
    from gateway.pipeline.maps.folder import faults_of_maps
    from gateway.pipeline.plan.compiled import compile_site
    from gateway.pipeline.plan.kinds import kinds
    from gateway.pipeline.status.own_version import own_version

    for module in _OF_NEXT_UPDATE:
        importlib.import_module(module)
    report = check(Path(question.configuration), kinds(state=Path(question.state)))
    errors = list(report.errors)
    if question.maps:
        errors += [fault for fault in faults_of_maps(Path(question.maps)) if fault not in errors]
    site = report.site
    boards: tuple[Board, ...] = ()
    try:
        if site is not None:
            boards = _boards(compile_site(site), question)
    except ConfigErrors as found:
        errors += found.errors
    if site is None or errors:
        return CheckResult(release=own_version(), errors=tuple(errors))
    fleet = None if (spec := site.section(FleetSpec)) is None else spec.section
    return CheckResult(
        release=own_version(),
        left_out=report.left_out,
        version=site.version,
        time_zone=site.time_zone,
        at_start=_at_start(site),
        journal_directory=(site.journal.directory or "").replace(str(site.directory), "."),
        idle_uplinks=tuple(sorted(site.uplinks.keys() - {rule.uplink for rule in site.publish})),
        has_fleet_section=fleet is not None,
        keeps_fleet=fleet is not None and fleet.server is not None,
        takes_sticks=fleet is None or fleet.stick != "never",
        boards=boards,
    )


def _at_start(site: Site) -> str:
    """Of the sections of which a reload may leave a part to the next start."""
    sections = (
        site.name,
        site.site,
        site.http,
        site.journal,
        site.section(ClusterSection),
        site.section(CacheSection),
    )
    text = repr(sections)
    for copy in (str(site.directory), os.environ.get("CREDENTIALS_DIRECTORY", "")):  # others for each check
        text = text.replace(copy, "")
    return hashlib.sha256(text.encode()).hexdigest()


def _boards(compiled: Compiled, question: Question) -> tuple[Board, ...]:
    """Raises `ConfigErrors` where one cannot take any of the images."""
    from gateway.config.load import ConfigErrors
    from gateway.core.firmware import FirmwareLink

    boards = []
    for link in compiled.links.values() if question.images else ():
        if isinstance(link, FirmwareLink) and Path(link.firmware_folder) == Path(question.firmware_folder):
            try:
                boards.append(
                    Board(device=link.board_name, version=link.firmware_version_in(question.images))
                )
            except ValueError as fault:
                raise ConfigErrors([f"device {link.board_name}: {fault}"]) from None
    return tuple(boards)


if __name__ == "__main__":
    sys.stdout.buffer.write(
        msgspec.json.encode(answer(msgspec.json.decode(sys.stdin.buffer.read(), type=Question)))
    )
