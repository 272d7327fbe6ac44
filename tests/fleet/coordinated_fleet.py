"""A `Coordinator` with an in-memory store and a clock that the test advances."""

from __future__ import annotations

import msgspec

from gateway.core.errors import StorageError
from gateway.fleet.identity import Member
from gateway.fleet.local_socket import LocalRequest
from gateway.fleet.report import ClusterPresence, Report, Update
from gateway.fleet.rollout import GroupPlan, Policy, Rollout
from gateway.fleet.server.coordinator import Coordinator

START_MS = 1_798_000_000_000


class MemoryStore:
    def __init__(self):
        self.records = {}
        self.writes = 0
        self.is_failing = False

    async def load(self, prefix):
        return {key: value for key, value in self.records.items() if key.startswith(prefix)}

    async def write(self, records):
        assert 0 < len(records) <= 100
        if self.is_failing:
            raise StorageError("no majority")
        self.writes += 1
        for key, value in records.items():
            if value is None:
                self.records.pop(key, None)
            else:
                self.records[key] = value


class SteppedClock:
    def __init__(self):
        self.now_s = 0
        self.wall_offset_s = 0

    def wall_ns(self):
        return (START_MS + (self.now_s + self.wall_offset_s) * 1000) * 1_000_000

    def monotonic_ns(self):
        return self.now_s * 10**9

    def is_synchronised(self):
        return True


def rollout(number=1, *, kind="maps", name="meters", version="1.4", **policy):
    return Rollout(
        number=number,
        kind=kind,
        name=name,
        version=version,
        manifests=(),
        policy=Policy(**policy),
        published_ms=START_MS,
        published_by="ines",
    )


def run_sync(coroutine):
    """Run a coroutine that never suspends, and return its result."""
    try:
        coroutine.send(None)
    except StopIteration as done:
        return done.value
    raise AssertionError("it waits")


class CoordinatedFleet:
    def __init__(self, gateways, *rollouts, group="plants"):
        self.store, self.clock = MemoryStore(), SteppedClock()
        self.events, self.notifications = [], 0
        self.plans, self.awaiting = {}, {}
        self.restart()
        for gateway in gateways:
            self.admit(gateway, group)
        self.publish(*rollouts, group=group)

    def restart(self):
        self.coordinator = Coordinator(self.store, self.clock, self._notify, self.events.append)
        run_sync(self.coordinator.load())
        if self.plans:
            self._set_plans()

    def _notify(self):
        self.notifications += 1

    def admit(self, gateway, group="plants", key="key"):
        member = Member(gateway=gateway, group=group, signing_key=key, encryption_key="", admitted_by="ines")
        run_sync(self.coordinator.admit(member))

    def publish(self, *rollouts, group="plants", moves=None):
        self.plans = {**self.plans, group: GroupPlan(group=group, rollouts=rollouts, moves=moves or {})}
        self._set_plans()

    def _set_plans(self):
        expires_ms = START_MS + 90 * 86_400_000
        run_sync(
            self.coordinator.set_plans(
                publication=7, expires_ms=expires_ms, plans=self.plans, awaiting=self.awaiting
            )
        )

    def check_in(self, report, *, by_stick=False):
        return run_sync(self.coordinator.check_in(report.gateway, report, by_stick=by_stick))

    def report_phase(
        self, gateway, phase, *, number=1, attempt=None, reason="", cluster=None, away=(), **more
    ):
        if attempt is None:
            attempt = 0 if phase in {"fetching", "waiting", "ready"} else 1
        update = Update(rollout=number, phase=phase, attempt=attempt, reason=reason)
        presence = None if cluster is None else ClusterPresence(name=cluster, away=away)
        report = Report(gateway=gateway, group="plants", updates=(update,), cluster=presence)
        return self.check_in(msgspec.structs.replace(report, **more))

    def may_start(self, gateway, **more):
        return bool(self.report_phase(gateway, "ready", **more).start)

    def wait(self, seconds):
        run_sync(self.coordinator.each_second())
        self.clock.now_s += seconds
        run_sync(self.coordinator.each_second())

    def send_request(self, action, **arguments):
        request = LocalRequest(action=action, by="vera", arguments=arguments)
        return run_sync(self.coordinator.actions()[action](request))

    def rollout(self, number=1):
        return next(rollout for rollout in self.coordinator.view().rollouts if rollout.number == number)

    def gateway(self, name):
        return next(gateway for gateway in self.coordinator.view().gateways if gateway.gateway == name)

    def waiting_reason(self, name):
        return self.gateway(name).updates[0].reason
