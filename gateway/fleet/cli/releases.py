"""Commands for the releases on a gateway, and for sealed images."""

from __future__ import annotations

import getpass
import time
from typing import TYPE_CHECKING, Final

import click

from gateway.terminal.json_output import emit, json_option
from gateway.terminal.parameters import parse_duration_ns
from gateway.terminal.text import echo

if TYPE_CHECKING:
    from gateway.fleet.locations import Locations


@click.group(short_help="Manage the releases on this gateway.")
def release() -> None:
    """Manage the releases in /opt/edge-gateway.

    A gateway has releases there once it has joined a fleet.
    """


@release.command(short_help="Show and verify the running release.")
@json_option
def status() -> None:
    """Show and verify the running release.

    Also shows whether it is on probation. Exits with 1 if its files differ from the signed ones.
    """
    from gateway.fleet.releases.overview import overview

    releases = overview(_locations())
    lines = releases.lines or (("release", "none: the gateway runs as originally installed"),)
    emit(
        {
            "version": releases.version,
            "current": releases.state.current,
            "last_good": releases.state.last_good,
            "previous": releases.state.previous,
            "is_on_probation": releases.state.is_on_probation,
            "starts": releases.state.starts,
            "rollback_reason": releases.state.returned,
            "problems": [{"problem": problem, "fix": remedy} for problem, remedy in releases.findings],
        },
        *(f"{heading:<9} {text}" for heading, text in lines),
        *(f"wrong     {problem}\ndo        {remedy}" for problem, remedy in releases.findings),
    )
    raise SystemExit(1 if releases.findings else 0)


@release.command(short_help="Make the Debian package the current release.")
def adopt() -> None:
    """Make the Debian package the current release.

    Its files, with the drivers in use, also become the last good release. This runs when the package is
    installed. Programs switch to the release when the gateway restarts.
    """
    from gateway.fleet.releases.releases import Releases

    releases = Releases(_locations())
    adopted = releases.adopt()
    releases.collect()
    echo(f"package version {releases.describe(adopted).version} is now the current release ({adopted[:12]})")


@release.command("allow-unsigned", short_help="Temporarily allow unsigned code, for testing.")
@click.option("--for", "duration", default="1h", show_default=True, help="How long to allow it, at most 7d.")
@click.option("--by", envvar="SUDO_USER", default="", help="Your name, for the log. Default: your login.")
def allow(duration: str, by: str) -> None:
    """Temporarily allow unsigned code, for testing.

    Programs then start even if files of the release were changed, added or removed.
    """
    from gateway.fleet.releases.allowance import allow_unsigned

    allow_unsigned(
        _locations(),
        by=by or getpass.getuser(),
        now_s=time.time(),
        for_s=parse_duration_ns(duration, "--for") / 1e9,
    )
    echo(f"unsigned code may start for {duration}; this is shown in the log and by `gateway service status`")


@release.command("forbid-unsigned", short_help="Stop allowing unsigned code.")
def forbid() -> None:
    """Allow only signed code to start.

    Programs that are already running continue until they are restarted.
    """
    from gateway.fleet.releases.allowance import forbid_unsigned

    forbid_unsigned(_locations())
    echo("only signed code may start from now on")


@click.group(short_help="Confirm or reject RAUC images by gateway health.")
def rauc() -> None:
    """Commands for systems that RAUC updates as an image."""


@rauc.command(short_help="Record the gateway's health (RAUC pre-install).")
@click.option(
    "--bootname", envvar="RAUC_CURRENT_BOOTNAME", required=True, help="Boot name of the running slot."
)
def prepare(bootname: str) -> None:
    """Record the gateway's health before a RAUC update.

    This is RAUC's pre-install handler, which runs before the other slot is written. It exits with 1, which
    aborts the installation, if now is a bad time to update.
    """
    from gateway.fleet.releases.rauc import SealedImage

    SealedImage(_locations()).prepare(bootname)


@rauc.command(short_help="Mark the running slot as good or bad.")
@click.option("--watch", default="10m", show_default=True, help="How long a new image must stay healthy.")
@click.option(
    "--patience", default="5m", show_default=True, help="How long a new image may take to become healthy."
)
def confirm(watch: str, patience: str) -> None:
    """Mark the running slot as good or bad.

    A new image is marked good only once the gateway is as healthy as before the update. Otherwise the slot is
    marked bad, the command exits with 3, and its systemd unit reboots the machine.
    """
    from gateway.fleet.releases.rauc import SealedImage

    failure = SealedImage(_locations()).confirm(
        healthy_s=parse_duration_ns(watch, "--watch") / 1e9,
        patience_s=parse_duration_ns(patience, "--patience") / 1e9,
    )
    echo(f"slot marked bad: {failure}" if failure else "slot marked good")
    raise SystemExit(3 if failure else 0)


def _locations() -> Locations:
    from gateway.fleet.locations import Locations

    return Locations()


COMMANDS: Final[tuple[click.Command, ...]] = (release, rauc)
