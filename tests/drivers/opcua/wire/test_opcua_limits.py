"""The server enforces the limits that it advertises."""

import pytest

from drivers.opcua import structures
from drivers.opcua.wire.status_codes import StatusCode
from drivers.opcua.wire.values import NodeId
from tests.drivers.opcua.served import ServedSite
from tests.drivers.opcua.subscription_rig import Client
from tests.support.declared_limits import reaches

RAW = structures.ReadRawModifiedDetails(start_time=1, end_time=2)
REQUESTS = {  # keyed by the node ID of the variable in OperationLimits
    11705: lambda count: structures.ReadRequest(nodes_to_read=[structures.ReadValueId()] * count),
    11707: lambda count: structures.WriteRequest(nodes_to_write=[structures.WriteValue()] * count),
    11709: lambda count: structures.CallRequest(methods_to_call=[structures.CallMethodRequest()] * count),
    11710: lambda count: structures.BrowseRequest(nodes_to_browse=[structures.BrowseDescription()] * count),
    11711: lambda count: structures.RegisterNodesRequest(nodes_to_register=[NodeId(0, 1)] * count),
    11712: lambda count: structures.TranslateBrowsePathsToNodeIdsRequest(
        browse_paths=[structures.BrowsePath()] * count
    ),
    12165: lambda count: structures.HistoryReadRequest(
        history_read_details=RAW, nodes_to_read=[structures.HistoryReadValueId()] * count
    ),
}


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    return ServedSite(tmp_path_factory.mktemp("site"))


def read_limit(site, number):
    (result,) = site.read(NodeId(0, number))
    return result.value.value


@pytest.mark.parametrize("number", REQUESTS)
@reaches(
    "drivers.opcua.reading.NODES_MAX",
    "drivers.opcua.writing.NODES_MAX",
    "drivers.opcua.browsing.NODES_MAX",
    "drivers.opcua.methods.calling.METHODS_MAX",
    "drivers.opcua.history.history_reading.NODES_MAX",
)
def test_advertised_operation_limits_are_enforced(site, number):
    most, make = read_limit(site, number), REQUESTS[number]
    assert most > 0
    assert not isinstance(site.call_service(make(most)), int)
    assert site.call_service(make(most + 1)) == StatusCode.BadTooManyOperations


def test_advertised_item_and_subscription_limits_are_enforced(site):
    client = Client(site)
    subscription = client.subscribe().subscription_id
    most = read_limit(site, 11714)
    assert len(client.monitor(subscription, *[NodeId(0, 1)] * most)) == most
    assert client.monitor(subscription, *[NodeId(0, 1)] * (most + 1)) == StatusCode.BadTooManyOperations
    (item,) = client.monitor(subscription, NodeId(0, 2258), queue_size=1 << 31)
    assert item.revised_queue_size == read_limit(site, 31916)
    for _ in range(read_limit(site, 24098) - 1):
        assert not isinstance(client.subscribe(), int)
    assert client.subscribe() == StatusCode.BadTooManySubscriptions
