"""One firmware update for two boards, executed by the real state machine in virtual time."""

from datetime import UTC

import pytest

from firmware_bridge.mcuboot import read_image
from gateway.fleet.agent.decisions import Situation, next_request, updates_of
from gateway.fleet.agent.memory import RolloutNotes
from gateway.fleet.agent.observed import observe
from gateway.fleet.host.running_gateway import RouteNotFoundError
from gateway.fleet.report import Report
from tests.firmware_bridge.model_board import ModelBoard
from tests.fleet.coordinated_fleet import CoordinatedFleet, rollout
from tests.fleet.installer.simulation import configuration
from tests.fleet.installer.sites import ImageMaker

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def maker(tmp_path_factory):
    return ImageMaker(tmp_path_factory.mktemp("images") / "maker")


@pytest.fixture(scope="module")
def images(maker):
    return {version: maker.image(version) for version in ("1.0.0", "2.0.0", "3.0.0")}


def configure(site, *names):
    firmware = {"folder": str(site.locations.firmware / "boiler")}
    tags = {"firmware": {"at": "firmware:version", "write": {}}}
    links = {
        name: {"driver": "rtos", "host": f"127.0.0.1:{port}", "image_key": "maker.pem"}
        for port, name in enumerate(names, 1337)
    }
    devices = {name: {"link": name, "firmware": firmware, "tags": tags} for name in names}
    site.write({"gateway.yaml": configuration(links=links, devices=devices)})
    site.gateway.reload()


@pytest.fixture
def new_boards(site, maker, images):
    site.write({"maker.pem": maker.public})
    configure(site, "first", "second")
    for name in ("first", "second"):
        site.gateway.boards[name] = ModelBoard(lambda: site.time.now_s, "1.0.0", hash_of(images["1.0.0"]))
    return tuple(site.gateway.boards.values())


@pytest.fixture
def boards(site, images, new_boards):
    """Return two boards that run the fleet's version 1.0.0."""
    assert install(site, images, "1.0.0").phase == "kept"
    return new_boards


def hash_of(image):
    return read_image(image).hash.hex()


def install(site, images, version):
    return site.install("firmware", "boiler", version, {"a.bin": images[version]})


def situation_of(site, offers=(), notes=None, recalled=()):
    return Situation(
        now_ms=site.time.wall_ns() // 10**6,
        zone=UTC,
        is_paired=True,
        offers=offers,
        notes=notes or {},
        installer=site.status(),
        release="1.4.0",
        recalled=recalled,
    )


def versions(boards):
    return [board.version for board in boards]


def test_each_board_needs_a_new_turn(site, images, boards):
    update = install(site, images, "2.0.0")
    assert (update.cause, versions(boards)) == ("schedule", ["2.0.0", "1.0.0"])
    assert (site.request("install", update.rollout).phase, versions(boards)) == ("kept", ["2.0.0"] * 2)


def test_failure_is_reported_while_the_rollback_of_another_board_waits(site, images, boards):
    first, second = boards
    second.bad_hashes = {hash_of(images["2.0.0"])}
    second.on_restart = lambda *_: setattr(first, "is_when_true", False)
    update = site.request("install", install(site, images, "2.0.0").rollout)
    assert (update.phase, versions(boards)) == ("failed", ["2.0.0", "1.0.0"])
    assert "starts is bad" in update.reason
    assert "press/running" in update.reason
    offers = site.installer()._preparation.verify().offers
    for attempt, phase in ((1, "failed"), (2, "waiting")):  # a retry must not time out during the rollback
        notes = {update.rollout: RolloutNotes(attempt=attempt)}
        assert [entry.phase for entry in updates_of(situation_of(site, offers, notes))] == [phase]
    first.is_when_true = True
    assert (site.request("refresh", update.rollout).phase, versions(boards)) == ("failed", ["1.0.0"] * 2)
    assert not site.status().suspended


@pytest.mark.parametrize("is_spare", [True, False])
def test_rollback_restores_the_kept_image_on_a_board_that_ran_another(site, images, boards, is_spare):
    first, second = boards
    second.is_when_true = False
    if is_spare:
        first.replace("0.9.0", "09")
    else:
        site.request("refresh", install(site, images, "2.0.0").rollout, is_withdrawn=True)
    number = install(site, images, "3.0.0").rollout
    assert versions(boards) == ["3.0.0", "1.0.0"]
    assert (site.request("go_back", number).phase, versions(boards)) == ("returned", ["1.0.0"] * 2)


def test_removing_a_waiting_board_leaves_the_updated_one_alone(site, images, boards, monkeypatch):
    def firmware(device):
        if device == "second":
            raise RouteNotFoundError("no such device")
        return read_state(device)

    (first, second), read_state = boards, site.gateway.firmware
    second.is_when_true = False
    number = install(site, images, "2.0.0").rollout
    first.on_restart = lambda *_: pytest.fail("the board was restarted")
    configure(site, "first")
    monkeypatch.setattr(site.gateway, "firmware", firmware)
    assert (site.request("refresh", number).phase, first.version) == ("kept", "2.0.0")


def test_board_that_is_switched_off_on_probation_fails_the_update(site, images, boards):
    """The gateway cannot distinguish this from an image that hangs."""
    first, _ = boards
    site.time.after(15, lambda: setattr(first, "is_on", False))
    update = install(site, images, "2.0.0")
    assert (update.phase, "stopped responding" in update.reason) == ("failed", True)
    first.power_cycle()
    first.is_on = True
    assert (site.request("install", update.rollout).phase, versions(boards)) == ("failed", ["1.0.0"] * 2)
    site.request("install", update.rollout, attempt=2)
    assert site.request("install", update.rollout, attempt=2).phase == "kept"


def test_server_allows_a_long_trial_but_not_an_endless_one(site, images, boards):
    boards[0].trial_s, reported = 200, []
    site.time.after(30, lambda: reported.extend(site.status().updates))
    number = install(site, images, "2.0.0").rollout
    fleet = CoordinatedFleet(["a"], rollout(number, silent_s=60, watch_s=60))
    fleet.check_in(report := Report(gateway="a", group="plants", updates=tuple(reported)))
    fleet.restart()
    for state in ["running"] * 5 + ["stopped"]:
        fleet.check_in(report)
        fleet.wait(50)
        assert fleet.rollout(number).state == state


def withdraw_between_boards(site, images):
    number = install(site, images, "2.0.0").rollout
    site.request("refresh", number, is_withdrawn=True)
    return number


def drift(site):
    states = {name: board.state() for name, board in site.gateway.boards.items()}
    return observe(site.status(), states, (), dict.fromkeys(states, "boiler")).drift


def follow_recalls(site, *recalled):
    """Submit the request of an agent whose plan is empty, and return whether it has one."""
    situation = situation_of(site, recalled=recalled)
    if request := next_request(situation, updates_of(situation), None, is_unreached=False):
        site.request(request.action, request.rollout, recalled=request.recalled)
    return request is not None


@pytest.mark.usefixtures("new_boards")
def test_first_firmware_that_is_withdrawn_between_boards_is_reported(site, images):
    number = withdraw_between_boards(site, images)
    [line] = drift(site)
    assert line.startswith("first runs firmware 2.0.0")
    assert f"roll-out {number}" in line
    assert site.request("install", install(site, images, "3.0.0").rollout).phase == "kept"
    assert (drift(site), follow_recalls(site, number)) == ((), False)


@pytest.mark.parametrize("by_root", [False, True])
def test_firmware_that_is_withdrawn_between_boards_can_be_rolled_back(site, images, boards, by_root):
    number = withdraw_between_boards(site, images)
    assert (follow_recalls(site), versions(boards)) == (False, ["2.0.0", "1.0.0"])
    assert site.installer().roll_back("firmware") if by_root else follow_recalls(site, number)
    assert (site.update(number).phase, versions(boards)) == ("returned", ["1.0.0"] * 2)
    assert (drift(site), follow_recalls(site, number)) == ((), False)


def test_withdrawn_firmware_is_not_rolled_back_to_a_recalled_image(site, images, boards):
    number = withdraw_between_boards(site, images)
    assert [follow_recalls(site, number - 1, number) for _ in range(2)] == [True, False]
    assert (versions(boards), len(drift(site))) == (["2.0.0", "1.0.0"], 1)


def test_firmware_waits_for_a_configuration_without_errors(site, images, boards):
    site.write({"gateway.yaml": configuration(devices=7)})
    update = install(site, images, "2.0.0")
    assert (update.phase, update.cause) == ("waiting", "prerequisite")


def test_rollback_whose_image_was_reverted_is_repeated_only_by_root(site, images, boards):
    first, _ = boards
    number = site.request("install", install(site, images, "2.0.0").rollout).rollout
    first.trial_s = 60
    site.time.after(30, first.power_cycle)
    for _ in range(2):
        assert "cannot roll back" in site.request("go_back", number).reason
        assert versions(boards) == ["2.0.0"] * 2
    assert (site.installer().roll_back("firmware").phase, versions(boards)) == ("returned", ["1.0.0"] * 2)
