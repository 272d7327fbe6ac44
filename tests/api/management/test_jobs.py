"""Jobs with real processes: their end is seen whatever they say, and a job that is stopped never runs on."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Coroutine
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import msgspec
import pytest

from gateway.aio.clock import SystemClock
from gateway.aio.threads import Worker
from gateway.api.management.job import EndedJob, Job
from gateway.api.management.jobs import Jobs
from gateway.api.request import Refused
from gateway.core.role import Role


def open_files() -> int:
    return len(os.listdir("/proc/self/fd"))  # noqa: PTH208 - as `iterdir`, which nobody counts


def ended(folder: Path, word: str, *, is_stopped: bool = False) -> tuple[Job, int]:
    """A job `gateway WORD`, and how many files it left open."""

    async def work() -> tuple[Job, int]:
        tasks: list[asyncio.Task[None]] = []

        def launch(_what: str, coroutine: Coroutine[Any, Any, None]) -> None:
            tasks.append(asyncio.create_task(coroutine))

        jobs = Jobs(folder / "jobs", clock=SystemClock(), worker=Worker("test"), launch=launch)
        before = open_files()
        job = jobs.start("scan", "erik", [word], files=[os.memfd_create("secret")])
        if is_stopped:
            caller = SimpleNamespace(role=Role.ADMINISTRATOR)
            await jobs._cancel(SimpleNamespace(variables={"id": job.id}, caller=caller))  # type: ignore[arg-type]  # nothing else is asked
        await asyncio.gather(*tasks)
        return job, open_files() - before

    return asyncio.run(work())


def test_a_line_without_an_end_does_not_leave_a_job_running(tmp_path: Path, monkeypatch) -> None:
    monkeypatch.delenv("PYTHONUNBUFFERED", raising=False)  # with it, a stopped process writes only a part
    job, _ = ended(tmp_path, "x" * 100_000)
    assert job.state == "failed"
    assert "(a line that is too long to be shown)" in job.lines


def test_a_job_that_is_stopped_before_its_process_begins(tmp_path: Path) -> None:
    job, _ = ended(tmp_path, "--version", is_stopped=True)
    assert job.state == "cancelled"
    assert job.process is not None
    assert job.process.returncode != 0


def test_what_cannot_begin_keeps_no_secret_open(tmp_path: Path) -> None:
    job, left = ended(tmp_path, "x" * 3_000_000)  # longer than a system takes
    assert (job.state, left) == ("failed", 0)


def test_a_restore_cannot_be_stopped_once_the_gateway_begins_again_and_then_says_how_it_went(
    tmp_path: Path,
) -> None:
    result = tmp_path / "result.json"

    async def main() -> None:
        worker, tasks = Worker("test"), []

        def made() -> Jobs:
            return Jobs(
                tmp_path / "jobs",
                clock=SystemClock(),
                worker=worker,
                launch=lambda _what, work: tasks.append(asyncio.create_task(work)),
                ended=result,
            )

        async def begin_again(job: Job) -> None:
            job.is_final = True

        jobs = made()
        job = jobs.start("restore", "anna", ["--version"], then=begin_again)
        await asyncio.gather(*tasks)
        assert (job.state, job.ended_ms) == ("running", None)
        asked: Any = SimpleNamespace(
            variables={"id": job.id}, caller=SimpleNamespace(role=Role.ADMINISTRATOR)
        )
        with pytest.raises(Refused, match="cannot be stopped any more"):
            await jobs._cancel(asked)

        known = {"about": "", "by": "anna", "begun_ms": 1, "ended_ms": 2, "lines": ("damaged",)}
        ended = EndedJob(id=job.id, what="restore", state="failed", **known)  # type: ignore[arg-type]  # mixed kinds
        result.write_bytes(msgspec.json.encode(ended))
        view = made().find(asked).view()
        assert (view.state, view.by, view.lines) == ("failed", "anna", ("damaged",))
        assert not result.exists()

    asyncio.run(main())


def test_what_jobs_have_left_is_removed_on_a_thread_and_nothing_newer(tmp_path: Path) -> None:
    (tmp_path / "old").mkdir()
    (tmp_path / "old" / "large").write_text("x")
    (tmp_path / "uploaded.backup").write_text("old")
    waiting: list[Any] = []
    worker: Any = SimpleNamespace(submit=lambda work, **_: waiting.append(work))
    Jobs(tmp_path, clock=SystemClock(), worker=worker, launch=lambda _what, _work: None)
    assert list(tmp_path.rglob("large"))  # not yet: the event loop has other things to do
    (tmp_path / "uploaded.backup").write_text("new")
    for work in waiting:
        work()
    assert [path.name for path in tmp_path.iterdir()] == ["uploaded.backup"]
    assert (tmp_path / "uploaded.backup").read_text() == "new"
