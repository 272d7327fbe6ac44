"""Tests of `gateway demo plant` with its real processes, including at a quarter of the CPU speed."""

from __future__ import annotations

import contextlib
import os
import re
import shutil
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from gateway.features.demo.ports import demo_config
from tests.cli.container.rig import descendants
from tests.support.slow_machine import pause_and_resume
from tests.support.timeouts import Deadline
from tests.system.waiting import until

pytestmark = [pytest.mark.kills, pytest.mark.timeout(900)]
COMMAND = (sys.executable, "-m", "gateway.cli.main", "demo", "plant")


@contextlib.contextmanager
def start_command(folder: Path, *command: str) -> Iterator[subprocess.Popen[bytes]]:
    """Start a command with its output in `folder/output` and its temporary files in `folder/tmp`."""
    (folder / "tmp").mkdir()
    with (folder / "output").open("wb") as output:
        environment = {**os.environ, "TMPDIR": str(folder / "tmp"), "PYTHONUNBUFFERED": "1"}
        with subprocess.Popen(command, stdout=output, stderr=output, env=environment) as process:
            try:
                yield process
            finally:
                process.terminate()


def correct_count(output: str, title: str) -> int:
    match = re.search(rf"^  {title} +([\d,]+) right, 0 wrong", output, re.MULTILINE)
    assert match, output
    return int(match[1].replace(",", ""))


def check_clean_end(folder: Path, plant: subprocess.Popen[bytes], processes: set[int]) -> str:
    """Check that the demo has succeeded and left no file or process. Return its output."""
    output = (folder / "output").read_text()
    print(output)
    assert plant.returncode == 0
    assert list((folder / "tmp").iterdir()) == []
    assert processes
    until(lambda: not any(Path(f"/proc/{pid}").exists() for pid in processes), "the end of its processes")
    return output


@pytest.mark.long  # the test of the history checks the same at full speed
def test_plant_runs_with_a_quarter_of_the_cpu_and_cleans_up(tmp_path: Path) -> None:
    """All of its processes are suspended for three quarters of the time."""
    seen, limit = set(), Deadline(200)
    with start_command(tmp_path, *COMMAND, "--for", "60s") as plant:
        while plant.poll() is None and not limit.has_expired():
            seen.update(pause_and_resume(plant.pid))
    output = check_clean_end(tmp_path, plant, seen)
    assert correct_count(output, "values") > 600, "of about 2,200 that the devices make in a minute"
    assert correct_count(output, "documents") > 50
    assert correct_count(output, "bridged") > 5


def test_demo_exits_with_1_if_the_gateway_alters_a_value(tmp_path: Path) -> None:
    shutil.copytree(demo_config("plant"), tmp_path / "plant")
    file = tmp_path / "plant/areas/water.yaml"
    file.write_text(file.read_text().replace('"ai:1",', '"ai:1", expr: value + 0.001,'))
    program = "import sys, pathlib, gateway.features.demo.whole_plant.run as run; "
    program += "sys.exit(run.run_whole_plant(config=pathlib.Path(sys.argv[1])))"
    output = tmp_path / "output"
    with start_command(tmp_path, sys.executable, "-c", program, str(tmp_path / "plant")) as plant:
        until(
            lambda: re.search(r"values: \S+ right, [1-9]", output.read_text()), output.read_text, within_s=60
        )
    assert plant.returncode == 1
    assert re.search(r"failed +water-tank/flow at \d+: found [\d.]+, expected one of", output.read_text())
    assert "logs are kept in" in output.read_text()


def test_values_that_only_the_history_records_again_are_not_missing(tmp_path: Path) -> None:
    """With a history of one minute, that happens every 15 s."""
    shutil.copytree(demo_config("plant"), tmp_path / "plant")
    file = tmp_path / "plant/gateway.yaml"
    text, count = re.subn(r"keep: 1d, keep_aggregates: \w+", "keep: 1m", file.read_text())
    assert count == 1
    file.write_text(text)
    program = "import pathlib, gateway.cli.main as cli, gateway.features.demo.whole_plant.run as run; "
    program += f"run.demo_config = lambda _: pathlib.Path({str(file.parent)!r}); cli.main()"
    seen = set()
    with start_command(tmp_path, sys.executable, "-c", program, *COMMAND[3:], "--for", "40s") as plant:
        while plant.poll() is None:
            seen.update(descendants(plant.pid))
            time.sleep(1)
    output = check_clean_end(tmp_path, plant, seen)
    assert all(correct_count(output, title) for title in ("values", "documents", "bridged"))


def test_the_plant_loses_no_events_at_its_start_and_a_held_queue_is_no_failure(tmp_path: Path) -> None:
    output = tmp_path / "output"
    with start_command(tmp_path, *COMMAND) as plant:
        until(lambda: "open in a browser" in output.read_text(), output.read_text, within_s=120)
        [directory] = (tmp_path / "tmp").glob("gateway-plant-*")

        def gateway(*words: str) -> subprocess.CompletedProcess[str]:
            command = [*COMMAND[:3], *words, "--state", str(directory / "state")]
            return subprocess.run(command, capture_output=True, text=True, check=False)

        until(lambda: " good " in gateway("read", "water-tank/level").stdout, "a DNP3 value", within_s=60)
        assert not list(directory.glob("state/**/held"))
        assert gateway("documents", "hold", "records").returncode == 0
        until(lambda: list(directory.glob("state/**/held")), "the stored hold")
        assert "lost events" not in (directory / "gateway.log").read_text()
    assert plant.returncode == 0
    assert re.search(r"changed +you changed .*held a queue", output.read_text())
