"""Tests of the example driver: sensors are read and published, and its errors affect no other link."""

import asyncio
from collections.abc import Callable
from pathlib import Path

import msgspec
import pytest

from gateway.aio.clock import SystemClock
from gateway.config.load import load
from gateway.features.demo.mqtt_client import MqttClient
from gateway.pipeline.commands.submissions import IN_FLIGHT
from gateway.pipeline.plan.kinds import kinds
from gateway.runtime.runtime import Gateway
from tests.aio.memory import until
from tests.examples.hwmon_site import SITE, site
from tests.support.dead_port import dead_port
from tests.support.peers import mosquitto
from tests.support.plugins import install_drivers
from tests.support.timeouts import scaled_timeout

__all__ = ["site"]  # fixtures

ROOT = Path(__file__).parents[2]
EXAMPLE = ROOT / "examples/driver-hwmon"


@pytest.mark.interop
def test_sensors_are_read_and_published(site: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.syspath_prepend(str(EXAMPLE))
    with install_drivers(hwmon="driver_hwmon.plugin:PLUGIN"), mosquitto(site) as broker:
        (site / "gateway.yaml").write_text(SITE % (site / "sys", broker.port))
        client = MqttClient(host=broker.host, port=broker.port, client_id="reader")
        client.connect(timeout_s=scaled_timeout(5))
        client.subscribe("cabinet/#", timeout_s=scaled_timeout(5))
        asyncio.run(_run(site))
        published = {
            message.topic: msgspec.json.decode(message.payload)
            for message in client.messages(wait_s=scaled_timeout(1))
        }
        client.close()
    assert (published["cabinet/cpu"]["v"], published["cabinet/cpu"]["q"]) == (45.5, "good")
    assert (published["cabinet/window"]["v"], published["cabinet/window"]["q"]) == (None, "bad/invalid")


@pytest.mark.parametrize(
    ("lacking", "reason"),
    [
        ("levels", "the driver (HwmonDriver) does not fully implement LinkDriver: it lacks levels"),
        ("__init__", "the driver failed: TypeError: "),
    ],
)
def test_driver_that_cannot_be_created_does_not_stop_other_links(
    site: Path, monkeypatch: pytest.MonkeyPatch, lacking: str, reason: str
) -> None:
    monkeypatch.syspath_prepend(str(EXAMPLE))
    port = dead_port()

    async def main() -> None:
        running = Gateway(site / "gateway.yaml", state=site / "state", clock=SystemClock())
        loaded = load(site / "gateway.yaml", kinds())
        task = asyncio.get_running_loop().create_task(running.run(loaded))
        await until(lambda: hasattr(running, "status") and len(running.status.status().links) == 2)
        links = {link.name: link for link in running.status.status().links}
        assert links["board"].state == "down"
        assert links["board"].reason.startswith(reason)
        assert links["plc"].peer == f"127.0.0.1:{port}"
        running._stop.set()
        assert await task == 0

    text = (site / "gateway.yaml").read_text()
    text = text.replace("\nlinks: {", f'\nlinks: {{plc: {{driver: modbus, host: "127.0.0.1:{port}"}}, ')
    (site / "gateway.yaml").write_text(text)
    with install_drivers(hwmon="driver_hwmon.plugin:PLUGIN"):
        from driver_hwmon.driver import HwmonDriver

        monkeypatch.delattr(HwmonDriver, lacking)
        asyncio.run(main())


class _BrokenReport:
    """An unexpected report from a driver: reading its state raises an error."""

    @property
    def state(self) -> str:
        raise OSError("the library is gone")


@pytest.mark.parametrize(
    ("asked", "answer", "reason"),
    [
        (
            "report",
            lambda _self, _now_ns: 1 / 0,
            "the driver failed to report its status: ZeroDivisionError: ",
        ),
        ("report", lambda _self, _now_ns: _BrokenReport(), "the driver failed to report its status: "),
        ("levels", lambda _self: 1 / 0, ""),
        ("levels", lambda _self: (IN_FLIGHT.at(1, 2),), ""),
    ],
)
def test_failing_driver_report_does_not_break_status_or_metrics(
    site: Path, monkeypatch: pytest.MonkeyPatch, asked: str, answer: Callable[..., object], reason: str
) -> None:
    monkeypatch.syspath_prepend(str(EXAMPLE))
    port = dead_port()

    async def main() -> None:
        running = Gateway(site / "gateway.yaml", state=site / "state", clock=SystemClock())
        task = asyncio.get_running_loop().create_task(running.run(load(site / "gateway.yaml", kinds())))
        await until(lambda: hasattr(running, "status") and len(running.status.status().links) == 2)
        running.status.each_second()
        links = {link.name: link for link in running.status.status().links}
        assert links["plc"].peer == f"127.0.0.1:{port}"
        assert links["board"].reason.startswith(reason)
        assert links["board"].state == ("down" if reason else "up")
        assert running.status.line().startswith(f"links {0 if reason else 1} of 2 up")
        bounded = next(
            family for family in running.status.families() if family.name == "gateway_link_in_flight_requests"
        )
        assert [sample.labels for sample in bounded.samples] == [(("link", "plc"),)]
        running._stop.set()
        assert await task == 0

    text = (site / "gateway.yaml").read_text()
    text = text.replace("\nlinks: {", f'\nlinks: {{plc: {{driver: modbus, host: "127.0.0.1:{port}"}}, ')
    (site / "gateway.yaml").write_text(text)
    with install_drivers(hwmon="driver_hwmon.plugin:PLUGIN"):
        from driver_hwmon.driver import HwmonDriver

        monkeypatch.setattr(HwmonDriver, asked, answer)
        asyncio.run(main())


async def _run(site: Path) -> None:
    running = Gateway(site / "gateway.yaml", state=site / "state", clock=SystemClock())
    loaded = load(site / "gateway.yaml", kinds())
    task = asyncio.get_running_loop().create_task(running.run(loaded))

    def current_values() -> dict[str, tuple[object, str]]:
        return {point.name: (point.value, point.quality) for point in running.status.points(0)().points}

    await until(
        lambda: hasattr(running, "status") and current_values().get("cabinet/cpu", (0, ""))[1] == "good"
    )
    assert current_values() == {
        "cabinet/cpu": (45.5, "good"),
        "cabinet/fan": (1180.0, "good"),
        "cabinet/door": (-1.25, "good"),
        "cabinet/window": (None, "bad/invalid"),
        "cabinet/gone": (None, "bad/no-such-address"),
        "cabinet/which": (None, "bad/no-such-address"),
    }
    (link,) = running.status.status().links
    assert (link.state, link.devices[0].state) == ("up", "degraded")
    assert "28-0316a2794b00: found a wrong checksum" in link.devices[0].reason
    running._stop.set()
    assert await task == 0
