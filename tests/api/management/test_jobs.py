"""Jobs with real processes: completion is detected whatever the output, and a cancelled job never keeps
running.
"""

from __future__ import annotations

import asyncio
from collections.abc import Coroutine
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import msgspec
import pytest

from gateway.aio.clock import SystemClock
from gateway.aio.tasks.threads import Worker
from gateway.api.management.job import EndedJob, Job
from gateway.api.management.jobs import FINISHED_JOBS_MAX, Jobs
from gateway.api.management.router import Router
from gateway.api.request import ApiError, Caller, Listener, Request
from gateway.core.role import Role
from tests.support.descriptors import open_descriptors


def run_job(folder: Path, argument: str, *, is_stopped: bool = False) -> tuple[Job, int]:
    """Run the job `gateway ARGUMENT`, and return it with the number of file descriptors that it leaked."""

    async def work() -> tuple[Job, int]:
        tasks: list[asyncio.Task[None]] = []

        def launch(_name: str, coroutine: Coroutine[Any, Any, None]) -> None:
            tasks.append(asyncio.create_task(coroutine))

        jobs = Jobs(folder / "jobs", clock=SystemClock(), worker=Worker("test"), launch=launch)
        before = open_descriptors()
        job = jobs.start("scan", "erik", [argument], input_text="secret")
        if is_stopped:
            caller = SimpleNamespace(role=Role.ADMINISTRATOR)
            await jobs._cancel(SimpleNamespace(variables={"id": job.id}, caller=caller))  # type: ignore[arg-type]  # a partial fake
        await asyncio.gather(*tasks)
        return job, len(open_descriptors() - before)

    return asyncio.run(work())


def test_overlong_output_line_does_not_hang_the_job(tmp_path: Path, monkeypatch) -> None:
    # if set, a stopped process writes only part of the line
    monkeypatch.delenv("PYTHONUNBUFFERED", raising=False)
    job, _ = run_job(tmp_path, "x" * 100_000)
    assert job.state == "failed"
    assert "(line too long to show)" in job.lines


def test_job_can_be_cancelled_before_its_process_starts(tmp_path: Path) -> None:
    job, _ = run_job(tmp_path, "--version", is_stopped=True)
    assert job.state == "cancelled"
    assert job.process is not None
    assert job.process.returncode != 0


def test_job_that_cannot_start_closes_its_secret_files(tmp_path: Path) -> None:
    job, left = run_job(tmp_path, "x" * 3_000_000)  # exceeds the system's argument limit
    assert (job.state, left) == ("failed", 0)


def test_restore_cannot_be_cancelled_during_restart_and_reports_its_result(
    tmp_path: Path,
) -> None:
    result = tmp_path / "result.json"

    async def main() -> None:
        worker, tasks = Worker("test"), []

        def new_jobs() -> Jobs:
            return Jobs(
                tmp_path / "jobs",
                clock=SystemClock(),
                worker=worker,
                launch=lambda _name, work: tasks.append(asyncio.create_task(work)),
                ended=result,
            )

        async def begin_again(job: Job) -> None:
            job.is_final = True

        jobs = new_jobs()
        job = jobs.start("restore", "anna", ["--version"], then=begin_again)
        await asyncio.gather(*tasks)
        assert (job.state, job.ended_ms) == ("running", None)
        request: Any = SimpleNamespace(
            variables={"id": job.id}, caller=SimpleNamespace(role=Role.ADMINISTRATOR)
        )
        with pytest.raises(ApiError, match="can no longer be stopped"):
            await jobs._cancel(request)

        fields = {"about": "", "by": "anna", "begun_ms": 1, "ended_ms": 2, "lines": ("damaged",)}
        ended = EndedJob(id=job.id, what="restore", state="failed", **fields)  # type: ignore[arg-type]  # mixed value types
        result.write_bytes(msgspec.json.encode(ended))
        view = new_jobs().find(request).view()
        assert (view.state, view.by, view.lines) == ("failed", "anna", ("damaged",))
        assert not result.exists()

    asyncio.run(main())


def test_leftover_files_are_removed_in_a_thread_and_newer_ones_are_kept(tmp_path: Path) -> None:
    (tmp_path / "old").mkdir()
    (tmp_path / "old" / "large").write_text("x")
    (tmp_path / "uploaded.backup").write_text("old")
    waiting: list[Any] = []
    worker: Any = SimpleNamespace(submit=lambda work, **_: waiting.append(work))
    Jobs(tmp_path, clock=SystemClock(), worker=worker, launch=lambda _name, _work: None)
    assert list(tmp_path.rglob("large"))  # not removed yet: that would block the event loop
    (tmp_path / "uploaded.backup").write_text("new")
    for work in waiting:
        work()
    assert [path.name for path in tmp_path.iterdir()] == ["uploaded.backup"]
    assert (tmp_path / "uploaded.backup").read_text() == "new"


def test_finished_jobs_are_removed_with_their_files_by_age_or_on_request(tmp_path: Path) -> None:
    async def main() -> None:
        worker, runs, started = Worker("test"), [], []
        jobs = Jobs(tmp_path, clock=SystemClock(), worker=worker, launch=lambda _, work: runs.append(work))

        async def send(method: str, path: str) -> Any:
            caller = Caller(name="anna", role=Role.ADMINISTRATOR)
            request = Request(caller=caller, method=method, path=path, listener=Listener.API)
            return await Router(jobs.routes()).respond(request)

        for _ in range(FINISHED_JOBS_MAX + 1):
            result = jobs.new_folder() / "result"
            result.write_bytes(b"data")
            started.append(
                jobs.start("backup", "anna", [], folder=result.parent, result=result, module="keyword").id
            )
            await runs.pop()
        assert (await send("GET", f"/jobs/{started[-1]}/result")).body == b"data"
        assert (await send("DELETE", f"/jobs/{started[-1]}")).code == 204
        listed = msgspec.json.decode((await send("GET", "/jobs")).body)["jobs"]
        assert [job["id"] for job in reversed(listed)] == started[1:-1]
        assert {path.name for path in await worker.run(lambda: list(tmp_path.iterdir()))} == set(
            started[1:-1]
        )

    asyncio.run(main())
