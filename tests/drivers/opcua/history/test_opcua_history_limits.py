"""Edge cases of history reads: periods without data, bounds in pages, and more values than fit on a page."""

import pytest

from drivers.opcua import structures
from drivers.opcua.history import past_values
from drivers.opcua.wire.status_codes import CODE_MASK, StatusCode
from drivers.opcua.wire.values import QualifiedName
from tests.drivers.opcua.history import history_rig as history
from tests.drivers.opcua.history.history_rig import numbers, run
from tests.drivers.opcua.served import SITE, ServedSite, point

NUMERIC = ("AVERAGE", "SLOPED", "TIME_AVERAGE", "TOTAL", "TOTAL_2", "MINIMUM", "MAXIMUM", "COUNT", "DELTA")


async def status_and_value(client, name, start, end):
    [result] = (
        await client.read_processed(getattr(history, name), start, end, end - start)
    ).history_data.data_values
    return result.status & CODE_MASK, result.value and result.value.value


def test_period_without_data_is_neither_good_nor_summed():
    async def scenario(client):
        for name in NUMERIC:
            for start, end in ((-3600, 4), (45, 3600)):
                assert (await status_and_value(client, name, start, end))[
                    0
                ] == StatusCode.UncertainDataSubNormal
            assert await status_and_value(client, name, -20, -10) == (StatusCode.BadNoData, None)
        for name in (*NUMERIC, "INTERPOLATIVE", "PERCENT_GOOD", "BAD_MS", "START"):
            assert await status_and_value(client, name, 86_400, 90_000) == (StatusCode.BadNoData, None)
        assert (await status_and_value(client, "TOTAL_2", -3600, 4))[1] == 0 + 1 + 2 + 3
        assert (await status_and_value(client, "TOTAL", -3600, 4))[1] == 8
        assert (await status_and_value(client, "TOTAL_2", 48, 3600))[1] == 48 + 49
        assert await status_and_value(client, "PERCENT_BAD", -30, 10) == (StatusCode.Good, 75)

    run(scenario)


def test_an_interval_inside_an_outage_has_no_data():
    async def scenario(client):
        for name in ("SLOPED", "TOTAL", "TOTAL_2"):
            assert await status_and_value(client, name, 10.2, 10.8) == (StatusCode.BadNoData, None)

    run(scenario, bad=(10,))


@pytest.mark.parametrize(
    ("start", "end", "expected"),
    [
        (2.5, 11.5, numbers(2, 13)),
        (2, 12, numbers(2, 13)),
        (11.5, 2.5, numbers(12, 1, -1)),
        (12, 2, numbers(12, 1, -1)),
    ],
)
def test_bounds_are_the_same_in_pages_and_at_once(start, end, expected):
    async def scenario(client):
        for size in (0, 1, 2, 4, 5, 10, 11):
            values, rest = [], None
            while not values or rest:
                page = await client.raw(start, end, size, rest, return_bounds=True)
                assert len(client.values(page)) <= (size or 50)
                values, rest = values + client.values(page), page.continuation_point
            assert values == expected

    run(scenario)


def test_long_reads_go_page_by_page(monkeypatch):
    monkeypatch.setattr(past_values, "PAGE_ROWS", 3)

    async def scenario(client):
        assert client.values(await client.read_processed(history.AVERAGE, 0, 40, 20)) == [
            (0, 9.5),
            (20, 29.5),
        ]
        assert client.values(await client.raw(None, 40, 5)) == numbers(40, 35, -1)
        times = [client.at(second) for second in (45.5, 1, 20.5)]
        assert client.values(await client.read_history(structures.ReadAtTimeDetails(req_times=times))) == [
            (45.5, 45), (1, 1), (20.5, 20),
        ]  # fmt: skip

    run(scenario)


def test_history_configuration_of_tag_is_stepped(tmp_path):
    text = SITE.replace("links:\n", 'journal: {history: {match: ["*/temp"]}}\nlinks:\n')
    site = ServedSite(tmp_path, text=text)

    def follow(tag, *names):
        elements = [structures.RelativePathElement(target_name=QualifiedName(0, name)) for name in names]
        path = structures.BrowsePath(
            starting_node=point(tag), relative_path=structures.RelativePath(elements=elements)
        )
        [result] = site.call_service(
            structures.TranslateBrowsePathsToNodeIdsRequest(browse_paths=[path])
        ).results
        return result.targets

    for names, expected in ((["Stepped"], True), (["AggregateConfiguration", "PercentDataGood"], 100)):
        assert follow("press-1/temp", "HA Configuration", *names)
        node = point("/".join(["press-1/temp/HA Configuration", *names]))
        request = structures.ReadRequest(
            nodes_to_read=[structures.ReadValueId(node_id=node, attribute_id=13)]
        )
        assert site.call_service(request).results[0].value.value == expected
    assert not follow("press-1/sp", "HA Configuration")
