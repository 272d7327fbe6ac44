"""The simulated board that a configuration describes has everything that its tags name."""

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
from tests.virtual_time import run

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


def test_each_tag_has_a_value_that_is_never_good(site):
    found = load(site, kinds())
    parts = compile_link(found.links["board"], found.devices_of("board"), found.scans)
    ((_, addresses),) = parts.addresses.items()

    async def main():
        substitute = Substitute(parts, LoopClock())
        keeper = asyncio.create_task(substitute.keep())
        await substitute.read(addresses)  # a load is a difference
        await asyncio.sleep(5)
        figures = dict(zip(map(str, addresses), await substitute.read(addresses), strict=True))
        keeper.cancel()
        await asyncio.wait([keeper])
        return figures

    figures = run(main())
    assert {name: one for name, one in figures.items() if one.quality != q.UNCERTAIN | q.SUBSTITUTED} == {}
    assert 0 <= figures["point:temperature"].value <= 100
    assert figures["job:control.can_be_late"].value is False
    assert 0 < figures["job:control.worst"].value < 8
    assert figures["interrupt:timer.count"].value > 100


def test_it_is_simulated_by_hand_too(site, capsys):
    board = make_board(site, None, None)
    assert "control" in {task.plan.name for task in board.kernel.tasks}
    with pytest.raises(ConfigError, match="--link: found 'other', expected board"):
        make_board(site, "other", None)
    for line in ("fault hang", "fault none", "clear", "dance"):
        execute(line, board, lambda: None)
    said = capsys.readouterr().out.splitlines()
    assert said[0].startswith("hang: the most urgent job never ends")
    assert said[1:] == [
        "found 'fault none', expected fault overrun, inversion, hang, silent",
        "all faults are gone",
        "found 'dance', expected fault NAME · clear · quit",
    ]
