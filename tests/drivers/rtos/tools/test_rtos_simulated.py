"""A board simulated from a configuration has everything that the tags refer to."""

import asyncio

import pytest

from drivers.rtos.assemble import compile_link
from drivers.rtos.substitute import Substitute
from drivers.rtos.tools.simulate import execute, make_board
from gateway.config.load import load
from gateway.core import quality as q
from gateway.core.errors import ConfigError
from gateway.pipeline.plan.kinds import kinds
from tests.aio.memory import LoopClock
from tests.support.virtual_time import run

SITE = """
version: 1
gateway: {name: gw}
links:
  board: {driver: rtos, host: 10.0.0.40}
devices:
  boiler:
    link: board
    fallback: simulated
    tags:
      temperature: {at: "point:temperature", unit: °C, range: [0, 100]}
      door:        {at: "point:door", type: bool}
      load:        {at: "task:control.load"}
      heap:        {at: "heap:main.free"}
      pool:        {at: "pool:messages.free"}
      pulses:      {at: "interrupt:timer.count"}
      late:        {at: "job:control.can_be_late"}
      worst:       {at: "job:control.worst"}
      wait:        {at: "lock:bus.longest_wait"}
      starts:      {at: "statistic:motor.starts"}
      uptime:      {at: "board:uptime"}
      version:     {at: "firmware:version"}
"""


@pytest.fixture
def site(tmp_path):
    (tmp_path / "gateway.yaml").write_text(SITE)
    return tmp_path


def test_each_tag_has_substituted_value(site):
    config = load(site, kinds())
    parts = compile_link(config.links["board"], config.devices_of("board"), config.scans)
    ((_, addresses),) = parts.addresses.items()

    async def main():
        substitute = Substitute(parts, LoopClock())
        task = asyncio.create_task(substitute.keep())
        await substitute.read(addresses)  # a load needs two samples
        await asyncio.sleep(5)
        figures = dict(zip(map(str, addresses), await substitute.read(addresses), strict=True))
        task.cancel()
        await asyncio.wait([task])
        return figures

    figures = run(main())
    assert {
        name: figure for name, figure in figures.items() if figure.quality != q.UNCERTAIN | q.SUBSTITUTED
    } == {}
    assert 0 <= figures["point:temperature"].value <= 100
    assert figures["job:control.can_be_late"].value is False
    assert 0 < figures["job:control.worst"].value < 8
    assert figures["interrupt:timer.count"].value > 100


def test_interactive_simulation_commands(site, capsys):
    board = make_board(site, None, None)
    assert "control" in {task.plan.name for task in board.kernel.tasks}
    with pytest.raises(ConfigError, match="--link: found 'other', expected board"):
        make_board(site, "other", None)
    for line in ("fault hang", "fault none", "clear", "dance"):
        execute(line, board, lambda: None)
    lines = capsys.readouterr().out.splitlines()
    assert lines[0].startswith("hang: the highest-priority job hangs")
    assert lines[1:] == [
        "found 'fault none', expected fault overrun, inversion, hang, silent",
        "all faults cleared",
        "found 'dance', expected fault NAME · clear · quit",
    ]
