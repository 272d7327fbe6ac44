"""Sample fleets with gateways in every state, served on the fleet server's local socket."""

from __future__ import annotations

import contextlib

from msgspec.structs import replace

from gateway.fleet.agent.views import AgentView, OfferView
from gateway.fleet.condition import Condition
from gateway.fleet.identity import Identity
from gateway.fleet.local_socket import serve
from gateway.fleet.locations import Locations
from gateway.fleet.report import Installed, Report, Update
from gateway.fleet.rollout import GroupPlan
from gateway.fleet.server.requested_files import RequestedFiles
from tests.fleet.coordinated_fleet import START_MS, CoordinatedFleet, rollout
from tests.system.waiting import Background

FEWER_TAGS = "12 tags fewer are good than before: meter-2/energy and 11 more"
HEALTHY = Condition(
    process="running",
    uptime_s=86_400,
    health="ok",
    good_tags=48,
    bad_tags=0,
    tags=48,
    backlog=0,
    backlog_bytes=0,
    free_bytes=5_200_000_000,
    drift=(),
)


def live_report(gateway, condition=HEALTHY, **fields):
    """Return a report as an up-to-date agent sends it."""
    report = Report(gateway=gateway, group="plants", condition=condition, ask_s=900, remote_support=True)
    return replace(report, **{"run": "first", **fields})


def fleet_with_problems():
    """Return a fleet of 36 pumping stations, of which the first few have one problem each."""
    names = [f"pump-{number:02}" for number in range(1, 37)]
    fleet = CoordinatedFleet(names, rollout(1, kind="configuration", name="site", version="7"))
    installed = (
        Installed(kind="release", name="gateway", version="0.7.0"),
        Installed(kind="configuration", name="site", version="7", rollout=1, since_ms=START_MS),
    )

    def report(gateway, condition=HEALTHY, **fields):
        site = ("north", "harbour", "hills")[int(gateway[-1]) % 3]
        fleet.check_in(live_report(gateway, condition, site=site, installed=installed, **fields))

    report(names[0])
    fleet.wait(3000)
    report(names[1], Condition(process="stopped", free_bytes=4_900_000_000, drift=()))
    finding = "link meters is down: 10.0.3.7:502: connection refused"
    report(names[2], replace(HEALTHY, health="degraded", findings=(finding,), good_tags=36, bad_tags=12))
    report(names[3], replace(HEALTHY, backlog=9100, backlog_bytes=41_000_000, backlog_age_s=11_000))
    report(names[4], replace(HEALTHY, free_bytes=199_000_000))
    report(names[5], replace(HEALTHY, drift=("gateway.yaml was changed",)))
    for host in ("pump-07", "pump-37") * 3:
        report(names[6], run=host, host=host)
    report(names[7], None, run="", ask_s=0, remote_support=None)
    for number, gateway in enumerate(names[8:]):
        fleet.wait(11)
        report(gateway, replace(HEALTHY, free_bytes=3_000_000_000 + number * 37 % 29 * 10**8))
    fleet.wait(1)
    return fleet


def busy_fleet(failure=FEWER_TAGS):
    """Return a fleet of 300 pumping stations with two roll-outs.

    Roll-out 1 (maps) is stopped in its second stage. Roll-out 2 (a release) is in its first stage.
    """
    names = [f"pump-{number:03}" for number in range(1, 301)]
    fleet = CoordinatedFleet(
        names,
        rollout(1, stages=("5", "10%", "all"), failures_max=1),
        rollout(2, kind="release", name="gateway", version="0.7.0", stages=("5", "all")),
    )

    def report(gateway, maps, release="ready", reason=""):
        version, since_ms = ("1.4", START_MS) if maps == "kept" else ("1.3", START_MS - 40 * 86_400_000)
        installed = (
            Installed(kind="release", name="gateway", version="0.6.0"),
            Installed(kind="maps", name="meters", version=version, since_ms=since_ms),
        )
        updates = (
            Update(rollout=1, phase=maps, attempt=int(maps not in {"ready", "fetching"}), reason=reason),
            Update(
                rollout=2, phase=release, attempt=int(release == "watching"), fetched_bytes=2, total_bytes=5
            ),
        )
        site = ("north", "harbour", "hills")[int(gateway[-1]) % 3]
        fleet.check_in(live_report(gateway, site=site, installed=installed, updates=updates))

    report(names[-1], "fetching", "fetching")  # its last report
    fleet.wait(3 * 3600)
    for gateway in names[:21]:
        report(gateway, "kept", "watching" if gateway in names[:5] else "ready")
    fleet.wait(60)
    report(names[21], "refused", reason="maps/acme.yaml:12:7: found the type 'flaot32', expected float32")
    report(names[22], "failed", reason=failure)
    for gateway in names[23:-1]:
        report(gateway, "ready", "fetching")
    waits = rollout(3, kind="configuration", name="ward", version="7")
    fleet.awaiting = {"hospital": GroupPlan(group="hospital", rollouts=(waits,))}
    fleet.publish(group="hospital")
    return fleet


def busy_agent():
    """Return the actions of an agent with three updates: one pending, one downloading and one rejected."""
    offers = (
        OfferView(rollout=1, kind="maps", name="meters", version="1.4"),
        OfferView(rollout=2, kind="release", name="gateway", version="0.8.0"),
        OfferView(rollout=3, kind="configuration", name="riverside", version="7"),
    )
    error = "maps/acme.yaml:12:7: found the type 'flaot32', expected float32"
    report = Report(
        gateway="gw1",
        group="hospitals",
        installed=(
            Installed(kind="release", name="gateway", version="0.7.0"),
            Installed(kind="maps", name="meters", version="1.3", since_ms=START_MS - 40 * 86_400_000),
        ),
        updates=(
            Update(rollout=1, phase="refused", reason=error, since_ms=START_MS),
            Update(rollout=2, phase="fetching", fetched_bytes=2, total_bytes=5, since_ms=START_MS),
            Update(rollout=3, phase="waiting", reason="for its window, Sunday 02:00", since_ms=START_MS),
        ),
    )
    identity = Identity(gateway="gw1", group="hospitals", url="https://fleet.example:8443", is_paired=True)

    async def status(_request):
        return AgentView(identity=identity, report=report, offers=offers, contact_ms=START_MS)

    return {"status": status}


@contextlib.contextmanager
def serve_actions(path, actions):
    """Serve `actions` on the Unix socket at `path`."""
    path.parent.mkdir(parents=True, exist_ok=True)
    background = Background()
    server = background.call(serve(path, actions))
    try:
        yield
    finally:
        background.do(server.close)
        background.close()
        path.unlink(missing_ok=True)


def served_at(state, fleet):
    fleet.files = RequestedFiles(fleet.coordinator, fleet.clock)
    return serve_actions(
        Locations.from_state_dir(state).server_socket, fleet.coordinator.actions() | fleet.files.actions()
    )
