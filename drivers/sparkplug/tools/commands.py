"""The commands `gateway probe sparkplug` and `gateway simulate sparkplug`."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import click

from gateway.terminal.json_output import json_option
from gateway.terminal.options import DURATION, FILE, SOURCE_DIRECTORY, STOP_AFTER


@click.command(short_help="Show the messages of Sparkplug edge nodes.")
@click.argument("source", metavar="[DIR LINK]", nargs=-1)
@click.option("--url", metavar="URL", help="The broker, instead of DIR LINK: mqtt://HOST[:PORT].")
@click.option("--username", metavar="NAME", help="User name at the broker.")
@click.option("--password-file", type=FILE, metavar="FILE", help="File with the password.")
@click.option("--ca", type=FILE, metavar="FILE", help="CA certificates that verify the broker.")
@click.option("--cert", type=FILE, metavar="FILE", help="Client certificate.")
@click.option("--key", "key_file", type=FILE, metavar="FILE", help="Private key of the client certificate.")
@click.option("--version", type=click.Choice(("3.1.1", "5")), help="MQTT version. Default: 5.")
@click.option("--node", metavar="GROUP/NODE", help="Show only this edge node.")
@click.option("--rebirth", is_flag=True, help="Request the births of --node, which name its metrics.")
@click.option("--for", "for_ns", type=DURATION, default="10s", show_default=True, help="How long to listen.")
@json_option
def probe(source: tuple[str, ...], node: str | None, for_ns: int, *, rebirth: bool, **options: Any) -> None:
    """Show the births, data and deaths of Sparkplug edge nodes.

    It uses a temporary session, so a running gateway misses nothing. It exits with 1 if nothing arrives.

    \b
      gateway probe sparkplug --url mqtt://10.0.0.2
      gateway probe sparkplug site plant --node north/edge1 --rebirth
    """
    from drivers.sparkplug.models import SparkplugLink
    from drivers.sparkplug.tools.probe import show_messages
    from gateway.aio.host.loop import run
    from gateway.kit.mqtt.link import link_problems
    from gateway.kit.probe.links import link_of_config, link_of_options
    from gateway.kit.sparkplug.wire.topics import Address, name_error

    address = None
    if node is not None:
        address = Address(*node.partition("/")[::2])
        if name_error(address.group) or name_error(address.node):
            raise click.UsageError(f"--node: found {node!r}, expected GROUP/NODE")
    elif rebirth:
        raise click.UsageError("--rebirth needs --node GROUP/NODE")
    if len(source) == 2 and not any(options.values()):
        link, _ = link_of_config(
            *source, SparkplugLink, lambda spec, _: (None, link_problems(spec)), what="Sparkplug link"
        )
    elif not source and options["url"]:
        link, _ = link_of_options(
            "sparkplug", options, SparkplugLink, lambda spec, _: (None, link_problems(spec))
        )
    else:
        raise click.UsageError("expected either DIR LINK (a link of the configuration in DIR) or --url")
    raise SystemExit(run(show_messages(link, address, asks_rebirth=rebirth, for_s=for_ns / 1e9)))


@click.command(short_help="Simulate Sparkplug edge nodes.")
@SOURCE_DIRECTORY
@STOP_AFTER
def simulate(source: Path, for_s: float | None) -> None:
    """Simulate the edge nodes that the configuration in DIR reads.

    They publish at the links' brokers, which must be on this machine. If no broker listens there, a small one
    is started. The nodes respond to rebirth requests and accept writes.
    """
    from drivers.sparkplug.tools.simulate import simulate_for
    from gateway.aio.host.loop import run
    from gateway.config.load import load
    from gateway.pipeline.plan.kinds import kinds

    run(simulate_for(load(source, kinds()), for_s))
