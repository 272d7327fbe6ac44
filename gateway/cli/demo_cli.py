"""`gateway demo` on the command line."""

from __future__ import annotations

import click

from gateway.cli.parameters import parse_duration_ns


@click.command(short_help="Run a simulated plant, a broker and the gateway between them.")
@click.option("--for", "duration", metavar="DURATION", help="End after this time, such as 20s.")
@click.option(
    "--broker",
    type=click.Choice(["mosquitto", "iotcore"]),
    help="Which broker. Default: mosquitto if it is installed, otherwise the embedded one.",
)
def demo(duration: str | None, broker: str | None) -> None:
    """Run a simulated plant, a broker and the gateway between them, and show a live table."""
    from gateway.demo.broker import BrokerKind
    from gateway.demo.run import demo as run_demo

    kind = None if broker is None else BrokerKind(broker)
    raise SystemExit(run_demo(None if duration is None else parse_duration_ns(duration) / 1e9, broker=kind))
