"""Run the README's commands for the store, the cache and the fleet exactly as printed."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from tests.drivers.dicom.namespace import run_in_namespace
from tests.support.peers import require
from tests.support.readme import walkthrough_commands
from tests.system.terminals import Terminals
from tests.system.waiting import ROOT, until

SHOWS = {
    "cluster put": "queued on disk for the store",
    "cluster init": "is initialised",
    "cluster get": "42\n",
    "fleet init": "Created the repository",
    "fleet deploy": "Roll-out 1: maps modbus 1 to plants",
}


def follow_the_readme(directory: Path) -> None:
    """Run the commands. The caller provides private namespaces, so all programs exit with this one."""
    os.environ |= {"HOME": str(directory), "XDG_CONFIG_HOME": str(directory)}  # for the fleet's keys
    for name in ("examples", "translation_maps"):
        (directory / name).symlink_to(ROOT / name)
    terminals, remaining = Terminals(directory), dict(SHOWS)

    def repeat_until(command: str, text: str) -> None:
        until(lambda: text in terminals.run(command).output, terminals.screens, within_s=60)

    for command in walkthrough_commands():
        if command.endswith("&"):
            terminals.start(command.removesuffix("&"))
        else:
            repeat_until(command, remaining.pop(" ".join(command.split()[1:3])))
    assert not remaining
    terminals.assert_no_traceback()


@pytest.mark.interop
@pytest.mark.timeout(300)
def test_commands_show_the_store_the_cache_and_the_fleet(tmp_path: Path) -> None:
    for peer in ("mosquitto", "ip"):
        require(peer)
    run_in_namespace(follow_the_readme, tmp_path)
