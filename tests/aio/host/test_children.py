"""Child processes import nothing from the current directory, and end with the coroutine that started them."""

from __future__ import annotations

import asyncio
import signal
import subprocess
import sys
from pathlib import Path
from types import SimpleNamespace

import pytest

from gateway.aio.host import children
from gateway.aio.host.children import child_process, python_command, run_child


@pytest.mark.parametrize("is_isolated", [False, True])
def test_child_interpreter_has_a_safe_path_and_inherits_isolation(
    is_isolated: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    parent = SimpleNamespace(executable=sys.executable, flags=SimpleNamespace(isolated=is_isolated))
    monkeypatch.setattr(children, "sys", parent)
    command = python_command("-S", "-c", "import sys; print(sys.flags.safe_path, sys.flags.isolated)")
    assert subprocess.check_output(command, text=True) == f"True {is_isolated:d}\n"


def test_run_child_passes_input_and_returns_output_and_exit_code() -> None:
    child = asyncio.run(run_child(["sh", "-c", "cat; echo failed >&2; exit 3"], b"input"))
    assert (child.returncode, child.stdout, child.stderr) == (3, b"input", b"failed\n")


def test_slow_child_raises_timeout_error() -> None:
    with pytest.raises(TimeoutError):
        asyncio.run(run_child(["sleep", "60"], timeout_s=0.01))


def test_missing_program_raises_os_error(tmp_path: Path) -> None:
    with pytest.raises(FileNotFoundError):
        asyncio.run(run_child([str(tmp_path / "missing")]))


def test_cancellation_kills_a_child_whose_output_is_unread() -> None:
    async def use(started: asyncio.Future[asyncio.subprocess.Process]) -> None:
        async with child_process(["yes"], stdout=subprocess.PIPE) as process:
            started.set_result(process)
            await asyncio.Event().wait()

    async def cancel() -> int:
        started: asyncio.Future[asyncio.subprocess.Process] = asyncio.Future()
        task = asyncio.create_task(use(started))
        process = await started
        task.cancel()
        with pytest.raises(asyncio.CancelledError):
            await task
        async with asyncio.timeout(30):
            return await process.wait()

    assert asyncio.run(cancel()) == -signal.SIGKILL
