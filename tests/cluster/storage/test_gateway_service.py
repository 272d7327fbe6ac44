"""Tags, history and commands of a running gateway over gRPC."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import grpc
import pytest
from google.protobuf.duration_pb2 import Duration

from gateway.cluster.storage.errors import fault_of
from gateway.cluster.storage.generated import gateway_service_pb2 as m
from gateway.cluster.storage.generated.gateway_service_pb2_grpc import GatewayServiceStub
from tests.cluster.members import Members
from tests.cluster.storage.storage_process import Storage
from tests.console.console_process import config
from tests.patience import patience
from tests.system.plant import Plant
from tests.system.waiting import Background, until

pytestmark = pytest.mark.kills


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[SimpleNamespace]:
    background = Background()
    plant = Plant(background)
    plant.start()
    sections = {
        name: section for name, section in config(plant).items() if name not in {"version", "gateway"}
    }
    sections |= {"storage": {"listen": "127.0.0.1:0"}, "journal": {"history": {"match": "*/*"}}}
    members = Members(tmp_path_factory.mktemp("site"), 1, site=sections)
    members.begin()
    storage = Storage(members.gateways[1])
    storage.start()
    with storage.channel() as channel:
        stub = GatewayServiceStub(channel)
        yield SimpleNamespace(stub=stub, plant=plant, state=members.gateways[1].state, storage=storage)
    storage.kill()
    members.stop()
    for end in background.at_end:
        end()


def refused(call: Any, request: Any) -> tuple[grpc.StatusCode, str]:
    with pytest.raises(grpc.RpcError) as failed:
        list(call(request, timeout=patience(10))) if "History" in type(request).__name__ else call(
            request, timeout=patience(10)
        )
    error: Any = failed.value
    fault = fault_of(error.trailing_metadata())
    return error.code(), "" if fault is None else fault.field


def test_tags_are_listed_in_pages_and_read_in_order(site: SimpleNamespace) -> None:
    first = site.stub.ListTags(m.ListTagsRequest(page_size=2), timeout=patience(20))
    rest = site.stub.ListTags(m.ListTagsRequest(page_token=first.next_page_token), timeout=patience(10))
    names = [one.tag for one in (*first.tags, *rest.tags)]
    assert len(first.tags) == 2
    assert names == sorted(names)
    [described] = [one for one in rest.tags if one.tag == "oven/sp"]
    assert (described.unit, described.type, described.is_writable) == ("°C", "int", True)
    only = site.stub.ListTags(m.ListTagsRequest(match=["oven/r*", "!oven/r2"]), timeout=patience(10))
    assert [one.tag for one in only.tags] == [
        one for one in names if one.startswith("oven/r") and one != "oven/r2"
    ]

    def read() -> m.ReadTagsResponse | None:
        found = site.stub.ReadTags(m.ReadTagsRequest(tags=["oven/sp", "oven/count"]), timeout=patience(10))
        return found if all(one.quality == "good" for one in found.readings) else None

    found = until(read, "good values")
    assert [one.tag for one in found.readings] == ["oven/sp", "oven/count"]
    assert found.readings[1].value.integer > 0
    assert found.readings[1].time.seconds > 1_700_000_000
    assert refused(site.stub.ReadTags, m.ReadTagsRequest(tags=["oven/sp", "oven/x"])) == (
        grpc.StatusCode.NOT_FOUND,
        "tags[1]",
    )


def test_a_subscription_tells_everything_then_what_changes(site: SimpleNamespace) -> None:
    heard = site.stub.SubscribeTags(
        m.SubscribeTagsRequest(match=["oven/count", "oven/sp"]), timeout=patience(30)
    )
    first = next(heard)
    assert first.is_live
    assert sorted(one.tag for one in first.readings) == ["oven/count", "oven/sp"]
    counts = [one.value.integer for one in first.readings if one.tag == "oven/count"]
    while len(counts) < 4:
        answer = next(heard)
        assert {one.tag for one in answer.readings} <= {"oven/count", "oven/sp"}
        counts += [one.value.integer for one in answer.readings if one.tag == "oven/count"]
    assert counts == sorted(set(counts))
    heard.cancel()


def test_an_application_hears_of_its_own_tags_and_no_more_once_a_right_is_gone(site: SimpleNamespace) -> None:
    storage = site.storage
    who = storage.log_in("ward", "read-tags oven/count", "read-tags oven/sp")
    with grpc.insecure_channel(storage.address) as channel:
        stub = GatewayServiceStub(channel)
        listed = stub.ListTags(m.ListTagsRequest(), metadata=who, timeout=patience(20))
        assert [one.tag for one in listed.tags] == ["oven/count", "oven/sp"]
        heard = stub.SubscribeTags(m.SubscribeTagsRequest(), metadata=who, timeout=patience(60))
        assert sorted(one.tag for one in next(heard).readings) == ["oven/count", "oven/sp"]
        assert any(one.tag == "oven/count" for _ in range(20) for one in next(heard).readings)
        assert "ward may" in storage.app("change", "ward", "--may", "read-tags oven/sp")

        def is_denied() -> bool:
            asked = m.ReadTagsRequest(tags=["oven/count"])
            try:
                stub.ReadTags(asked, metadata=who, timeout=patience(10))
            except grpc.RpcError as error:
                return error.code() is grpc.StatusCode.PERMISSION_DENIED  # type: ignore[attr-defined]  # as all
            return False

        until(is_denied, "the new rights")
        next(heard)  # was on its way
        later = [one.tag for _, answer in zip(range(3), heard, strict=False) for one in answer.readings]
        assert "oven/count" not in later
        heard.cancel()


def test_a_command_is_judged_carried_out_and_written_down_with_its_application(site: SimpleNamespace) -> None:
    request = m.CommandRequest(tag="oven/sp", value=m.ProcessValue(integer=120), id="once")
    done = site.stub.Command(request, timeout=patience(20))
    assert (done.id, done.state, done.reason) == ("once", "verified", "")
    writes = len(site.plant.writes)
    assert site.plant.setpoints[1, 100] == 120
    assert site.stub.Command(request, timeout=patience(20)) == done
    assert len(site.plant.writes) == writes
    too_high = m.CommandRequest(tag="oven/sp", value=m.ProcessValue(integer=999))
    told = site.stub.Command(too_high, timeout=patience(20))
    assert told.state == "rejected"
    assert "200" in told.reason
    lines = [
        json.loads(line)
        for path in Path(site.state).glob("audit/*")
        for line in path.read_text().splitlines()
    ]
    assert {one["issuer"] for one in lines if "issuer" in one and "oven/sp" in json.dumps(one)} == {
        "application:everything"
    }
    nowhere = m.CommandRequest(tag="oven/none", value=m.ProcessValue(integer=1))
    assert refused(site.stub.Command, nowhere)[0] is grpc.StatusCode.NOT_FOUND
    assert refused(site.stub.Command, m.CommandRequest(tag="oven/sp"))[1] == "value"


def test_history_comes_as_it_was_recorded_or_by_spans(site: SimpleNamespace) -> None:
    def read(**more: Any) -> list[m.TagReading]:
        request = m.ReadHistoryRequest(tags=["oven/count"], **more)
        answers = site.stub.ReadHistory(request, timeout=patience(20))
        return [one for answer in answers for one in answer.readings if one.tag]

    found = until(lambda: found if len(found := read()) > 5 else None, "recorded values")
    values = [one.value.integer for one in found if one.quality == "good"]
    assert values == sorted(values)
    [*_, last] = read(every=Duration(seconds=3600), aggregate="max")
    assert last.value.number >= values[-1]
    assert refused(site.stub.ReadHistory, m.ReadHistoryRequest(tags=["oven/*"])) == (
        grpc.StatusCode.NOT_FOUND,
        "tags[0]",
    )
