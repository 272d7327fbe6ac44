"""A state directory that would not outlast a reboot is a warning and an alarm, unless it is intended."""

from __future__ import annotations

import tempfile
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from gateway.config.load import load
from gateway.disk.mounts import memory_mount
from gateway.features.demo.ports import copy_with_free_ports, demo_config
from gateway.pipeline.plan.kinds import kinds
from gateway.pipeline.status.state_in_memory import memory_warnings
from tests.system.commands import command
from tests.system.process import Gateway
from tests.system.waiting import until

SITE: dict[str, Any] = {
    "version": 1,
    "gateway": {"name": "gw"},
    "http": {"listen": "127.0.0.1:0"},
    "alarms": {},
}
IMPATIENT = (
    "import gateway.features.alarms.evaluation.system_delays as d; d.HOLD_NS = 0\n"
    "from gateway.cli.main import main; main()"
)


@pytest.fixture
def memory() -> Iterator[Path]:
    if memory_mount(Path("/dev/shm")) is None:
        pytest.skip("/dev/shm is not a tmpfs")
    with tempfile.TemporaryDirectory(dir="/dev/shm") as directory:
        yield Path(directory)


@pytest.mark.kills
def test_warning_and_alarm_end_when_it_is_declared(
    memory: Path, make_gateway: Callable[..., Gateway]
) -> None:
    gateway = make_gateway(SITE, program=("-c", IMPATIENT))
    gateway.state.symlink_to(memory)
    gateway.start()
    assert gateway.get("/healthz").code == 200
    assert "is in memory (tmpfs at /dev/shm)" in str(gateway.status()["health"]["warnings"])
    until(lambda: b"gw:service state in memory" in gateway.get("/v1/alarms").body, "the alarm")
    output = command("check", gateway.config_dir, "--state", gateway.state)
    assert "is in memory" in output
    assert "no errors" in output
    gateway.configure({**SITE, "journal": {"in_memory": "intended"}})
    gateway.reload()
    assert "in memory" not in str(gateway.status()["health"]["warnings"])
    assert "in memory" not in command("check", gateway.config_dir, "--state", gateway.state)


def test_journal_in_memory_is_named(memory: Path, tmp_path: Path) -> None:
    text = f"version: 1\ngateway: {{name: gw}}\njournal: {{directory: {memory}}}\n"
    (tmp_path / "gateway.yaml").write_text(text)
    [warning] = memory_warnings(load(tmp_path, kinds()), tmp_path)
    assert warning.startswith(f"the journal directory {memory} is in memory")


@pytest.mark.parametrize(("name", "site"), [("demo", ""), ("cluster-demo", "gw1")])
def test_demos_declare_it_only_in_memory(memory: Path, tmp_path: Path, name: str, site: str) -> None:
    for directory, expected in ((memory, "intended"), (tmp_path, "warn")):
        copy_with_free_ports(demo_config(name), copy_to=directory / "config")
        assert load(directory / "config" / site, kinds()).journal.in_memory == expected
