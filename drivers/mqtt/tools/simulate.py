"""`gateway simulate mqtt`: the command line. `simulated_site` does the work."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import click

from gateway.terminal.options import DURATION, SOURCE_DIRECTORY, STOP_AFTER


@click.command("mqtt", short_help="Simulate the MQTT devices of a configuration, and their broker.")
@SOURCE_DIRECTORY
@click.option("--link", metavar="NAME", help="Simulate only this link.")
@click.option(
    "--every", "every_ns", type=DURATION, default="1s", show_default=True, help="How often devices publish."
)
@click.option(
    "--seed", type=int, default=0, show_default=True, help="Random seed. Another number gives other values."
)
@STOP_AFTER
def simulate(source: Path, **options: Any) -> None:
    """Simulate every MQTT device of a configuration, with changing values. Commands take effect.

    Each link's `url` must be on this machine, such as mqtt://127.0.0.1:1883. If no broker listens there, the
    simulator starts a small one. A topic with wildcards gets three devices.

    \b
    Prints `listening on …` for each link once others can connect.
    While it runs, it accepts these lines on standard input:
      set cold-room/temperature 9.5    set a value
      release cold-room/temperature    let it change again
    """
    from drivers.mqtt.tools.simulated_site import run_devices

    run_devices(source, **options)
