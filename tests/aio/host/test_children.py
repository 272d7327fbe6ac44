"""Child processes import nothing from the current directory, and end with the coroutine that started them."""

from __future__ import annotations

import asyncio
import gc
import signal
import subprocess
import sys
from pathlib import Path
from types import SimpleNamespace

import msgspec
import pytest

from gateway.aio.host import children
from gateway.aio.host.child_jobs import ChildJobError, ChildTimeoutError, run_job, run_job_blocking
from gateway.aio.host.children import child_process, python_command


@pytest.mark.parametrize("is_isolated", [False, True])
def test_child_interpreter_has_a_safe_path_and_inherits_isolation(
    is_isolated: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    parent = SimpleNamespace(executable=sys.executable, flags=SimpleNamespace(isolated=is_isolated))
    monkeypatch.setattr(children, "sys", parent)
    command = python_command("-S", "-c", "import sys; print(sys.flags.safe_path, sys.flags.isolated)")
    assert subprocess.check_output(command, text=True) == f"True {is_isolated:d}\n"


@pytest.fixture(params=["asynchronous", "blocking"])
def job(request):
    def run(command, data=b"", timeout_s=600):
        options = {"decode": msgspec.json.Decoder(list[int]).decode, "timeout_s": timeout_s}
        if request.param == "blocking":
            return run_job_blocking(command, [data[:1], data[1:]], **options)
        return asyncio.run(run_job(command, data, **options))

    return run


def test_a_job_returns_its_decoded_reply(job) -> None:
    assert job(["cat"], b"[1, 2]") == [1, 2]


@pytest.mark.parametrize(
    ("script", "reason"), [("echo []; exit 3", "with exit code 3"), ("echo text", "without a valid reply")]
)
def test_a_failed_job_says_why_without_quoting_its_output(job, script, reason, capfd) -> None:
    with pytest.raises(ChildJobError, match=f"^ended {reason}$"):
        job(["sh", "-c", f"echo private >&2; {script}"])
    assert "private" not in capfd.readouterr().err


@pytest.mark.parametrize("size", [0, 1_000_000])
def test_a_job_that_neither_reads_nor_ends_is_killed(job, size, caplog) -> None:
    with pytest.raises(ChildTimeoutError, match=r"did not end within 0\.01 s"):
        job(["sleep", "600"], bytes(size), timeout_s=0.01)
    gc.collect()
    assert "BrokenPipeError" not in caplog.text


def test_missing_program_raises_os_error(job, tmp_path: Path) -> None:
    with pytest.raises(FileNotFoundError):
        job([str(tmp_path / "missing")])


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
