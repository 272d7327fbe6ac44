"""Event history from a real journal: contents, access control, paging and filters."""

import pytest

from drivers.opcua import structures
from drivers.opcua.events.event import DEVICE_FAILURE, MODEL_CHANGE, SYSTEM
from drivers.opcua.history import past_events
from drivers.opcua.history.past_events import decoded_event, encoded_event
from drivers.opcua.wire.status_codes import StatusCode
from drivers.opcua.wire.values import NodeId
from gateway.api.users.store import Role
from gateway.core import quality as q
from gateway.core.alarms import AlarmState
from gateway.core.command import Command, Outcome
from gateway.pipeline.status.history import HistoryService
from tests.disk.faulty import FaultyFileSystem
from tests.drivers.opcua.alarm_list import AlarmList
from tests.drivers.opcua.event_rig import FAILURE, FIELDS, SERVER, clause, field, type_of
from tests.drivers.opcua.served import NOW, SITE, S, ServedSite, Session, point
from tests.pipeline.journal.historian_model import A
from tests.pipeline.journal.support import Bench, N

RECORDED = SITE.replace(
    "gateway: {name: g1, site: plant}", "gateway: {name: g1, site: plant}\njournal: {history: {}}"
)
ACCESS_HISTORY_EVENTS = NodeId(0, 11242)
AUDIT_WRITE = NodeId(0, 2100)


class Recording:
    """A server whose events go into a journal."""

    def __init__(self, folder):
        self.site = ServedSite(folder, text=RECORDED)
        (layout,) = self.site.compiled.notes
        self.bench = Bench(FaultyFileSystem(), clock=self.site.clock, lanes=(N, A), layouts=(layout,))
        for lane in self.bench.journal._each_lane:
            lane.keeps_history = True
        self.session = Session()
        self.service = HistoryService(self.bench.journal, clock=self.site.clock)
        self.site.server.recall_from(self.service)
        self.site.server.use_event_log(self)
        self.site.server.bind(self.site.image.snapshot)

    def record(self, batch):
        """Store `batch` in the journal, as `ServerEventLog.record` does."""
        self.bench.seq += 1
        batch.epoch, batch.seq = self.bench.journal.epoch, self.bench.seq
        self.bench.journal.append(batch, lane=N, stream="history")
        self.bench.journal.commit()

    def fail(self, device, times=1):
        """Take `device` offline for one second and online for one second, `times` times."""
        for _ in range(times):
            for quality in (q.BAD | q.COMM_LOST, q.GOOD):
                self.site.put(f"{device}/temp", None if quality else 1.0, quality)
                self.site.clock.now_ns += S

    def read(self, node=SERVER, *, start=NOW, end=None, count=0, point=None, where=None, role=Role.VIEWER):
        details = structures.ReadEventDetails(
            num_values_per_node=count,
            start_time=start,
            end_time=self.site.clock.wall_ns() if end is None else end,
            filter=structures.EventFilter(
                select_clauses=[field(name) for name in FIELDS],
                where_clause=where or structures.ContentFilter(),
            ),
        )
        request = structures.HistoryReadRequest(
            history_read_details=details,
            nodes_to_read=[structures.HistoryReadValueId(node_id=node, continuation_point=point)],
        )
        self.session.role = role
        response = self.site.call_service(request, self.session)
        return response if isinstance(response, int) else response.results[0]

    def kinds(self, *args, **more):
        return kinds(self.read(*args, **more))


def kinds(result):
    """Return the type and source of each event."""
    assert result.status_code in {0, StatusCode.GoodNoData}
    return [
        (event.event_fields[0].value, event.event_fields[1].value) for event in result.history_data.events
    ]


@pytest.fixture
def recording(tmp_path):
    recorder = Recording(tmp_path)
    recorder.site.put("press-1/temp", 1.0)
    recorder.site.put("press-2/temp", 1.0)
    yield recorder
    recorder.service.close()


def test_events_are_recorded_without_connected_client(recording):
    recording.fail("press-1")
    recording.fail("press-2")
    first = [(DEVICE_FAILURE, "press-1"), (SYSTEM, "press-1")]
    second = [(DEVICE_FAILURE, "press-2"), (SYSTEM, "press-2")]
    assert recording.kinds() == first + second
    assert recording.kinds(point("press-2")) == second
    assert recording.kinds(start=NOW + S, end=NOW + 3 * S) == [first[1], second[0]]
    backwards = recording.kinds(start=recording.site.clock.wall_ns(), end=NOW - 1)
    assert backwards == (first + second)[::-1]
    assert recording.kinds(where=clause((structures.FilterOperator.OF_TYPE, type_of(DEVICE_FAILURE)))) == [
        first[0],
        second[0],
    ]


def test_filtered_pages_add_up_to_full_result(recording, monkeypatch):
    monkeypatch.setattr(past_events, "EXAMINED_MAX", 7)
    recording.fail("press-1", 20)
    recording.fail("press-2", 3)
    page = recording.read(point("press-2"), count=2)
    paged = kinds(page)
    while page.continuation_point:
        page = recording.read(point("press-2"), count=2, point=page.continuation_point)
        paged += kinds(page)
        assert len(kinds(page)) <= 2
    assert paged == [(DEVICE_FAILURE, "press-2"), (SYSTEM, "press-2")] * 3


def test_command_history_requires_engineer_role(recording):
    command = Command(
        id="1", device="press-1", tag="sp", value=5.0, issuer="api", received_ns=1, deadline_monotonic_ns=1
    )
    recording.site.server.on_command_result(command, command.result(Outcome.VERIFIED))
    recording.site.clock.now_ns += S
    assert recording.kinds(role=Role.OPERATOR) == []
    assert recording.kinds(role=Role.ENGINEER) == [(AUDIT_WRITE, "Attribute/Write")]


def test_alarms_and_reloads_are_recorded(recording):
    alarms = AlarmList(
        AlarmState(source="press-1/temp", condition="high"), now_ns=recording.site.clock.wall_ns
    )
    recording.site.server.serve_alarms(alarms)
    alarms.change("press-1/temp:high", is_active=True)
    recording.site.clock.now_ns += S
    recording.site.server.adapt(recording.site.parts)
    recording.site.clock.now_ns += S
    assert recording.kinds() == [(NodeId(0, 9482), "press-1/temp"), (MODEL_CHANGE, "Server")]


def test_event_history_is_unsupported_without_journal(tmp_path, recording):
    (notifier,) = recording.site.read(SERVER, attribute=12)
    assert notifier.value.value == 5
    assert recording.site.read(ACCESS_HISTORY_EVENTS)[0].value.value is True
    assert recording.read(point("press-1/temp")).status_code == StatusCode.BadHistoryOperationUnsupported
    assert recording.read(point("press-9")).status_code == StatusCode.BadNodeIdUnknown
    (tmp_path / "other").mkdir()
    recording.site = ServedSite(tmp_path / "other")
    assert recording.site.compiled.notes == ()
    assert recording.read().status_code == StatusCode.BadHistoryOperationUnsupported
    (notifier,) = recording.site.read(SERVER, attribute=12)
    assert notifier.value.value == 1


def test_event_encoding_round_trip():
    octets = encoded_event(FAILURE, is_audit=True)
    assert decoded_event(octets) == (FAILURE, True)
