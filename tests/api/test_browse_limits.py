"""The limits of "Find tags", in virtual time."""

from __future__ import annotations

import asyncio

import pytest

from gateway.aio.clock import SystemClock
from gateway.api.management.browse.files import IMPORTED_MAX, imported_tags
from gateway.api.management.browse.session import IDLE_S, PAGE_S, BrowseSession
from gateway.api.request import ApiError
from gateway.core.contracts.browse import BrowsePage, BrowseQuery
from gateway.core.errors import LinkError
from gateway.core.quality import GOOD
from gateway.kit.browsing import POINTS_MAX, PointDescription, ReportedPoints
from tests.support.declared_limits import reaches
from tests.support.virtual_time import run


class ScriptedBrowser:
    """Takes `query.offset` seconds for a page, and raises `error` if it is set."""

    is_closed = False
    error = None

    async def page(self, query):
        await asyncio.sleep(query.offset)
        if self.error:
            raise self.error
        return BrowsePage(nodes=(), total=7)

    async def close(self):
        self.is_closed = True


def with_session(check):
    async def main():
        session = BrowseSession(ScriptedBrowser(), user="erik", device="meter", wire="")
        running = asyncio.create_task(session.run(lambda: asyncio.sleep(0)))
        await check(session)
        async with asyncio.timeout(1):
            await running
        assert session.browser.is_closed
        assert (await error_of(session)).problem.status == 404

    run(main())


async def error_of(session, seconds=0):
    with pytest.raises(ApiError) as caught:
        await session.page(BrowseQuery(offset=seconds))
    return caught.value


@reaches("gateway.api.management.browse.session.IDLE_S")
def test_idle_session_closes_its_connection():
    async def check(session):
        for _ in range(2):
            await asyncio.sleep(IDLE_S - 1)
            assert (await session.page(BrowseQuery())).total == 7
        await asyncio.sleep(IDLE_S)

    with_session(check)


@reaches("gateway.api.management.browse.session.PAGE_S")
def test_slow_page_ends_the_session():
    async def check(session):
        assert (await session.page(BrowseQuery(offset=int(PAGE_S) - 1))).total == 7
        assert (await error_of(session, int(PAGE_S) + 1)).problem.status == 504

    with_session(check)


def test_dead_device_keeps_the_session_and_a_drivers_bug_ends_it(caplog):
    async def check(session):
        session.browser.error = LinkError("no response")
        assert [(await error_of(session)).problem.status for _ in range(2)] == [502, 502]
        session.browser.error = KeyError("x")
        assert (await error_of(session)).problem.status == 500

    with_session(check)
    assert "driver failed while browsing" in caplog.text


def test_closing_does_not_wait_for_the_device():
    async def check(session):
        waiting = asyncio.gather(error_of(session, 20), error_of(session, 20))
        await asyncio.sleep(1)
        async with asyncio.timeout(0.1):
            await session.close()
        assert [error.problem.status for error in await waiting] == [404, 404]

    with_session(check)


@reaches("gateway.kit.browsing.POINTS_MAX")
def test_station_with_too_many_points():
    points = ReportedPoints(lambda key: PointDescription(str(key[0]), "", "", {}, ""), SystemClock())
    points.record("float", range(POINTS_MAX + 1), [1] * (POINTS_MAX + 1), GOOD)
    points.record("float", [0], [2], GOOD)
    page = run(points.page(BrowseQuery(limit=1), is_loading=False))
    assert (page.total, page.notice) == (POINTS_MAX, "only the first 200,000 points are listed")
    assert page.nodes[0].candidates[0].value == 2


@reaches("gateway.api.management.browse.files.IMPORTED_MAX")
def test_file_with_too_many_tags(tmp_path):
    lines = "".join(f"    t{number}: {{}}\n" for number in range(IMPORTED_MAX))
    (tmp_path / "a.yaml").write_text(f"template:\n  tags:\n{lines}")
    assert len(imported_tags(tmp_path, ())) == IMPORTED_MAX
    (tmp_path / "b.yaml").write_text("devices: {d: {tags: {t: {}}}}\n")
    with pytest.raises(ApiError, match="found 5,001 tags, expected at most 5,000"):
        imported_tags(tmp_path, ())


def test_waiting_pages_are_limited():
    async def check(session):
        waiting = asyncio.gather(*[error_of(session, 20) for _ in range(12)])
        await asyncio.sleep(1)
        await session.close()
        assert {error.problem.status for error in await waiting} == {404, 429}

    with_session(check)
