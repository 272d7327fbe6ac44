"""Commands for the releases on a gateway, and for sealed images."""

from __future__ import annotations

import getpass
import time
from typing import TYPE_CHECKING, Final

import click

from gateway.terminal.text import echo

if TYPE_CHECKING:
    from gateway.fleet.locations import Locations


@click.group(short_help="Show the releases on this gateway; allow unsigned code for a test.")
def release() -> None:
    """The releases in /opt/edge-gateway. A gateway has them once it has joined a fleet."""


@release.command(short_help="Show which release runs, and verify it.")
def status() -> None:
    """Show which release runs and whether it is on trial. Exit 1 if its files are not the signed ones."""
    from gateway.fleet.releases.overview import overview

    found = overview(_locations())
    for heading, text in found.lines or (("release", "none: the gateway runs as it was installed"),):
        echo(f"{heading:<9} {text}")
    for wrong, do in found.findings:
        echo(f"wrong     {wrong}\ndo        {do}")
    raise SystemExit(1 if found.findings else 0)


@release.command(short_help="Make the Debian package's files the current release.")
def adopt() -> None:
    """Make the Debian package's files the current and last good release, with the drivers in use.

    Installing the package does this. Programs change over when the gateway starts again.
    """
    from gateway.fleet.releases.releases import Releases

    releases = Releases(_locations())
    adopted = releases.adopt()
    releases.collect()
    echo(
        f"the package's version {releases.describe(adopted).version} is the current release ({adopted[:12]})"
    )


@release.command("allow-unsigned", short_help="Let code that nobody signed run, for a test.")
@click.option("--for", "duration", default="1h", show_default=True, help="How long, at most 7d.")
@click.option("--by", envvar="SUDO_USER", default="", help="Your name, for the log. Default: your login.")
def allow(duration: str, by: str) -> None:
    """Let programs start although files of the release were altered, added or removed."""
    from gateway.fleet.releases.allowance import allow_unsigned

    allow_unsigned(_locations(), by=by or getpass.getuser(), now_s=time.time(), for_s=_seconds(duration))
    echo(f"code that nobody signed may start for {duration}; the log and `gateway service status` say so")


@release.command("forbid-unsigned", short_help="End such a test.")
def forbid() -> None:
    """Let only signed code start. Programs that run already go on until they are restarted."""
    from gateway.fleet.releases.allowance import forbid_unsigned

    forbid_unsigned(_locations())
    echo("only signed code starts from now on")


@click.group(short_help="Let the gateway's health decide about sealed images of RAUC.")
def rauc() -> None:
    """For systems that RAUC updates as a whole."""


@rauc.command(short_help="RAUC's pre-install handler.")
@click.option("--bootname", envvar="RAUC_CURRENT_BOOTNAME", required=True, help="Of the slot that runs.")
def prepare(bootname: str) -> None:
    """Note what works before RAUC writes the other slot. Exit 1, which stops RAUC, if it is a bad moment."""
    from gateway.fleet.releases.rauc import SealedImage

    SealedImage(_locations()).prepare(bootname)


@rauc.command(short_help="Mark the slot that runs as good or bad.")
@click.option("--watch", default="10m", show_default=True, help="How long a new image must be healthy.")
@click.option("--patience", default="5m", show_default=True, help="How long it may take to become so.")
def confirm(watch: str, patience: str) -> None:
    """Mark the slot that runs as good; a new image only once the gateway is as healthy as before.

    Otherwise it marks the slot as bad and exits with 3, and its unit restarts the machine.
    """
    from gateway.fleet.releases.rauc import SealedImage

    fault = SealedImage(_locations()).confirm(healthy_s=_seconds(watch), patience_s=_seconds(patience))
    echo(f"the slot is marked bad: {fault}" if fault else "the slot is marked good")
    raise SystemExit(3 if fault else 0)


def _locations() -> Locations:
    from gateway.fleet.locations import Locations

    return Locations()


def _seconds(text: str) -> float:
    from pydantic_core import PydanticCustomError

    from gateway.config.values import duration_ns

    try:
        return duration_ns(text) / 1e9
    except PydanticCustomError as error:
        raise click.BadParameter(error.message()) from None


COMMANDS: Final[tuple[click.Command, ...]] = (release, rauc)
