"""The programs in examples/storage, each of which shows how one kind of site uses the store."""

from __future__ import annotations

import os
import random
import re
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any, Final

import edge_gateway as eg
import pytest

from tests.clients.programs import environment
from tests.cluster.storage.storage_process import Storage
from tests.support.timeouts import scaled_timeout
from tests.system.waiting import ROOT, until

pytestmark = pytest.mark.kills

EXAMPLES: Final = ROOT / "examples/storage"


def add_application(storage: Storage, application: str, *arguments: str) -> str:
    """Add an application with the arguments of `gateway app add`, and return its secret."""
    output = storage.app("add", application, *arguments)
    match = re.search(r"secret: (\S+)", output)
    assert match is not None, output
    return match[1]


class Program:
    """An example program with its own working folder and its application's secret."""

    def __init__(self, name: str, storage: Storage, secret: str, folder: Path) -> None:
        self._command: Final = [sys.executable, str(EXAMPLES / name)]
        self._environment: Final = {**environment(), "GATEWAYS": storage.address, "SECRET": secret}
        self._folder: Final = folder

    def run(self, *arguments: str) -> str:
        """Run the program, check that it succeeds, and return its output."""
        command = [*self._command, *arguments]
        options: Any = {
            "env": self._environment,
            "cwd": self._folder,
            "text": True,
            "timeout": scaled_timeout(30),
        }
        return subprocess.run(command, check=True, stdout=subprocess.PIPE, **options).stdout

    @contextmanager
    def running(self, *arguments: str) -> Iterator[tuple[subprocess.Popen[bytes], Path]]:
        """Yield the running process and the file that receives its output."""
        output = self._folder / "output.txt"
        with output.open("wb") as file:
            process = subprocess.Popen(
                [*self._command, *arguments],
                env=self._environment,
                cwd=self._folder,
                stdout=file,
                stderr=file,
            )
        yield process, output
        process.kill()
        process.wait()


def test_a_vision_station_finds_what_failed_on_line_3_yesterday(storage: Storage, tmp_path: Path) -> None:
    secret = add_application(storage, "vision", "--may", "read,write pictures/*")
    station = Program("vision_station.py", storage, secret, tmp_path)
    noon = datetime.now().astimezone().replace(hour=12)
    pictures = [
        ("wanted.png", 1, "3", "failed"),
        ("good.png", 1, "3", "passed"),
        ("older.png", 2, "3", "failed"),
    ]
    contents = {name: random.Random(name).randbytes(2_000_000) for name, *_ in pictures}
    for name, days, line, result in pictures:
        taken_at = (noon - timedelta(days=days)).timestamp()
        (tmp_path / name).write_bytes(contents[name])
        os.utime(tmp_path / name, (taken_at, taken_at))
        assert station.run("keep", name, "--line", line, "--result", result).startswith("kept pictures/line-")

    def find() -> list[str]:  # each gateway indexes changes as it receives them
        return station.run("find", "--line", "3", "--result", "failed", "--day", "yesterday").splitlines()

    [listed] = until(find, "a picture")
    assert listed.endswith("-wanted.png")
    assert (tmp_path / listed.split()[-1]).read_bytes() == contents["wanted.png"]


def test_machine_receives_the_recipes_that_the_mes_releases(storage: Storage, tmp_path: Path) -> None:
    released = Program(
        "release_recipe.py",
        storage,
        add_application(storage, "mes", "--may", "read,write recipes/*"),
        tmp_path,
    )
    machine = Program(
        "machine.py", storage, add_application(storage, "press", "--may", "read recipes/press/*"), tmp_path
    )
    recipe = tmp_path / "bolt-m8.json"
    recipe.write_text('{"force": 40}')
    assert released.run("press", recipe.name).startswith("released recipes/press/bolt-m8, revision ")
    with machine.running("press") as (_, output):
        until(
            lambda: '{"force": 40}' in output.read_text(), lambda: f"the first recipe: {output.read_text()}"
        )
        recipe.write_text('{"force": 42}')
        released.run("press", recipe.name)
        released.run("oven", recipe.name)
        until(
            lambda: '{"force": 42}' in output.read_text(), lambda: f"the second recipe: {output.read_text()}"
        )
        assert len(output.read_text().splitlines()) == 2


def test_dashboard_reads_permitted_keys_until_its_access_expires(storage: Storage, tmp_path: Path) -> None:
    secret = add_application(storage, "dashboard", "--may", "read wards/7/*", "--until", "2099-03-31")
    writer = {"application": "ward", "secret": add_application(storage, "ward", "--may", "write wards/*")}
    with (
        eg.Client(storage.address, **writer) as client,
        Program("ward_dashboard.py", storage, secret, tmp_path).running() as (process, output),
    ):
        client.write("wards/8/bed-1", "not for this one")
        client.write("wards/7/bed-1", "pulse 72")
        until(
            lambda: "wards/7/bed-1: pulse 72" in output.read_text(), lambda: f"a pulse: {output.read_text()}"
        )
        end = datetime.now(UTC) + timedelta(seconds=scaled_timeout(1))  # a time in the past is rejected
        assert "dashboard may" in storage.app("change", "dashboard", "--until", end.isoformat())
        until(lambda: process.poll() is not None, lambda: f"the program to exit: {output.read_text()}")
        assert output.read_text().endswith("access has expired\n")
        assert "wards/8" not in output.read_text()
