"""A cluster of real gateways with earlier releases."""

import pytest

from script.releases import PREVIOUS_RELEASE, Release
from tests.cluster.members import Members
from tests.support.release import STEP, release_prefix, unpack_release
from tests.system.process import no_tracebacks
from tests.system.waiting import until

pytestmark = [pytest.mark.kills, pytest.mark.timeout(300)]


def test_a_member_that_is_too_old_is_ignored_until_it_runs_the_previous_release(tmp_path, request):
    too_old = release_prefix(unpack_release(tmp_path / "too-old", Release.V0_5_0))
    previous = release_prefix(unpack_release(tmp_path / "previous", PREVIOUS_RELEASE))
    members = Members(tmp_path / "site", before=lambda _: too_old)
    request.addfinalizer(members.stop)
    gateways = members.gateways

    def seen(by, number):
        return next((each for each in members.view(by).get("members", []) if each["number"] == number), {})

    def warnings():
        return " ".join(gateways[1].status()["health"]["warnings"])

    def put(number, key):
        until(lambda: "is done" in members.cluster(number, "put", key, "stored"), f"the write of {key}")

    members.start_all()
    put(1, "before")
    until(lambda: seen(1, 2)["version"] == seen(2, 1)["version"] == "0.5.0", "the versions")
    for gateway in gateways.values():
        gateway.stop()

    # Members 1 and 2 remember each other as too old.
    for number, prefix in ((1, ()), (2, ()), (3, too_old)):
        gateways[number].launch(*prefix)
    for gateway in gateways.values():
        gateway.await_log("gateway runs")
    until(lambda: "member 3 runs 0.5.0" in warnings() and STEP in warnings(), "the warning")
    assert "member 2 runs" not in warnings()
    assert STEP in gateways[1].log
    until(lambda: STEP in seen(3, 1).get("trouble", ""), "the reason at the old member")
    revision = members.view(3)["revision"]
    put(1, "during")
    assert "stored" in members.cluster(2, "get", "before")
    assert (seen(1, 3)["role"], seen(1, 3)["is_connected"], members.view(1)["survives"]) == (
        "voter",
        False,
        0,
    )
    assert (members.view(3)["leader"], members.view(3)["revision"]) == (None, revision)

    gateways[3].stop()
    gateways[3].start(*previous)
    until(
        lambda: members.view(1)["survives"] == 1 and "member 3" not in warnings(),
        lambda: f"health: {warnings()}",
    )
    assert seen(1, 3)["version"] == "0.6.0"
    members.make_leader(3)
    put(1, "after")
    for key in ("before", "during", "after"):
        assert "stored" in members.cluster(3, "get", key)
    no_tracebacks(gateways.values())
