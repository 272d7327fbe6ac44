"""The `gateway demo` and `gateway cluster demo` commands."""

from __future__ import annotations

import click

from gateway.terminal.parameters import parse_duration_ns


@click.command(short_help="Run a simulated plant, a broker and the gateway between them.")
@click.argument("which", metavar="[plant]", type=click.Choice(["plant"]), required=False)
@click.option("--for", "duration", metavar="DURATION", help="Stop after this time, such as 20s.")
@click.option(
    "--broker",
    type=click.Choice(["mosquitto", "iotcore"]),
    help="MQTT broker to use. Default: mosquitto if it is installed, otherwise the embedded broker.",
)
def demo(which: str | None, duration: str | None, broker: str | None) -> None:
    """Run a simulated plant, a broker and the gateway between them, and show a live table.

    `gateway demo` has a boiler, a tank and a meter. `gateway demo plant` has a device of every protocol, and
    checks every value and document: the exit code is 1 if one is wrong or missing. Press u to cut its uplink.
    Both run a temporary copy of their configuration, which you can edit in the console.
    """
    from gateway.features.demo.broker import BrokerKind

    if which is None:
        from gateway.features.demo.run import demo as run_demo
    else:
        from gateway.features.demo.whole_plant.run import run_whole_plant as run_demo  # type: ignore[assignment]  # called alike

    kind = None if broker is None else BrokerKind(broker)
    raise SystemExit(
        run_demo(None if duration is None else parse_duration_ns(duration, "--for") / 1e9, broker=kind)
    )


@click.command("demo", short_help="Run a local cluster and kill its leader.")
@click.option(
    "--for", "seconds", metavar="DURATION", help="Stop this long after the first write, such as 30s."
)
@click.option(
    "--algorithm",
    type=click.Choice(["raft", "paxos", "zab", "pbft"]),
    help="Consensus algorithm. Default: raft. With pbft, there are four gateways.",
)
@click.option("--doubting", is_flag=True, help="Four gateways that do not trust each other (pbft).")
@click.option("--sites", is_flag=True, help="Three sites show policies, a two-phase commit and a failover.")
def cluster_demo_command(seconds: str | None, algorithm: str | None, *, doubting: bool, sites: bool) -> None:
    """Run a local cluster and kill its leader.

    Three gateways share a store on this machine, and a live view shows how they recover.
    """
    from gateway.features.demo.cluster import SCENARIOS, cluster_demo

    if sites and (seconds or algorithm or doubting):
        raise click.UsageError("found --sites with another option, expected it alone: it ends by itself")
    if sites:
        from gateway.features.demo.sites import sites_demo

        raise SystemExit(sites_demo())
    if doubting and algorithm not in {None, "pbft"}:
        raise click.UsageError(f"found --doubting with --algorithm {algorithm}, expected it only with pbft")
    cast = SCENARIOS["pbft" if doubting else algorithm or "raft"]
    raise SystemExit(
        cluster_demo(None if seconds is None else parse_duration_ns(seconds, "--for") / 1e9, cast=cast)
    )


@click.command("demo")
def pair_demo_command() -> None:
    """Run a local pair and kill its active gateway.

    A subscriber counts the gaps and duplicates in a device's counter. The demo ends after about half a
    minute, with the exit status 1 if a value is missing.
    """
    from gateway.features.demo.pair import pair_demo

    raise SystemExit(pair_demo())
