"""The filtered alarm list, "Acknowledge all" and the alarms of a tag, through their routes and pages."""

from __future__ import annotations

import asyncio
import html
import json
import re

import pytest

from gateway.api.management.router import Router
from gateway.api.management.wire import TagInfo
from gateway.api.request import Caller, Request
from gateway.core.role import Role
from gateway.features.alarms.operating.search import FILTER_CHARACTERS_MAX, PAGE_MAX
from gateway.features.alarms.payloads import RecipientStatus
from gateway.features.alarms.routes.list_routes import AlarmListRoutes
from tests.console.console_in_memory import Gateway, console, send_request
from tests.disk.faulty import FaultyFileSystem
from tests.features.alarms.alarm_rig import BASE_CONFIG, SITE, STATE, AlarmRig, compile_config
from tests.pipeline.flow.hub_rig import S
from tests.support.declared_limits import reaches

pytestmark = pytest.mark.slow

OTTO = Caller(name="otto", role=Role.OPERATOR)
HOUR = 3600 * S


class AlarmRoutesRig:
    """The real alarm service behind its routes."""

    async def start(self, folder, text=SITE):
        self.compiled, self.statuses = compile_config(folder, text), []
        self.rig = await AlarmRig(FaultyFileSystem()).start(self.compiled)
        self.service = self.rig.service
        routes = AlarmListRoutes(
            alarms=lambda: self.service, notifying=lambda: self, site=lambda: self.compiled.site
        )
        self.router = Router(routes.routes())
        return self

    def recipients(self):
        return self.statuses

    async def request(self, method, url, body=None, caller=OTTO):
        path, _, query = url.partition("?")
        content = b"" if body is None else json.dumps(body).encode()
        response = await self.router.respond(
            Request(caller=caller, method=method, path=path, query=query, body=content)
        )
        return response.code, json.loads(response.body)

    async def page(self, query=""):
        code, page = await self.request("GET", f"/alarms/list?{query}")
        assert code == 200, page
        return page

    async def names(self, query=""):
        return [alarm["name"] for alarm in (await self.page(query))["alarms"]]

    async def acknowledge(self, **body):
        return await self.request("POST", "/alarms/acknowledge", body)

    def audit(self):
        disk = self.rig.disk
        names = [name for name in disk.listdir(STATE / "audit") if name.startswith("alarms")]
        files = [disk.open_read(STATE / "audit" / name) for name in sorted(names)]
        return [json.loads(line) for file in files for line in file.pread(file.size(), 0).splitlines()]

    def set_all(self, value):
        for layout in self.compiled.layouts:
            if layout.device == "oven":
                self.rig.rig.put(layout, *[value] * len(layout))


def many_alarms(count):
    tags = "".join(f'      t{n}: {{at: "hr:{n}", type: uint16, alarm: {{high: 5}}}}\n' for n in range(count))
    rule = 'alarms: {own: false, publish: [{uplink: cloud, topic: "a/{tag}", priority: low}]}\n'
    return f"{BASE_CONFIG}{rule}devices:\n  oven:\n    link: plc1\n    unit: 1\n    tags:\n{tags}"


async def render(folder, site, url, user="anna"):
    """Return the main part of a console page whose alarm requests go to `site`."""
    responses = {}

    def respond(request):
        if not request.path.startswith("/alarms"):
            return 200, {"warnings": [], "interventions": [], "changes": [], "steps": []}
        return responses.setdefault(f"{request.path}?{request.query}", (503, {}))

    app = console(folder)
    Gateway(respond, tags=(TagInfo(name="t0", labels={"2": "tripped"}),)).connect_console(app)
    while True:  # the scripted gateway cannot wait, so each pass finds one more request
        response = await send_request(app, "GET", url, cookie=f"gateway-session=of-{user}")
        missing = next((key for key, (code, _) in responses.items() if code == 503), None)
        if missing is None:
            return response.body.decode().partition("<main")[2]
        responses[missing] = await site.request("GET", missing)


def text_of(markup):
    return " ".join(html.unescape(re.sub(r"<[^>]*>", "", markup)).split())


def test_unacknowledged_alarms_come_first_and_filters_combine(tmp_path):
    async def main():
        site = await AlarmRoutesRig().start(tmp_path)
        site.rig.scan(level=95, mode=2)
        await site.rig.seconds(1)
        site.rig.scan(level=95, mode=2, door=True)
        assert await site.names() == ["tank/mode:state", "tank/door:state", "tank/level:high"]
        await site.service.acknowledge("tank/mode:state", by="otto")
        site.rig.scan(level=95, mode=2)
        assert await site.names() == ["tank/door:state", "tank/level:high", "tank/mode:state"]
        assert await site.names("offset=1&limit=1") == ["tank/level:high"]
        assert await site.names(f"offset={10**18}") == []
        assert await site.names("state=unacknowledged") == ["tank/door:state", "tank/level:high"]
        assert await site.names("state=active") == ["tank/level:high", "tank/mode:state"]
        assert await site.names("priority=high") == ["tank/mode:state"]
        assert await site.names("text=FEED+level&device=tank") == ["tank/level:high"]
        assert await site.names("text=feed+door") == await site.names("device=tan") == []

        await site.service.shelve("tank/door:state", for_ns=HOUR, by="otto")
        assert await site.names("state=silenced") == ["tank/door:state"]
        assert (await site.names("state=all"))[-1] == "tank/door:state"
        page = await site.page("limit=0")
        assert [page[key] for key in ("count", "unacknowledged", "silenced", "stale")] == [2, 1, 1, 0]
        site.rig.rig.clock.now_ns += 24 * HOUR
        assert (await site.page())["stale"] == 2

    asyncio.run(main())


def test_acknowledge_all_leaves_what_the_operator_has_not_seen(tmp_path):
    async def main():
        site = await AlarmRoutesRig().start(tmp_path)
        site.rig.scan(level=95, door=True, mode=2)
        await site.service.shelve("tank/mode:state", for_ns=HOUR, by="otto")
        seen = (await site.page())["sequence"]
        site.rig.scan(level=5, mode=2)  # `low` is new, and `high` and the door clear
        site.rig.scan(level=5, door=True, mode=2)  # the door is raised again
        await site.service.unshelve("tank/mode:state", by="anna")
        assert await site.acknowledge(sequence=seen, why="round 3") == (
            200,
            {"acknowledged": 1, "newer": 3, "refused": []},
        )
        assert "tank/level:high" not in await site.names()
        record = site.audit()[-1]
        assert [record[key] for key in ("alarm", "did", "by", "comment")] == [
            "tank/level:high",
            "acknowledged",
            "otto",
            "round 3",
        ]
        await site.acknowledge(sequence=(await site.page())["sequence"], text="door")
        assert await site.names("state=unacknowledged") == ["tank/mode:state", "tank/level:low"]

    asyncio.run(main())


@reaches(
    "gateway.features.alarms.operating.search.PAGE_MAX",
    "gateway.features.alarms.operating.search.FILTER_CHARACTERS_MAX",
)
def test_bad_requests_acknowledge_nothing(tmp_path):
    async def main():
        site = await AlarmRoutesRig().start(tmp_path)
        site.rig.scan(level=95)
        seen = (await site.page(f"limit={PAGE_MAX}&text={'x' * FILTER_CHARACTERS_MAX}"))["sequence"]
        for query in (f"limit={PAGE_MAX + 1}", "text=" + "x" * (FILTER_CHARACTERS_MAX + 1), "state=new"):
            assert (await site.request("GET", f"/alarms/list?{query}"))[0] == 400
        for body in ({}, {"sequence": seen, "devcie": "pump"}, {"sequence": seen, "why": "a\nb"}):
            assert (await site.acknowledge(**body))[0] == 400, body
        viewer = Caller(name="vera", role=Role.VIEWER)
        assert (await site.request("POST", "/alarms/acknowledge", {"sequence": seen}, viewer))[0] == 403
        assert await site.names("state=unacknowledged") == ["tank/level:high"]

    asyncio.run(main())


@pytest.mark.parametrize("count", [120, pytest.param(10_050, marks=pytest.mark.long)])
def test_a_long_list_is_paged_and_acknowledged_with_one_write(tmp_path, count):
    async def main():
        site = await AlarmRoutesRig().start(tmp_path, many_alarms(count))
        site.set_all(9)
        await site.rig.sent()
        first = await render(tmp_path, site, "/alarms?text=oven")
        assert first.count("data-alarm=") == 50
        assert len(first) < 60_000
        assert f"1 to 50 of {count:,}" in first
        assert 'href="alarms?text=oven&amp;offset=50"' in first
        assert f"{count - 19:,} to" in await render(tmp_path, site, f"/alarms?offset={count - 20}&text=oven")
        assert f"to {count:,} of {count:,}" in await render(tmp_path, site, "/alarms?offset=99999&text=oven")
        assert "Acknowledge all" not in await render(tmp_path, site, "/alarms", "vera")

        writes, published = [], len(await site.rig.sent())
        site.rig.before_write = lambda: writes.append(1)
        body = json.loads(html.unescape(re.search(r'data-request="([^"]*)"', first)[1]))
        assert (await site.acknowledge(**body))[1]["acknowledged"] == count
        assert len(writes) == 1
        assert len(site.audit()) == count
        assert len(await site.rig.sent()) - published == count
        assert await site.names("state=unacknowledged&device=oven") == []

    asyncio.run(main())


def test_a_cleared_alarm_shows_the_value_that_raised_it(tmp_path):
    async def main():
        site = await AlarmRoutesRig().start(tmp_path, many_alarms(1).replace("uint16", "float32"))
        site.set_all(96.19999694824219)
        site.set_all(0.0)
        assert "raised at 96.2, limit 5 cleared" in text_of(await render(tmp_path, site, "/alarms"))
        assert "at 96.2" in text_of(await render(tmp_path, site, "/tags/oven/t0"))

    asyncio.run(main())


def test_a_state_alarm_shows_the_label_that_raised_it(tmp_path):
    async def main():
        site = await AlarmRoutesRig().start(tmp_path, many_alarms(1).replace("high: 5", "when: 2"))
        site.set_all(2)
        assert "raised at tripped" in text_of(await render(tmp_path, site, "/alarms"))

    asyncio.run(main())


HOOK = 'webhook: "http://127.0.0.1:9/secret"'


@pytest.mark.parametrize(
    ("recipient", "line"),
    [
        ("", "Nobody is notified: no recipient is configured. Add a recipient"),
        (
            HOOK,
            "Nobody is notified: the priority is medium, and the recipient shift gets only high and above.",
        ),
        (f"{HOOK}, match: 'oven/x*'", "Nobody is notified: no recipient matches this tag."),
        (f"{HOOK}, priority: low", "Notifies shift (webhook)."),
        (
            f"{HOOK}, priority: low, after: 10m, days: [monday], hours: 06:00-18:30",
            "Notifies shift (webhook, after 10m, Mon, 06:00-18:30).",
        ),
    ],
)
def test_the_tag_page_says_who_is_notified(tmp_path, recipient, line):
    async def main():
        notify = f"notify: {{to: {{shift: {{{recipient}}}}}}}\n" if recipient else ""
        site = await AlarmRoutesRig().start(tmp_path, many_alarms(1) + notify)
        site.statuses = [RecipientStatus(name="shift", by="webhook", waiting=0, sent_total=0)]
        page = await render(tmp_path, site, "/tags/oven/t0")
        assert line in text_of(page)
        assert 'data-limit="5.0" data-label="high"' in page
        assert "secret" not in page

    asyncio.run(main())


def test_the_tag_page_reports_a_failing_recipient_and_a_shelved_alarm(tmp_path):
    async def main():
        notify = f"notify: {{to: {{shift: {{{HOOK}, priority: low}}}}}}\n"
        site = await AlarmRoutesRig().start(tmp_path, many_alarms(1) + notify)
        site.statuses = [RecipientStatus(name="shift", by="webhook", waiting=1, sent_total=0, fault="<b>502")]
        page = await render(tmp_path, site, "/tags/oven/t0", "vera")
        assert "shift (webhook) failing <b>502." in text_of(page)
        assert "data-form" not in page
        await site.service.shelve("oven/t0:high", for_ns=HOUR, by="otto")
        page = await render(tmp_path, site, "/tags/oven/t0")
        assert "Nobody is notified: the alarm is shelved." in text_of(page)
        assert "Edit alarm" in page

    asyncio.run(main())


def test_a_site_without_alarms_has_empty_lists(tmp_path):
    async def main():
        site = await AlarmRoutesRig().start(tmp_path)
        site.service = None
        assert "No active alarms" in await render(tmp_path, site, "/alarms")
        assert "Add alarm" in await render(tmp_path, site, "/tags/oven/t0")
        assert (await site.acknowledge(sequence=0))[1]["acknowledged"] == 0

    asyncio.run(main())
