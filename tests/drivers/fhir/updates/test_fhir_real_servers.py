"""Updates at servers with a slow search index, or that treat `meta` as HAPI FHIR does."""

from __future__ import annotations

import asyncio
import json
import uuid
from contextlib import AsyncExitStack, suppress
from typing import Any
from unittest.mock import Mock

import pytest

from drivers.fhir.definitions.resource import Resource, read_json
from drivers.fhir.rest import index_lag
from drivers.fhir.rest.recent_writes import RESOURCES_MAX, RecentWrites
from drivers.fhir.rest.transaction_updates import CONFLICT_S_MAX, ConflictTimer
from drivers.fhir.server.http_session import Request, Response
from gateway.core.errors import LinkError
from tests.drivers.fhir.rest.fhir_servers import destination, outgoing
from tests.drivers.fhir.results.result_messages import Records
from tests.drivers.fhir.updates.feed_messages import feed
from tests.drivers.fhir.updates.timed_results import at, oru, pulses
from tests.drivers.fhir.updates.update_rig import NULL, Server, adt, listening, segment
from tests.drivers.fhir.validation.map_rig import errors_in

pytestmark = pytest.mark.slow


class SlowIndex(Server):
    """Searches see only `index`. Reads and conditions are current."""

    def __init__(self) -> None:
        super().__init__()
        self.index = Server()
        self.loses_response = False  # that to the next write, as a proxy does

    async def handle(self, request: Request, host: str, bound: tuple[str, int]) -> Response:
        response = await super().handle(request, host, bound)
        if self.loses_response and b'"transaction"' in request.body:
            self.loses_response = False
            return Response(status=504)
        return response

    def _handle_read(self, path: str, query: str) -> Response:
        return self.index._handle_read(path, query) if query else super()._handle_read(path, query)


class KeepsMeta(Server):
    """Skips updates that change only `meta`, and keeps security labels until `$meta-delete`."""

    meta_delete_status = 200

    async def handle(self, request: Request, host: str, bound: tuple[str, int]) -> Response:
        if not request.target.endswith("/$meta-delete"):
            return await super().handle(request, host, bound)
        if self.meta_delete_status == 200:
            meta = self.kept["/".join(request.target.split("/")[-3:-1])]["meta"]
            removed = read_json(request.body)["parameter"][0]["valueMeta"]["security"]
            meta["security"] = [label for label in meta["security"] if label not in removed]
        return Response(status=self.meta_delete_status)

    def _write(self, path: str, resource: Resource) -> None:
        stored = self.kept.get(path, {})
        if {**stored, "meta": None} != {**resource, "meta": None}:
            labels = resource.get("meta", {}).get("security") or stored.get("meta", {}).get("security")
            meta = {**resource.get("meta", {}), **({"security": labels} if labels else {})}
            super()._write(path, {**resource, "meta": meta})


@pytest.fixture(autouse=True)
def _no_polling(monkeypatch) -> None:
    monkeypatch.setattr(index_lag, "_POLLS_S", (0,))


def test_own_writes_are_found_before_they_are_indexed() -> None:
    server = SlowIndex()
    history = adt("A01"), adt("A03"), oru(8, "F", "old"), oru(7, "C", "new")
    assert server.send(*history) == [None] * 4
    assert [encounter["status"] for encounter in server.resources_of_type("Encounter")] == ["finished"]
    live = [
        observation["valueString"]
        for observation in server.resources_of_type("Observation")
        if observation["status"] != "entered-in-error"
    ]
    assert (live, len(server.writes)) == (["new"], 4)


def test_after_a_takeover_a_correction_waits_until_its_original_is_indexed(tmp_path, monkeypatch) -> None:
    server = SlowIndex()
    assert server.send(state=tmp_path) == []
    assert server.send(oru(8, "F", "old")) == [None]  # by the other gateway
    with pytest.RaisesGroup(pytest.RaisesExc(LinkError, match="found no original")):
        server.send(oru(7, "C", "new"), state=tmp_path)
    server.index.kept.update(server.kept)
    assert server.send(oru(7, "C", "new"), state=tmp_path) == [None]
    assert [result["valueString"] for result in server.resources_of_type("Observation")] == ["new"]
    messages = oru(8, "F", "other", "B^^^CLINIC"), oru(7, "C", "without an original")
    assert Server().send(*messages, state=tmp_path) == [
        None,
        None,
    ]  # the first shows that the index is current
    monkeypatch.setattr(index_lag, "ASSUMED_LAG_S", 0)
    forget_writes(tmp_path)
    with pytest.RaisesGroup(pytest.RaisesExc(LinkError, match="found no original")):
        SlowIndex().send(adt("A01"), messages[1], state=tmp_path)
    assert Server().send(oru(7, "C", "without an original"), state=tmp_path) == [None]


def forget_writes(state) -> None:
    """Leave the state that a standby has, which has not sent the last messages."""
    for path in state.glob("fhir/created-*"):
        path.unlink()


@pytest.mark.parametrize(("first", "second"), ["FC", "PF"])
def test_after_a_restart_a_result_waits_for_an_index_of_any_lag(tmp_path, monkeypatch, first, second) -> None:
    monkeypatch.setattr(index_lag, "ASSUMED_LAG_S", 0)
    server = SlowIndex()

    async def restarts() -> None:
        async def run(transaction) -> str | None:
            async with destination(port, timeout="60s") as client:
                client.set_state_dir(tmp_path)
                return await client.send(outgoing(transaction, 1))

        async with listening(server) as port:
            with pytest.raises(LinkError, match="do not yet find the results"):
                await run(oru(8, first, "old"))
            with pytest.raises(LinkError, match="do not yet find what was written"):
                await run(oru(7, second, "new"))
            server.index.kept.update(server.kept)
            assert await run(oru(7, second, "new")) is None
            assert [result["valueString"] for result in server.resources_of_type("Observation")] == ["new"]
            server.index.kept.update(server.kept)
            assert await run(adt("A08")) is None  # although the time and the identifiers have changed
            server.kept.clear()
            server.index.kept.clear()
            assert await run(adt("A08")) is None

    asyncio.run(restarts())


@pytest.mark.parametrize("event", ["takeover", "second takeover", "lost response", "stop"])
@pytest.mark.parametrize(
    ("first", "second", "code", "marked", "is_indexed"),
    [
        ("P", "F", "K", ["old"], False),
        ("P", "F", "NA", ["old"], False),
        ("F", "C", "K", ["old"], False),
        ("F", "P", "K", ["new"], False),
        ("F", "F", "K", [], False),
        ("P", "F", "K", [], True),
        ("F", "P", "K", [], True),
    ],
)
def test_after_a_takeover_a_version_that_the_index_lacked_is_marked(
    tmp_path, monkeypatch, event, first, second, code, marked, is_indexed
) -> None:
    monkeypatch.setattr(index_lag, "ASSUMED_LAG_S", 0)
    server, later = SlowIndex(), oru(7, second, "new", code=code)

    async def takeover() -> None:
        async with listening(server) as port, AsyncExitStack() as stack:
            partner, client, restarted = [
                await stack.enter_async_context(destination(port, timeout="60s")) for _ in range(3)
            ]
            client.set_state_dir(tmp_path)
            if event == "second takeover":
                server.index.kept = server.kept
                for number in "BC":
                    assert await client.send(outgoing(oru(8, "F", "other", f"{number}^^^CLINIC"), 3)) is None
                server.index.kept = dict(server.kept)
                monkeypatch.setattr(index_lag, "PAUSE_S", 0)
            assert await partner.send(outgoing(oru(8, first, "old"), 1)) is None
            server.index.kept.update(server.kept if is_indexed else {})
            server.loses_response = event == "lost response"
            with suppress(LinkError):
                await client.send(outgoing(later, 2))
            if event == "stop":
                (client := restarted).set_state_dir(tmp_path)
            with suppress(LinkError):
                await client.send(outgoing(later, 2, again=True))
            server.index.kept = server.kept
            assert await client.send(outgoing(later, 2, again=True)) is None

    asyncio.run(takeover())
    noted = [result["valueString"] for result in server.resources_of_type("Observation") if "note" in result]
    assert noted == marked


def test_a_short_lag_after_a_pause_is_no_error(tmp_path, monkeypatch) -> None:
    monkeypatch.setattr(index_lag, "_POLLS_S", (0, 0))
    server, search = SlowIndex(), SlowIndex._handle_read

    def catch_up(path: str, query: str) -> Response:
        response = search(server, path, query)
        server.index.kept.update(server.kept)
        return response

    monkeypatch.setattr(server, "_handle_read", catch_up)
    assert server.send(oru(8, "F", "1"), state=tmp_path) == [None]


@pytest.mark.parametrize("do_conditions_lag", [False, True])
def test_results_that_a_lost_response_has_duplicated_are_reported(do_conditions_lag) -> None:
    server, result = SlowIndex(), oru(8, "F", "1")

    async def resend() -> str | None:
        async with listening(server) as port, destination(port, timeout="60s") as client:
            assert await client.send(outgoing(adt("A01"), 1)) is None
            server.index.kept.update(server.kept)
            server.loses_response = True
            with pytest.raises(LinkError):
                await client.send(outgoing(result, 2))
            written = server.kept
            if do_conditions_lag:
                server.kept = dict(server.index.kept)
            with pytest.raises(LinkError, match="do not yet find"):
                await client.send(outgoing(result, 2, again=True))
            server.index.kept = server.kept = written | server.kept
            return await client.send(outgoing(result, 2, again=True))

    rejection = asyncio.run(resend())
    assert len(server.resources_of_type("Observation")) == 1 + do_conditions_lag
    assert "several" in str(rejection) if do_conditions_lag else rejection is None


@pytest.mark.parametrize("order", ["012", "021"])
@pytest.mark.parametrize("server_type", [SlowIndex, Records])
def test_readings_at_several_times_are_found_across_a_merge(order, server_type) -> None:
    times, server = ["202002020755", "202002020756"], server_type()
    merge = feed("A40", "MRG|A^^^HOSP", patient="B^^^HOSP", at=1)
    messages = pulses("A^^^HOSP", 0, times), merge, pulses("B^^^HOSP", 2, times)
    assert server.send(*(messages[int(number)] for number in order)) == [None] * 3
    assert [result["status"] for result in server.resources_of_type("Observation")].count("preliminary") == 2


def test_an_unusable_file_for_the_last_write_is_logged_and_stops_no_message(tmp_path, caplog) -> None:
    async def run(port, *transactions) -> list[str | None]:
        async with destination(port, timeout="60s") as client:
            client.set_state_dir(tmp_path)
            return [await client.send(outgoing(transaction, 1)) for transaction in transactions]

    async def restart() -> None:
        async with listening(Server()) as port:
            await run(port, adt("A01"))
            (path,) = tmp_path.glob("fhir/created-*")
            path.unlink()
            path.mkdir()
            assert await run(port, oru(7, "F", "1"), oru(8, "F", "2")) == [None, None]

    asyncio.run(restart())
    assert [text for text in caplog.messages if "last FHIR write" in text] == [
        "cannot read the last FHIR write",
        "cannot store the last FHIR write",
    ]


def test_a_correction_finds_an_original_whose_response_was_lost() -> None:
    server, original = SlowIndex(), oru(8, "F", "old")
    assert server.send(original) == [None]
    assert server.send(original, oru(7, "C", "new")) == [None, None]  # this client never had the response
    assert [result["valueString"] for result in server.resources_of_type("Observation")] == ["new"]


@pytest.mark.parametrize("is_indexed", [False, True])
def test_writes_of_others_are_merged_into_before_they_are_indexed(is_indexed: bool) -> None:
    server = SlowIndex()
    server.send(adt("A01"))
    if is_indexed:
        server.index.kept.update(server.kept)
    server.change("Patient", gender="female")
    assert server.send(adt("A03", {7: "19700131"})) == [None]
    (patient,), (visit,) = server.resources_of_type("Patient"), server.resources_of_type("Encounter")
    assert (patient["gender"], patient["birthDate"], visit["status"]) == ("female", "1970-01-31", "finished")


def test_an_unexplained_conflict_is_retried_for_a_limited_time() -> None:
    server = Server()
    server.before_write = lambda: Response(status=412)
    with pytest.raises(ExceptionGroup) as raised:
        server.send(adt("A08"))
    assert raised.group_contains(LinkError, match="412.*retrying")
    clock = Mock(monotonic_ns=Mock(side_effect=[0, CONFLICT_S_MAX * 10**9]))
    timer, document = ConflictTimer(clock), uuid.uuid4()
    with pytest.raises(LinkError):
        timer.retry_or_expire(document, "conflict")
    timer.retry_or_expire(document, "conflict")


def test_ambiguous_patient_is_rejected_at_once() -> None:
    server = Server()
    server.send(adt("A01"))
    server.kept["Patient/twin"] = {**server.resources_of_type("Patient")[0], "id": "twin"}
    server.before_write = lambda: Response(status=412)
    assert "412" in str(server.send(oru(8, "F", "1"))[0])


def test_oldest_recent_writes_are_evicted() -> None:
    recent = RecentWrites()
    for number in range(RESOURCES_MAX + 1):
        patient = {"resourceType": "Patient", "identifier": [{"system": "s", "value": str(number)}]}
        recent.record_read(f"Patient/{number}", patient, "1")
    assert recent.find_paths("Patient", ["s|0", "s|1"], []) == ["Patient/1"]


def test_a_reused_id_keeps_only_its_latest_identifiers() -> None:
    recent, sizes = RecentWrites(), []
    response = b'{"entry": [{"response": {"location": "Encounter/1/_history/1"}}]}'
    for n in range(100):
        fields = {"identifier": [{"system": "s", "value": str(n)}], "subject": {"reference": f"Patient/{n}"}}
        recent.record_transaction([{"resource": {"resourceType": "Encounter", **fields}}], response)
        sizes.append(len(recent.get("Encounter/1").keys))
    assert sizes[-1] == sizes[20]
    assert [len(recent.find_paths("Encounter", [f"s|{n}"], [])) for n in (0, 98, 99)] == [0, 1, 1]
    assert recent.paths_about("Encounter", ["Patient/99"]) == ["Encounter/1"]


def test_a_confirmed_value_is_protected_and_a_repeat_changes_nothing() -> None:
    server = KeepsMeta()
    server.send(*(adt("A08", {8: "F"}, at=at(hour)) for hour in (6, 8, 10)))
    (confirmed,) = server.resources_of_type("Patient")
    assert errors_in(json.dumps(confirmed).encode()) == []
    server.send(adt("A08", {8: "F"}, at=at(10)), adt("A08", {8: "M"}, at=at(9)))
    assert server.resources_of_type("Patient") == [confirmed]


@pytest.mark.parametrize(
    ("history", "is_restricted"),
    [([(8, "Y"), (9, NULL)], False), ([(7, "Y"), (9, "N"), (8, "Y")], False), ([(9, "Y"), (8, NULL)], True)],
)
def test_the_newest_message_decides_the_security_label(history: list[Any], is_restricted: bool) -> None:
    server = KeepsMeta()
    messages = [adt("A08", {}, {}, segment("PV2", {22: value}), at=at(hour)) for hour, value in history]
    assert not any(server.send(*messages))
    assert bool(server.resources_of_type("Encounter")[0]["meta"].get("security")) == is_restricted


def test_a_label_that_cannot_be_removed_is_reported() -> None:
    server = KeepsMeta()
    server.meta_delete_status = 404
    _, rejection = server.send(*(adt("A08", {}, {}, segment("PV2", {22: value})) for value in "YN"))
    assert "keeps a security label" in str(rejection)
