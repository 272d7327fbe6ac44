"""Large requests are processed in slices, with a bounded amount of work per event loop iteration."""

import asyncio

import pytest

from drivers.opcua import browsing, structures
from drivers.opcua.nodes.address_space import AddressSpace
from drivers.opcua.subscriptions.items import MonitoringMode
from drivers.opcua.wire.values import EncodedArray
from tests.drivers.opcua.served import NOW, SITE, ServedSite, Session, point
from tests.drivers.opcua.subscription_rig import Client

TAGS = "".join(f'      t{number}: {{at: "hr:{100 + number}", type: uint16}}\n' for number in range(300))


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    return ServedSite(tmp_path_factory.mktemp("site"), text=SITE.replace("    tags:\n", f"    tags:\n{TAGS}"))


def respond_and_count_lookups(site, request, session, monkeypatch):
    """Return the response, and the largest number of node lookups in one event loop iteration."""
    lookups, find = [0], AddressSpace.find

    def counted(space, node_id):
        lookups[-1] += 1
        return find(space, node_id)

    async def main():
        assert site.services[type(request)](session, request, NOW) is None
        tasks = asyncio.gather(*(site._tasks.pop() for _ in range(len(site._tasks))))
        while not tasks.done():
            lookups.append(0)
            await asyncio.sleep(0)

    monkeypatch.setattr(AddressSpace, "find", counted)
    asyncio.run(main())
    return session.answers.pop(), max(lookups)


@pytest.mark.parametrize(("node_class_mask", "is_found"), [(0, True), (128, False)])
def test_browse_is_sliced_whether_or_not_references_match(site, monkeypatch, node_class_mask, is_found):
    node = structures.BrowseDescription(
        node_id=point("press-1"), result_mask=63, node_class_mask=node_class_mask
    )
    request = structures.BrowseRequest(nodes_to_browse=[node] * 10)
    response, most = respond_and_count_lookups(site, request, Session(), monkeypatch)
    assert most <= browsing.REFERENCES_PER_BATCH
    assert isinstance(response.results, EncodedArray), "encoding is part of the turns"
    results = structures.decode(structures.encode(response)).results
    assert results == [site.browse(point("press-1"), node_class_mask=node_class_mask)] * 10
    assert bool(results[0].references) is is_found


def test_the_requests_of_many_clients_share_one_slice(site, monkeypatch):
    node = structures.BrowseDescription(node_id=point("press-1"), result_mask=63)
    request, others = structures.BrowseRequest(nodes_to_browse=[node] * 10), [Session() for _ in range(5)]
    for session in others:
        assert site.services[structures.BrowseRequest](session, request, NOW) is None
    response, most = respond_and_count_lookups(site, request, Session(), monkeypatch)
    assert most <= browsing.REFERENCES_PER_BATCH
    assert {structures.encode(session.answers.pop()) for session in others} == {structures.encode(response)}


def test_browse_next_is_sliced(site, monkeypatch):
    session = Session()
    points = [site.browse(point("press-1"), session=session, most=150).continuation_point for _ in range(16)]
    request = structures.BrowseNextRequest(continuation_points=points)
    response, most = respond_and_count_lookups(site, request, session, monkeypatch)
    assert most <= browsing.REFERENCES_PER_BATCH
    results = structures.decode(structures.encode(response)).results
    assert [len(result.references) for result in results] == [150] * 16


def test_a_long_read_is_sliced_and_survives_a_reload(tmp_path):
    site, session = ServedSite(tmp_path), Session()
    nodes = [structures.ReadValueId(node_id=point("press-1/count"), attribute_id=13)] * 5000
    request = structures.ReadRequest(nodes_to_read=nodes)
    assert site.services[structures.ReadRequest](session, request, NOW) is None
    site.reload('{"press-1/count": {}}')
    site.put("press-1/count", 7)
    site.finish()
    results = structures.decode(structures.encode(session.answers[0])).results
    assert [result.value.value for result in results] == [7] * 5000


def test_new_items_do_not_report_while_their_response_is_encoded(site):
    client = Client(site)
    number = client.subscribe().subscription_id
    node = structures.ReadValueId(node_id=point("press-1/count"), attribute_id=13)
    items = [structures.MonitoredItemCreateRequest(item_to_monitor=node, monitoring_mode=2)] * 1500
    request = structures.CreateMonitoredItemsRequest(subscription_id=number, items_to_create=items)
    created = site.server._point_services.subscribing.subscriptions.get_by_id(number).items

    async def main():
        assert site.services[type(request)](client, request, NOW) is None
        task = asyncio.create_task(site._tasks.pop())
        while not task.done():
            assert {item.mode for item in created.values()} == {MonitoringMode.SAMPLING}
            await asyncio.sleep(0)

    asyncio.run(main())
    assert {item.mode for item in created.values()} == {MonitoringMode.REPORTING}
