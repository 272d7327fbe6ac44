"""The overview reports the health model and the alarms, and says "Everything works" only if it does."""

from __future__ import annotations

import asyncio
import re
from pathlib import Path
from typing import Any

import pytest

from gateway.features.alarms.operating.search import AlarmPage
from tests.console.console_in_memory import Gateway, console, send_request
from tests.console.status_samples import MACHINE, NO_TAGS, STATUS, component

WARNING = "found 1 alarm with priority medium that can reach no recipient"


def page_text(folder: Path, path: str = "/", *, alarms: Any = (), warnings: Any = (), **status: Any) -> str:
    """Return the text of a page's main part."""
    responses = {
        "/status": STATUS | status,
        "/machine": MACHINE,
        "/alarms/list": AlarmPage(alarms=alarms, count=len(alarms), sequence=1),
        "/notifications/warnings": {"warnings": warnings},
    }

    async def load() -> str:
        app = console(folder)
        Gateway(lambda request: (200, responses[request.path])).connect_console(app)
        response = await send_request(app, "GET", path, authorization="Bearer of-vera")
        assert response.code == 200
        return response.body.decode()

    main = asyncio.run(load()).partition('tabindex="-1">')[2]
    return " ".join(re.sub(r"<[^>]*>", " ", main).split())


def alarm(name: str, state: str, **more: Any) -> dict[str, Any]:
    facts = {"priority": "urgent", "active": False, "acknowledged": False, "sequence": 1, "quality": "good"}
    return {"name": name, "state": state, **facts, **more}


def down(*names: str) -> dict[str, Any]:
    causes = [{"kind": "index", "name": name, "text": f"index {name} is down"} for name in names]
    return {"attention": {"verdict": "fault", "causes": causes}}


@pytest.mark.parametrize(
    ("status", "headline"),
    [
        ({}, "Everything works."),
        ({"points": NO_TAGS}, "No device is configured."),
        ({"points": NO_TAGS, "components": [component("source", "ward", "ok")]}, "Everything works."),
        (down("a"), "Index a is down."),
        (down(*"abcde"), "Index a is down. Index b is down. Index c is down. And 2 more."),
        ({"services": {"alarms": {"active": 0, "unacknowledged": 2}}}, "2 alarms are unacknowledged."),
        ({"warnings": [WARNING]}, f"Notifications need attention. Notifications: {WARNING}"),
    ],
)
def test_the_headline(tmp_path: Path, status: dict[str, Any], headline: str) -> None:
    assert page_text(tmp_path, **status).startswith(headline)


def test_each_finding_has_its_reason_pending_work_and_last_progress(tmp_path: Path) -> None:
    stalled = {"reason": "no progress", "pending": 1200, "pending_unit": "documents", "progress_age_s": 300}
    components = [
        component("destination", "lab", "degraded", **stalled),
        component("recipient", "shift", "down", reason="connection refused"),
    ]
    text = page_text(tmp_path, components=components)
    assert "recipient shift down connection refused none none destination lab" in text
    assert "destination lab degraded no progress 1,200 documents 5 min ago" in text


def test_an_urgent_trip_is_named_after_its_cause_has_ended(tmp_path: Path) -> None:
    alarms = [alarm("pump/trip:state", "latched", text="Pump tripped")]
    counts = {"active": 0, "unacknowledged": 1, "urgent": 1}
    text = page_text(tmp_path, alarms=alarms, services={"alarms": counts})
    assert text.startswith(
        "1 urgent alarm needs attention. Urgent: Pump tripped pump/trip:state: cleared, unack"
    )


def test_the_alarm_page_warns_and_shows_the_value_that_raised_an_alarm(tmp_path: Path) -> None:
    cleared = alarm("tank/level:high", "cleared", value=0, onset_value=1234570, limit=1234567.0)
    text = page_text(tmp_path, "/alarms", alarms=[cleared], warnings=[WARNING])
    assert WARNING in text
    assert "raised at 1234570, limit 1234567" in text


def test_failed_commands_are_listed(tmp_path: Path) -> None:
    failure = {
        "time": "2026-05-01T12:00:00.000Z",
        "tag": "oven/sp",
        "issuer": "uplink:scada",
        "request": "50",
    }
    failure |= {"outcome": "rejected", "reason": "too low", "count": 3}
    text = page_text(tmp_path, commands={"failures": [failure]})
    assert "oven/sp rejected: too low 50, sent by uplink:scada; the last of 3" in text
