"""Everything that grows with traffic has a limit, a metric and an entry in the documentation."""

from __future__ import annotations

import ast
import re
from collections import Counter
from collections.abc import Iterator

import pytest

from script.generators.limits import DOCUMENT, TABLE, bounds, with_tables
from tests.support.source_files import files_with, module_name, python_files, tree_of

pytestmark = pytest.mark.slow

CONTAINERS = {"deque", "OrderedDict", "Queue", "LifoQueue", "PriorityQueue", "SimpleQueue"}
EXEMPT = {  # queues that are bounded by something that is counted elsewhere
    "gateway.features.redundancy.commands.receipts.Receipts._dropped": "OVERDUE_MAX; counted as dropped",
    "gateway.features.redundancy.backlog.outbox.PairOutbox._selected": "SELECTED_VALUES_MAX, with a warning",
    "gateway.features.redundancy.sharing.windows.SharedWindows._with_past": "one entry for each window tag",
    "gateway.pipeline.delivery.listener_backlog.ListenerBacklog._samples": "one for each 5 s of host_silence",
    "drivers.mqtt.browse.MqttBrowser._undecoded": "_UNDECODED_MAX, its maxlen",
    "drivers.mqtt.taken_messages.TakenMessages._digests": "TAKEN_MAX, its maxlen",
    "drivers.mqtt.taken_messages.TakenMessages._uncommitted": "one for each read since the last commit",
    "drivers.text.driver.TextDriver._held": "HELD_MAX; further lines are counted and reported",
    "gateway.kit.writes.pulses.Pulses._errors": "the first internal error, which restarts the driver",
    "gateway.pipeline.flow.scans.scan_rows.RowReporter._parts": "the parts of one scan, at most one per tag",
    "gateway.pipeline.flow.times.repeats._LastEvents.pending": "the last EVENTS_KEPT events, for comparison",
    "gateway.pipeline.delivery.served.relay.Relay._files": "names of files, whose records count as set aside",
    "gateway.pipeline.delivery.served.relay.Relay._ready": "the records of one such file",
    "gateway.kit.mqtt.subscriptions.Subscriptions._unsent": "the configured and the removed filters",
    "drivers.bacnet.tools.simulated_device.SimulatedDevice.writes": "a simulator's ring buffer",
    "drivers.bacnet.subscribed_values.SubscribedValues.waiting": "WAITING_MAX, a level of the driver",
    "drivers.bacnet.subscriptions.Subscriptions._probes": "a fixed rotation of the configured tags",
    "drivers.http.retries.Retries._recent": "REMEMBERED_MAX, a cache",
    "gateway.cluster.server.retention.LogRetention._marks": "_MARKS for the bytes that the log keeps",
    "gateway.cluster.storage.objects.repair.Repair._requested": "at most one entry for each member",
    "gateway.cluster.wire.send_queue.SendQueue._held": "its `size_bytes` counts against the peer's limit",
    "gateway.cluster.wire.send_window.SendWindow._marks": "one for each step of the window",
    "gateway.cluster.wire.send_window.SendWindow._echoes": "the marks of one round trip and QUEUE_NS",
    "gateway.pipeline.windows.sum_corrections.SumCorrections.queue": "the corrections of the latest scans",
    "gateway.uplink.mqtt.retain_pacer.RetainPacer._blocked_until_ns": "at most one entry for each topic",
    "gateway.uplink.mqtt.retain_pacer.RetainPacer._held": "the records that are sent within 1.25 s of pacing",
    "gateway.uplink.mqtt.retain_pacer.RetainPacer._unretained": "at most one entry for each topic",
    "drivers.iec61850.tools.report_block.SimulatedBlock.entries": "_ENTRIES_MAX, its maxlen",
    "drivers.snmp.rates.Rate._marks": "_MARKS_PER_WINDOW and two more",
    "gateway.pipeline.flow.outboxes.outbox.Outbox._chunk": "one read of READ_BYTES_MAX, used before the next",
    "gateway.uplink.batching.pending.PendingRows._requests": "the parts of one batch, counted as in flight",
    "gateway.pipeline.journal.jobs.Jobs._waiting": "one thinning job per lane, and only in virtual time",
    "gateway.disk.writer.Writer.latencies_ns": "a ring buffer for percentiles: no data is lost",
    "gateway.disk.writer.Writer._finished": "groups from the journal's buffer, counted there",
    "gateway.disk.writer.Writer._due": "callbacks of these groups",
    "gateway.disk.writer.Writer._deletions": "at most one entry per journal segment",
    "gateway.disk.writer.Writer._jobs": "one for each new segment",
    "gateway.pipeline.journal.queries.query_cache.QueryCache._last_values": "LAST_VALUES_CACHE_MAX, a cache",
    "gateway.pipeline.journal.queries.query_cache.QueryCaches._caches": "CACHED_QUERIES_MAX, a cache",
    "gateway.pipeline.journal.queries.historian.Historian._corrected_indexes": "a cache, see DECODED_MAX",
    "gateway.cluster.condition.Conditions._committed": "4, its maxlen",
    "gateway.api.management.browse.session.BrowseSession._requests": "_WAITING_MAX, then the caller gets 429",
    "drivers.opcua.history.past_events.EventRecorder._waiting": "WAITING_MAX, then the oldest are written",
    "gateway.pipeline.windows.late.LateGroup._spans": "spans younger than `late`: LATE_SPANS_MAX",
    "gateway.pipeline.windows.engine.TimeWindows._ready": "one for each group",
    "gateway.pipeline.windows.engine.TimeWindows._completed": "spans that ended during a restart, each once",
    "gateway.pipeline.windows.engine.TimeWindows._backfill_queue": "groups whose first values may be missing",
    "gateway.pipeline.windows.backfill.WindowBackfill._waiting": "at most one entry per source",
    "gateway.core.health.rates.Rates._samples": "a ring buffer of per-second samples: no data is lost",
    "gateway.pipeline.status.status._Notices.last": "a ring buffer of recent log records",
    "gateway.uplink.mqtt.record_sender.RecordSender._blocks": "the messages of one record",
    "drivers.can.canopen.node.Node._echoes": "ECHOES, the oldest are discarded",
    "drivers.can.canopen.node.Node._requests": "at most `commands_at_once` of its device",
    "drivers.fhir.rest.destination.FhirDestination._free": "`connections` of the destination",
    "gateway.api.management.job.Job.lines": "LINES_MAX, the most recent lines",
    "gateway.api.management.gateway_link.GatewayLink._notes": "NOTES_MAX, one a minute for each application",
    "drivers.fhir.rest.order_keys.LinkedNumbers._groups": "NUMBERS_MAX, a cache",
    "drivers.hl7.sent_ids.SentIds._ids": "IDS_MAX, a cache",
    "drivers.hl7.receiver.RecentControlIds._known": "RECENT_IDS_MAX, the oldest are discarded",
    "drivers.hl7.inbound.InboundConnection._waiting": "WAITING_MAX, then nothing more is read from "
    "the sender",
    "gateway.uplink.mqtt.document_messages.DocumentMessages._waiting": "one per document queue",
    "gateway.uplink.sparkplug.message_sender.MessageSender.out": (
        "one birth message, or the messages of one record"
    ),
    "gateway.uplink.sparkplug.message_sender.MessageSender.unconfirmed": "uplink_in_flight, as with MQTT",
    "gateway.uplink.bandwidth.BandwidthEstimate._blocks": "_BLOCKS_MAX, a subset of the data in flight",
    "gateway.uplink.bandwidth._Window._sums": "the last few seconds, in steps of 20 ms",
    "gateway.pipeline.delivery.network_link_monitor.NetworkLinkMonitor.history": (
        "a ring buffer of one day, for display"
    ),
    "gateway.uplink.congestion_window.CongestionWindow._probes": "PROBES_MAX round trips",
    "gateway.kit.mqtt.wire.incoming._Lane.order": "bounded by our Receive Maximum",
    "gateway.kit.mqtt.wire.outgoing.Outgoing.waiting": "a subset of the messages in flight",
    "gateway.kit.mqtt.wire.publisher.Publisher.refusals": "messages in flight, emptied by the uplink",
    "gateway.kit.mqtt.wire.session.ClientSession.refusals": "the same queue",
    "gateway.features.records.acknowledgement_guard.AcknowledgementGuard._written": "a ring of recent values",
    "gateway.features.records.trigger_address.TriggerAddress._misses": "the misses of the last 3 s",
    "gateway.api.management.router.Router._warned": "a ring of the warnings that were logged",
    "gateway.features.records.message_recorder.MessageRecorder._waiting": (
        "WAITING_MAX, then the oldest is stored and counted as incomplete"
    ),
    "gateway.features.alarms.evaluation.alarm.ChangeWindow._samples": "SAMPLES_MAX for each rate alarm",
    "gateway.features.alarms.evaluation.flood.FloodCounter._steps": "ten-second buckets covering ten minutes",
    "gateway.aio.thread_queue.DaemonQueue._calls": "its owner waits for each call",
    "gateway.features.documents.transfer_audit.AuditTrail._waiting": (
        "WAITING_MAX, then further records are only counted"
    ),
    "gateway.features.documents.storage.queue.DocumentQueue._times": "TIMES_MAX, one a minute",
    "gateway.features.documents.endpoints.RunningSource._unanswered": "_UNANSWERED_MAX, then the oldest goes",
    "gateway.features.documents.repair.image_register.ImageRegister._buffer": (
        "emptied every second, even if the write fails"
    ),
    "gateway.core.frames.FrameLog._ring": "a ring buffer, filled only while a user is watching",
    "gateway.kit.writes.commands.CommandExecutor._selections": "SELECTIONS_MAX, a QueueLimit of each driver",
    "gateway.kit.commit_acknowledger.CommitAcknowledger._pending": (
        "limited by how much a device sends without acknowledgement"
    ),
    "gateway.kit.backpressure_buffer.BackpressureBuffer._items": "`capacity`, a QueueLimit of each driver",
    "drivers.modbus.wire.line_server_session.LineServerSession._slots": "QUEUED_MAX for a connection",
    "drivers.can.wire.j1939.sending.Sender._waiting": "WAITING_MAX command messages",
    "drivers.iec104.serving.asdu_queue.AsduQueue.ready": "the unacknowledged events of one session",
    "drivers.iec104.tools.line_stations.LineStation.class_1": "BUFFER_MAX, its maxlen",
    "drivers.iec104.wire.line.Line._turns": "each link address once",
    "drivers.iec104.wire.remote.Remote.waiting": "queue_max, which the driver checks before it sends",
    "drivers.iec104.wire.window.SendWindow.waiting": "queue_max",
    "drivers.iec104.wire.window.SendWindow.in_flight": "the protocol parameter k",
    "drivers.iec104.wire.window.ReceiveWindow._arrivals": "UNACKNOWLEDGED_MAX",
    "drivers.snmp.gauges.GaugeCheck._falls_s": "its maxlen",
    "drivers.opcua.client.receiving.read_lead.ReadLead._reads": "_READS_KEPT, its maxlen",
    "drivers.opcua.client.receiving.intake.Intake._receipts": "RECEIPTS_MAX, its maxlen",
    "drivers.opcua.client.receiving.subscriptions.Subscription.republished": "REPUBLISH_MAX, its maxlen",
    "drivers.opcua.subscriptions.clients.Client._requests": "publish_requests_max for a session",
    "drivers.opcua.subscriptions.clients.Client.notices": "its maxlen",
    "drivers.opcua.subscriptions.subscriptions.Subscriptions._ending": "items of deleted subscriptions",
    "drivers.opcua.subscriptions.subscriptions.Subscriptions._resending": (
        "at most one entry per subscription"
    ),
    "gateway.api.management.tags.recent_values.RecentValues._rows": (
        "SAMPLES, a ring buffer of the last few minutes"
    ),
    "gateway.api.management.jobs.Job.lines": "LINES_MAX in job.py, a tool's most recent output",
    "gateway.pipeline.status.recent_logs.RecentLogs._lines": "LINES_MAX, a ring buffer of recent log records",
    "drivers.dnp3.wire.link_layer.LinkLayer._responses": "SEGMENTS_MAX",
    "drivers.dnp3.wire.link_layer.LinkLayer._waiting": "SEGMENTS_MAX",
    "drivers.dnp3.wire.link_layer.LinkLayer._unconfirmed": "SEGMENTS_MAX",
    "drivers.dnp3.wire.master.MasterSession._queue": "requests_max",
    "drivers.dnp3.wire.outstation.OutstationSession._out": "QUEUED_RESPONSES_MAX, its maxlen",
    "drivers.dnp3.wire.reading.ReadResponseBuilder._blocks": "each point of an outstation at most once",
    "drivers.iec104.one_shot_client.OneShotClient._received": (
        "RECEIVED_MAX, then the tool closes the connection"
    ),
    "gateway.cluster.keyvalue.store.Store._changes": "a ring buffer for watchers, which are notified of gaps",
    "gateway.cluster.wire.sessions.BaseSession._out": "one frame for each of a few responses",
    "gateway.cluster.storage.engines.nats_log.Subscription._messages": (
        "flow control: the server waits for `_acknowledge_flow_control`"
    ),
    "gateway.cluster.storage.engines.nats_writer.LogWriter._queue": "one write for each call in progress",
    "gateway.cluster.storage.sites.agreement.decisions.Decisions._unannounced": (
        "the write names of calls in progress"
    ),
    "gateway.cluster.consensus.paxos.leader.Leader._waiting": "undecided_bytes",
    "gateway.cluster.consensus.pbft.requests.Requests._waiting": "waiting_max",
    "gateway.cluster.consensus.agenda.Agenda._writes": "writes in progress: undecided_bytes",
    "gateway.cluster.consensus.reads.Reads._queue": "reads_max",
    "gateway.cluster.consensus.raft.leadership.Leadership._sent": (
        "a ring buffer of heartbeats, needed for the lease"
    ),
    "gateway.cluster.consensus.raft.progress.Progress._in_flight": "in_flight_max",
    "gateway.features.demo.whole_plant.readings.Readings._events_ms": (
        "the demo plant's checker: at most HISTORY_MAX"
    ),
    "gateway.features.demo.whole_plant.readings.Readings._history": (
        "the demo plant's checker: at most HISTORY_MAX"
    ),
    "gateway.features.demo.cluster._Demo._events": "a ring buffer of the demo's most recent events",
    "gateway.features.demo.cluster._Demo._write_counts": "a ring buffer of the demo's recent write counts",
    "firmware_bridge.wire.session.SmpSession._lines": "the lines of one message",
    "firmware_bridge.wire.session.SmpSession._queue": "one request for each scan in progress",
    "drivers.modbus.tools.board.Board.latest": "a ring buffer of the simulator's most recent output",
}


def container_attributes(tree: ast.Module) -> Iterator[str]:
    """Yield `Class.attribute` for every attribute that is assigned a queue-like container."""
    for owner in ast.walk(tree):
        if not isinstance(owner, ast.ClassDef):
            continue
        for node in ast.walk(owner):
            if isinstance(node, ast.AnnAssign):
                target: ast.expr = node.target
            elif isinstance(node, ast.Assign):
                target = node.targets[0]
            else:
                continue
            if not (isinstance(target, ast.Attribute) and isinstance(node.value, ast.Call)):
                continue
            called = node.value.func
            name = called.attr if isinstance(called, ast.Attribute) else getattr(called, "id", "")
            if name in CONTAINERS:
                yield f"{owner.name}.{target.attr}"


def bounded_attributes() -> set[str]:
    """Return the attributes that the bounds cover.

    A name that includes a module refers to a sibling module.
    """
    attributes = set()
    for dotted_name, bound in bounds().items():
        module = dotted_name.rpartition(".")[0]
        for name in bound.holds:
            prefix = module.rpartition(".")[0] if name.count(".") > 1 else module
            attributes.add(f"{prefix}.{name}")
    return attributes


def test_every_queue_has_a_bound_or_a_reason() -> None:
    queues = {
        f"{module_name(path)}.{attribute}"
        for path in files_with(CONTAINERS, python_files("gateway", "drivers", "firmware_bridge"))
        for attribute in container_attributes(tree_of(path))
    }
    assert len(queues) > 15
    missing = sorted(queues - bounded_attributes() - EXEMPT.keys())
    assert not missing, f"give each a `QueueLimit` and a level, or a reason in EXEMPT: {missing}"


def test_declared_and_exempt_attributes_exist() -> None:
    text = {
        module_name(path): path.read_text() for path in python_files("gateway", "drivers", "firmware_bridge")
    }
    for dotted_name in bounded_attributes() | EXEMPT.keys():
        module, _class, attribute = dotted_name.rsplit(".", 2)
        assert re.search(rf"\b{attribute}\b", text[module]), dotted_name


def test_metric_names_are_well_formed_and_unique() -> None:
    declared = bounds().values()
    names = Counter(name for b in declared for name in (b.depth_name, b.limit_name, b.lost_name) if name)
    assert not [name for name, count in names.items() if count > 1]
    for name in names:
        assert re.fullmatch(r"gateway_[a-z0-9_]+", name)
    for bound in declared:
        assert not {"tag", "point"} & set(bound.labels)
        assert bound.what
        assert bound.beyond


def test_documented_tables_match_the_code() -> None:
    text = DOCUMENT.read_text()
    assert TABLE.findall(text) == ["metrics", "limits"]
    assert text == with_tables(text), "run `python -m script.generators.limits`"


def test_every_other_metric_is_documented() -> None:
    text = DOCUMENT.read_text()
    sources = [path.read_text() for path in python_files("gateway") if path.parent.name != "api"]
    names = [name for source in sources for name in re.findall(r'name="(gateway_\w+)"', source)]
    assert len(names) > 4
    assert [name for name in names if f"`{name}`" not in text] == []


@pytest.mark.parametrize(
    "source",
    ["self.a: deque[int] = deque()", "self.a = deque(maxlen=3)", "self.a = collections.OrderedDict()"],
)
def test_queue_attributes_are_detected(source: str) -> None:
    tree = ast.parse(f"class A:\n    def __init__(self):\n        {source}\n")
    assert list(container_attributes(tree)) == ["A.a"]
