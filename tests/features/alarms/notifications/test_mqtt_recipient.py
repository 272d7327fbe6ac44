"""Messages about alarms on a topic: kept while the broker is away, and its failure is an alarm."""

from __future__ import annotations

from pathlib import Path

import msgspec
import pytest

from gateway.config.load import check
from gateway.core.errors import LinkError
from gateway.pipeline.plan.kinds import kinds
from tests.declared_limits import reaches
from tests.features.alarms.notifications.mqtt_rig import SITE, Plant, site
from tests.virtual_time import run


def test_a_flood_is_one_message_and_reminders_follow_until_it_is_acknowledged(tmp_path: Path) -> None:
    async def main() -> None:
        plant = Plant(tmp_path)
        await plant.service.start(site(tmp_path))
        for number in range(30):
            plant.alarm(f"pump-{number}/speed")
        await plant.seconds(60)
        [(topic, said)] = plant.messages
        assert topic == "board/hall/gw1"
        assert (said["type"], said["gateway"], len(said["alarms"])) == ("alarms", "gw1", 30)
        for number in range(1, 30):
            plant.alarm(f"pump-{number}/speed", is_acknowledged=True)
        await plant.seconds(700)
        (_, again) = plant.messages[-1]
        assert [one["what"] for one in again["alarms"]] == ["reminder"]
        assert again["id"] != said["id"]
        plant.alarm("pump-0/speed", is_acknowledged=True)
        await plant.seconds(1200)
        assert len(plant.messages) == 2
        await plant.service.stop()

    run(main())


def test_what_a_broker_that_is_away_missed_comes_after_a_restart_too(tmp_path: Path) -> None:
    async def main() -> None:
        plant = Plant(tmp_path)
        await plant.service.start(site(tmp_path))
        plant.refusal = LinkError("the broker is not connected")
        plant.alarm()
        await plant.seconds(30)
        assert plant.faults["notify board"] == [
            "board cannot be told of alarms: cloud: the broker is not connected"
        ]
        assert len({msgspec.json.decode(one)["id"] for one in plant.tried}) == 1  # the same message again
        [status] = plant.service.recipients()
        assert (status.by, status.waiting) == ("mqtt", 1)
        await plant.service.stop()

        anew = Plant(tmp_path)
        anew.states = plant.states
        await anew.service.start(site(tmp_path))
        await anew.seconds(10)
        [(_, said)] = anew.messages
        assert [(one["what"], one["alarm"]["name"]) for one in said["alarms"]] == [("new", "tank/level:high")]
        assert anew.faults["notify board"] == []
        await anew.service.stop()

    run(main())


@reaches("gateway.features.alarms.notifications.uplink_message.TIMEOUT_S")
def test_a_test_message_says_why_it_did_not_arrive(tmp_path: Path) -> None:
    async def main() -> None:
        plant = Plant(tmp_path)
        await plant.service.start(site(tmp_path))
        assert await plant.service.test("board") == ""
        assert plant.messages[0][1]["type"] == "test"
        plant.refusal = "not authorised"
        assert await plant.service.test("board") == "cloud: not authorised"

        plant.is_silent = True
        assert await plant.service.test("board") == "cloud: not acknowledged within 30 s"
        await plant.service.stop()

    run(main())


@pytest.mark.parametrize(
    ("recipient", "wrong"),
    [
        ("mqtt: {uplink: clod, topic: a}", "no uplink 'clod', expected cloud"),
        ("mqtt: {uplink: host, topic: a}", "an uplink of kind sparkplug, which takes no messages"),
        ("mqtt: {uplink: cloud, topic: 'a/{tag}'}", "unknown placeholder {tag}"),
        ("mqtt: {uplink: cloud, topic: a}, webhook: 'http://b'", "found webhook and mqtt, expected one of"),
        ("priority: low", "found no mail, webhook or mqtt, expected one of"),
    ],
)
def test_a_recipient_that_cannot_be_reached_so_is_said(tmp_path: Path, recipient: str, wrong: str) -> None:
    (tmp_path / "gateway.yaml").write_text(f"{SITE}notify: {{to: {{board: {{{recipient}}}}}}}\n")
    [error] = check(tmp_path, kinds()).errors
    assert wrong in error
