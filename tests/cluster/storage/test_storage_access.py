"""The gateway's `storage` service: the settings that it sends, and the health and alarms that it derives."""

import asyncio
from types import SimpleNamespace

from gateway.aio.clock import SystemClock
from gateway.api.management.wire import ObjectState, SitesState, StorageState
from gateway.cluster.storage.process import StorageProcess
from gateway.cluster.storage.service import StorageAccess
from gateway.config.load import load
from gateway.core.clock_grace import NOT_STARTED, ClockGrace
from gateway.core.probation import Probation
from gateway.pipeline.plan.kinds import kinds
from gateway.pipeline.status.model import HealthModel
from tests.pipeline.status.status_rig import surroundings

SITE = """
version: 1
gateway: {name: gw1}
cluster: {name: hall, member: 1, members: {1: "127.0.0.1:7400"}}
storage: {}
"""


class Process:
    def send(self, message):
        self.settings = message


def make_access(folder, clock, probation=None, grace=None):
    return StorageAccess(
        socket=folder / "store",
        member=lambda: None,
        run_in_thread=asyncio.to_thread,
        clock=clock,
        launch=None,
        audit=SimpleNamespace(close=lambda: None),
        probation=probation,
        grace=grace,
    )


def test_process_may_delete_data_again_after_each_probation(tmp_path):
    (tmp_path / "gateway.yaml").write_text(SITE)
    setup, probation, process = (load(tmp_path, kinds()), ()), Probation(), Process()

    async def main():
        access = make_access(tmp_path, SystemClock(), probation)
        access.on_state(process, StorageState())
        for apply in (access.start, access.reload):
            probation.begin()
            await apply(setup)
            assert process.settings.is_on_probation
            probation.end()
            assert (process.settings.cluster, process.settings.is_on_probation) == ("hall", False)
        await access.stop()

    asyncio.run(main())


def test_lost_chunks_degrade_the_replica_with_a_single_warning(tmp_path):
    access, process = make_access(tmp_path, SystemClock()), Process()
    model = HealthModel(parts=lambda: [("storage", access)], crashes=tuple, clock=SystemClock())
    access.on_state(process, StorageState(objects=ObjectState(lost=3)))
    report = model.report()
    assert (report.reasons, report.warnings) == (
        (),
        ("storage: 3 object chunks are not on any reachable member",),
    )
    assert [verdict.facts.name for verdict in report.verdicts if verdict.state.is_problem] == ["objects"]
    access.on_state(process, StorageState())
    assert not model.report().warnings


def test_problem_between_sites_is_an_alarm_until_it_is_resolved(tmp_path):
    gateway, process = surroundings(tmp_path, "alarms: {own: true}\n"), Process()
    access = make_access(tmp_path, gateway)
    gateway.site_problems = access.site_problems
    assert not gateway.after(120)
    access.on_state(
        process, StorageState(sites=SitesState(own="north", troubles=("2 keys are in conflict",)))
    )
    assert gateway.after(120) == {"site north:# keys are in conflict"}
    access.on_state(process, StorageState(sites=SitesState(own="north")))
    assert not gateway.after(120)


def test_process_follows_the_grace_period(tmp_path):
    (tmp_path / "gateway.yaml").write_text(SITE)
    clock, connection = SystemClock(), Process()
    grace = ClockGrace(clock, NOT_STARTED)

    async def main():
        access = make_access(tmp_path, clock, grace=grace)
        access.on_state(connection, StorageState())
        await access.start((load(tmp_path, kinds()), ()))
        process = StorageProcess(tmp_path / "console", files=tmp_path, clock=clock)
        process._on_settings(connection.settings)
        assert process._grace.is_active
        process._changed.clear()
        grace.end_ns = clock.wall_ns() - 1
        access.each_second()
        process._on_settings(connection.settings)
        assert not process._grace.is_active
        assert not process._changed.is_set(), "its listeners keep running"
        await access.stop()

    asyncio.run(main())
