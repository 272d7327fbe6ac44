"""An alarm is raised 90 days before the application certificate of a server or client expires."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from gateway.features.alarms.plan import AlarmPlan
from tests.drivers.opcua.event_rig import DAY, Alarms
from tests.drivers.opcua.reading_client import ReadingClient
from tests.drivers.opcua.served import ServedSite


@pytest.mark.parametrize(("days", "expected"), [(91, ""), (89, " ends on "), (-1, " ended on ")])
def test_server_alarm_stays_until_certificate_is_renewed(tmp_path: Path, days: int, expected: str) -> None:
    site, alarms = ServedSite(tmp_path), Alarms()
    server: Any = site.server
    server.report_faults_to(alarms)
    for ends_ns in (site.clock.wall_ns() + days * DAY, site.clock.wall_ns() + 7000 * DAY):
        server.endpoints = SimpleNamespace(identity=SimpleNamespace(ends_ns=ends_ns))
        server._check_certificate_expiry()
        ((source, texts),) = alarms.sets.items()
        assert source == ("link mes", "certificate")
        assert bool(texts) is bool(expected)
        assert all(expected in text and "gateway opcua renew --link mes" in text for text in texts)
        expected = ""


def test_the_alarm_needs_no_configuration(tmp_path: Path) -> None:
    alarms = ServedSite(tmp_path).compiled.plan(AlarmPlan)
    assert alarms is not None
    assert "link mes" in alarms.fault_devices


def test_client_raises_alarm_even_while_server_is_unreachable(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    pytest.importorskip("asyncua", reason="the client runs on it")
    from drivers.opcua.client import driver

    client, alarms = ReadingClient(tmp_path, "127.0.0.1", "", "security: sign"), Alarms()
    client.driver.report_faults_to(alarms)
    assert client.parts.fault_devices == ("link press",)

    @asynccontextmanager
    async def refuse_connection(*_: object) -> AsyncIterator[None]:
        client.driver._trust.ends_ns = client.driver._clock.wall_ns() + 30 * DAY
        raise OSError("refused")
        yield

    monkeypatch.setattr(driver, "open_session", refuse_connection)

    async def connect() -> None:
        with pytest.raises(OSError, match="refused"):
            await client.driver._connect().__aenter__()

    asyncio.run(connect())
    (text,) = alarms.sets["link press", "certificate"]
    assert "trust the new certificate" in text
