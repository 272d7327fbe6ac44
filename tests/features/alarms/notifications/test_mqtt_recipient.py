"""Notifications over MQTT: they are queued while the broker is down, and a failure raises an alarm."""

from __future__ import annotations

from pathlib import Path

import msgspec
import pytest

from gateway.aio.clock import SystemClock
from gateway.api.management.router import Router
from gateway.api.request import Caller, Listener, Request
from gateway.config.load import check
from gateway.core.errors import LinkError
from gateway.core.role import Role
from gateway.features.alarms.routes.history_routes import AlarmRoutes
from gateway.pipeline.plan.kinds import kinds
from tests.features.alarms.notifications.mqtt_rig import SITE, MqttNotificationRig, site
from tests.support.declared_limits import reaches
from tests.support.virtual_time import run


def test_a_flood_is_one_message_and_reminders_follow_until_it_is_acknowledged(tmp_path: Path) -> None:
    async def main() -> None:
        plant = MqttNotificationRig(tmp_path)
        await plant.service.start(site(tmp_path))
        for number in range(30):
            plant.alarm(f"pump-{number}/speed")
        await plant.seconds(60)
        [(topic, message)] = plant.messages
        assert topic == "board/hall/gw1"
        assert (message["type"], message["gateway"], len(message["alarms"])) == ("alarms", "gw1", 30)
        for number in range(1, 30):
            plant.alarm(f"pump-{number}/speed", is_acknowledged=True)
        await plant.seconds(700)
        (_, reminder) = plant.messages[-1]
        assert [entry["what"] for entry in reminder["alarms"]] == ["reminder"]
        assert reminder["id"] != message["id"]
        plant.alarm("pump-0/speed", is_acknowledged=True)
        await plant.seconds(1200)
        assert len(plant.messages) == 2
        await plant.service.stop()

    run(main())


def test_notifications_missed_during_a_broker_outage_are_sent_after_restart(tmp_path: Path) -> None:
    async def main() -> None:
        plant = MqttNotificationRig(tmp_path)
        await plant.service.start(site(tmp_path))
        plant.rejection = LinkError("not connected to the broker")
        plant.alarm()
        await plant.seconds(30)
        assert plant.faults["notify board"] == [
            "cannot send alarm notifications to board: cloud: not connected to the broker"
        ]
        # retries keep the same ID
        assert len({msgspec.json.decode(payload)["id"] for payload in plant.attempts}) == 1
        [status] = plant.service.recipients()
        assert (status.by, status.waiting) == ("mqtt", 1)
        await plant.service.stop()

        restarted = MqttNotificationRig(tmp_path)
        restarted.states = plant.states
        await restarted.service.start(site(tmp_path))
        await restarted.seconds(10)
        [(_, message)] = restarted.messages
        assert [(entry["what"], entry["alarm"]["name"]) for entry in message["alarms"]] == [
            ("new", "tank/level:high")
        ]
        assert restarted.faults["notify board"] == []
        await restarted.service.stop()

    run(main())


@reaches("gateway.features.alarms.notifications.uplink_message.TIMEOUT_S")
def test_test_message_reports_why_delivery_failed(tmp_path: Path) -> None:
    async def main() -> None:
        plant = MqttNotificationRig(tmp_path)
        await plant.service.start(site(tmp_path))
        assert await plant.service.test("board") == ""
        assert plant.messages[0][1]["type"] == "test"
        plant.rejection = "not authorised"
        assert await plant.service.test("board") == "cloud: not authorised"

        plant.is_unresponsive = True
        assert await plant.service.test("board") == "cloud: not acknowledged within 30 s"
        await plant.service.stop()

    run(main())


@pytest.mark.parametrize(
    ("recipient", "wrong"),
    [
        ("mqtt: {uplink: clod, topic: a}", "no uplink 'clod', expected cloud"),
        ("mqtt: {uplink: host, topic: a}", "an uplink of kind sparkplug, which does not support messages"),
        ("mqtt: {uplink: cloud, topic: 'a/{tag}'}", "unknown placeholder {tag}"),
        (
            "mqtt: {uplink: cloud, topic: a}, webhook: 'http://b'",
            "found webhook and mqtt, expected exactly one of",
        ),
        ("priority: low", "found no mail, webhook or mqtt, expected exactly one of"),
    ],
)
def test_invalid_mqtt_recipient_is_a_configuration_error(tmp_path: Path, recipient: str, wrong: str) -> None:
    (tmp_path / "gateway.yaml").write_text(f"{SITE}notify: {{to: {{board: {{{recipient}}}}}}}\n")
    [error] = check(tmp_path, kinds()).errors
    assert wrong in error


def test_send_test_in_the_console_reports_the_outcome(tmp_path: Path) -> None:
    async def main() -> None:
        plant = MqttNotificationRig(tmp_path)
        await plant.service.start(site(tmp_path))
        router = Router(
            AlarmRoutes(
                alarms=lambda: None,
                notifying=lambda: plant.service,
                clock=SystemClock(),
                zone=lambda: "UTC",
                labels=lambda _: {},
            ).routes()
        )

        async def send(method, path):
            caller = Caller(name="erik", role=Role.ENGINEER)
            return await router.respond(
                Request(caller=caller, method=method, path=path, listener=Listener.API)
            )

        assert (await send("POST", "/notifications/board/test")).code == 204
        assert (await send("POST", "/notifications/bord/test")).code == 404
        assert [message["type"] for _, message in plant.messages] == ["test"]
        plant.rejection = "not authorised"
        failed = await send("POST", "/notifications/board/test")
        assert (failed.code, msgspec.json.decode(failed.body)["detail"]) == (502, "cloud: not authorised")
        assert b"not authorised" in (await send("GET", "/notifications")).body
        await plant.service.stop()

    run(main())
