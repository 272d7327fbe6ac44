"""Statistics on the alarm pages: stale alarms and the alarm rate."""

from __future__ import annotations

import asyncio
import re
from datetime import UTC, datetime, timedelta
from pathlib import Path

from gateway.api.management.wire import WireRequest
from gateway.features.alarms.history_views import AlarmChangeView
from gateway.features.alarms.operating.search import AlarmPage
from gateway.features.alarms.payloads import AlarmView
from gateway.features.alarms.routes.history_routes import AlarmHistoryView, FrequentAlarm
from tests.console.console_in_memory import Answer, Gateway, console, send_request
from tests.support.virtual_time import run

NOW = datetime.fromtimestamp(1_700_000_000, UTC)  # the time of the in-memory gateway
VERA = {"cookie": "gateway-session=of-vera"}
FREQUENT = FrequentAlarm(name="link plc:down", text="check `host`", count=5)


def alarm(name: str, *, hours: float) -> AlarmView:
    since = (NOW - timedelta(hours=hours)).isoformat()
    return AlarmView(
        name=name, state="acknowledged", priority="high", device="pump", condition="high", active=True,
        acknowledged=True, confirmed=False, quality="good", since=since, changed=since, sequence=1,
        first_out=hours > 24,
    )  # fmt: skip


def raised(*, minutes: float) -> AlarmChangeView:
    at = NOW - timedelta(minutes=minutes)
    return AlarmChangeView(
        time_ms=int(at.timestamp() * 1000), name="pump/speed:high", active=True, priority="high", text="fast",
        value=3, unit="",
    )  # fmt: skip


def respond(request: WireRequest) -> Answer:
    if request.path == "/alarms/list":
        alarms = alarm("pump/old:high", hours=25), alarm("pump/new:high", hours=23)
        return 200, AlarmPage(alarms=alarms, count=2, stale=1, sequence=1)
    if request.path == "/alarms/history":
        changes = tuple(raised(minutes=minutes) for minutes in (1, 9, 11, 12, 13))
        return 200, AlarmHistoryView(
            hours=24,
            count=5,
            most_in_ten_minutes=4,
            last_ten_minutes=2,
            frequent=(FREQUENT,),
            changes=changes,
        )
    return 200, []


async def page(folder: Path, path: str) -> str:
    app, gateway = console(folder), Gateway(respond)
    gateway.connect_console(app)
    response = await send_request(app, "GET", path, **VERA)
    assert response.code == 200, response.body
    await asyncio.sleep(0)
    return re.sub(r"\s+", " ", re.sub(r"<(?!gateway-advice)[^>]+>", " ", response.body.decode()))


def test_alarms_active_for_over_a_day_are_marked_stale(tmp_path: Path) -> None:
    text = run(page(tmp_path, "/alarms"))
    old, new = text.split("pump/old:high", 1)[1].split("pump/new:high", 1)[0], text.rpartition("pump/new")[2]
    assert "stale (over 24 h)" in text.split("pump/old:high")[0] + old
    assert "stale (over 24 h)" not in new
    assert text.count("first out") == 1


def test_history_shows_ten_minute_rate_and_stale_count(tmp_path: Path) -> None:
    text = run(page(tmp_path, "/alarms/history"))
    assert "link plc:down <gateway-advice>check `host`" in text
    assert "Last 10 minutes 2 " in text
    assert "Peak per 10 minutes 4 " in text
    assert "Stale (active over 24 h) 1 " in text
