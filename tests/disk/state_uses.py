"""Functions that each make one owner of a state file read and write it."""

import asyncio
from contextlib import suppress
from datetime import UTC
from types import SimpleNamespace

import msgspec

from drivers.fhir.rest.identity import open_identity
from drivers.memory.store import ValueStore
from drivers.mqtt.duplicates import Duplicates
from drivers.mqtt.gateway_payload import ID_BYTES
from drivers.opcua.client.backfill.unread_history import UnreadHistory
from drivers.rtos.update_file import UpdateFile
from drivers.sparkplug.birth_store import BirthStore
from drivers.sparkplug.births import Birth
from gateway.aio.clock import SystemClock
from gateway.aio.tasks.threads import Worker
from gateway.api.management.auth.sessions import Sessions
from gateway.api.management.auth.tokens import Tokens
from gateway.api.management.editor.configuration_drafts import Draft, Drafts
from gateway.api.management.editor.revisions import Revisions
from gateway.api.users.setup_code import SetupCode
from gateway.api.users.store import UserStore
from gateway.change.transaction_record import TransactionRecord, TransactionState
from gateway.cluster.commanding.overrides import Release
from gateway.cluster.commanding.pending_releases import PendingReleases
from gateway.cluster.embedded.member_record import MemberRecord, member_record_file, read_member_record
from gateway.cluster.membership.state_loss import StateLossCheck
from gateway.core.consumption import MeterFacts
from gateway.core.contracts.pulses import PulseEnd
from gateway.core.errors import StorageError
from gateway.core.health.accounting import DropReason, ReceiverKind
from gateway.core.meter_entries import MeterEntry
from gateway.core.point import Priority
from gateway.core.probation import Probation
from gateway.core.role import Role
from gateway.core.service import BacklogEntry
from gateway.disk.atomic_file import AtomicFile
from gateway.disk.ownerless import Ownerless
from gateway.features.alarms.saving.storage import AlarmStorage
from gateway.features.documents.delivery.router import DocumentService
from gateway.features.documents.patients.register import PatientRegister
from gateway.features.documents.rollback import DocumentRollback, Routed
from gateway.features.documents.storage.discarded import DiscardedQueues
from gateway.features.documents.storage.hold_reasons import hold_reasons_file
from gateway.features.documents.storage.ledger import MissedLedger
from gateway.features.documents.storage.references import References
from gateway.features.documents.storage.repetitions import Repetitions
from gateway.features.documents.storage.unfinished import UnfinishedReplay, UnfinishedReplays
from gateway.features.records.trigger_file import TriggerFile
from gateway.features.redundancy.state_file import PairFile
from gateway.features.shadows.storage import ShadowStorage
from gateway.fleet.agent.memory import read_memory, write_record
from gateway.fleet.host.record import RecordFile
from gateway.fleet.locations import Locations
from gateway.fleet.server.views import RolloutEvent
from gateway.fleet.server.webhooks import Webhook
from gateway.fleet.settings import WebhookSettings
from gateway.kit.mqtt.held_messages import HeldMessages
from gateway.kit.mqtt.subscriber import Delivery
from gateway.pipeline.commands.interventions import InterventionFile
from gateway.pipeline.delivery.listener_backlog import ListenerState
from gateway.pipeline.delivery.listeners import Listeners
from gateway.pipeline.delivery.losses import LossRegister
from gateway.pipeline.delivery.served.set_aside import Origin, Record, SetAsideEvents
from gateway.pipeline.flow.calculated.counters import CounterFile
from gateway.pipeline.status.entry_book import EntryBook
from gateway.runtime.clock_upgrade import ClockUpgrade
from gateway.runtime.orphaned_backlog import AbandonedBacklog
from gateway.runtime.pulse_store import StoredPulses
from gateway.uplink.influx.current_values import Heartbeats
from gateway.uplink.influx.distinct_times import DistinctTimes
from gateway.uplink.influx.times_file import TimesFile
from gateway.uplink.sparkplug.bd_seq import BdSeqCounter
from gateway.uplink.sparkplug.birth_echo import EchoHistory
from gateway.uplink.sparkplug.dead_store import DeadDeviceStore
from gateway.uplink.sparkplug.deferred import DeferredBatches
from gateway.uplink.sparkplug.sent_records import SentRecords, SentRecordsFile


async def ownerless(ports):
    file = AtomicFile(ports.filesystem, ports.path)
    register = Ownerless(file, clock=SystemClock(), probation=Probation())
    register.open()
    register.report("totals", ["plc/a"], set().update)
    await register.save(ports.run_in_thread)


async def backlog(ports):
    AbandonedBacklog(AtomicFile(ports.filesystem, ports.path), ports.state, ()).record(
        [BacklogEntry("uplink", "cloud", 1)]
    )


async def clock_grace(ports):
    worker = Worker("test")
    parts = {"state": ports.state, "filesystem": ports.filesystem, "worker": worker}
    ClockUpgrade(lambda: 10**18, site=None, clock=SystemClock(), **parts).each_second()
    await worker.run(lambda: None)


async def births(ports):
    store, is_done = BirthStore(ports.path), asyncio.Event()
    await store.load(["node"])
    task = asyncio.create_task(store.run())
    store.save({"node": Birth((), 5)}, after=[]).on_commit(is_done.set)
    await is_done.wait()
    task.cancel()


def sparkplug_part(kind, ports):
    path = ports.state / "sparkplug/host"
    return kind(path, filesystem=ports.filesystem, run_in_thread=ports.run_in_thread, launch=ports.launch)


async def written_times(ports):
    ports.key = ""
    file, times, heartbeats = TimesFile("tsdb", ports), DistinctTimes(), Heartbeats()
    await file.restore(times, heartbeats, {"stream"})
    times.offset_ns(("stream", "device", "tag"), 1, 1, is_event=True)
    file.note_stored(times, heartbeats)
    file.stage()
    file._file.flush()  # as at the gateway's stop


async def echoes(ports):
    history = sparkplug_part(EchoHistory, ports)
    await history.load()
    history.record("broker", has_echoed=True)


async def sent_records(ports):
    file = sparkplug_part(SentRecordsFile, ports)
    await file.load()
    file.stage(SentRecords(1, [(1, 1)]))


async def dead_devices(ports):
    store, deferred = sparkplug_part(DeadDeviceStore, ports), DeferredBatches({}.get)
    await store.load()
    deferred.version += 1
    store.save({"pump": (1, 1)}, deferred, 0)


async def releases(ports):
    pending = PendingReleases(ports)
    pending.by_id["1"] = Release("anna", "repaired")
    await pending.save()


async def meter_entries(ports):
    book = EntryBook(ports.filesystem, ports.state)
    book.stored()
    book.note_descriptions({"plc/a": MeterFacts()}, {"plc/a": MeterFacts(description="Shop")}, 0, UTC)
    book.change({str(len(book.stored())): MeterEntry(meter="plc/a", kind="same", day="2026-01-15")})


async def pair_totals(ports):
    file = PairFile(SimpleNamespace(ports=ports, spec=SimpleNamespace(member=1)), "totals", int)
    await file.write(file.read() + 1)


async def routing(ports):
    clock, journal = SystemClock(), ports.state / "journal"
    service = DocumentService(journal, clock=clock)
    await service.start([], [])
    try:
        rollback = DocumentRollback(
            journal=journal, state=ports.state, filesystem=ports.filesystem, clock=clock
        )
        await rollback.start(service, Routed(destinations=[], routes=[], route=lambda *_: {}, types={}))
    finally:
        await service.stop()


async def discarded(ports):
    queues = DiscardedQueues(ports.path, ports.filesystem, Repetitions())
    queues.load()
    queues.add("pacs", after=(1, 1), last=(1, 2))()


async def held(ports):
    file = hold_reasons_file(ports.path, ports.filesystem)
    file.save(file.load() or {"pacs": "maintenance"})


async def missed(ports):
    ledger = MissedLedger(ports.path, ports.filesystem, SimpleNamespace(end=lambda _: (1, 1)), SystemClock())
    ledger.load((1, 1))
    ledger.is_used = True
    ledger.close()


async def references(ports):
    known = References(ports.path, ports.filesystem)
    assert known.read([]) == (0, 0)
    known.write(known.save((1, 1)))


async def replays(ports):
    unfinished = UnfinishedReplays(ports.path, ports.filesystem)
    unfinished.load()
    await unfinished.add(
        UnfinishedReplay(destination="pacs", ids=(), ignores_routes=False), ports.run_in_thread
    )


async def overrides(ports):
    file = InterventionFile(ports.filesystem, ports.state)
    file.write(file.read())


async def totals(ports):
    file = CounterFile(ports.filesystem, ports.state)
    file.write(file.read())


async def alarms(ports):
    storage = AlarmStorage(ports.filesystem, ports.state)
    storage.save(storage.read())


async def shadows(ports):
    storage = ShadowStorage(ports.filesystem, ports.state)
    storage.save(storage.read())


async def memory(ports):
    store = ValueStore(ports.filesystem, ports.state)
    store.write("a", store.read("a") or 1)


async def duplicates(ports):
    seen = Duplicates("in")
    seen.set_state_dir(ports.state)
    await seen.load()
    seen.accept("plc", bytes(ID_BYTES), 1, has_alarms=False)
    seen.finish([])
    task = asyncio.create_task(seen.run())
    await asyncio.sleep(0)
    task.cancel()
    with suppress(asyncio.CancelledError):
        await task


async def unread_history(ports):
    history = UnreadHistory("link", (), None, SystemClock(), silence_ns=0)
    history.set_state_dir(ports.path.parent)
    await history.start()
    await history.start_live(0)


async def sessions(ports):
    store = Sessions(SystemClock(), ports.state)
    store.load()
    store.write(store.serialize())


async def fleet_webhook(ports):
    webhook = Webhook(WebhookSettings(url=""), SystemClock(), ports.path.parent)
    await webhook.load()
    webhook.send("keeper", 1, RolloutEvent(event="stopped", rollout=1, title="maps", reason="", time_ms=0))
    webhook.file.flush()


async def bd_seq(ports):
    await BdSeqCounter(ports.path, filesystem=ports.filesystem, run_in_thread=ports.run_in_thread).reserve()


async def patients(ports):
    parts = {"filesystem": ports.filesystem, "state": ports.state, "run_in_thread": ports.run_in_thread}
    await PatientRegister(None, None, clock=SystemClock(), **parts).save()


async def transaction(ports):
    record = TransactionRecord(ports.filesystem, ports.state)
    record.last_rollback()
    record.load_restart()
    if record.files.pending() is None:
        record.files.replace(ports.state.parent, {"gateway.yaml": b"version: 1"})
    record.save_restart(TransactionState(by="anna", why="", files=(), applied_ms=1, confirm_s=1))
    return record


async def rollback(ports):
    record = await transaction(ports)
    record.roll_back("a link failed")
    assert record.last_rollback().why == "a link failed"


async def pulses(ports):
    store = StoredPulses(AtomicFile(ports.filesystem, ports.path), ports.run_in_thread)
    try:
        await store.add(PulseEnd(peer="plc", output="coil 1", device="plc", tag="a", write={}))
    except StorageError:
        assert not store.ends_for("plc")
        raise


async def triggers(ports):
    file, is_done = TriggerFile(ports.filesystem, ports.path, lambda: ""), asyncio.Event()
    file.read()
    file.save()
    file.receipt.on_commit(is_done.set)
    await is_done.wait()
    raise_reported(file.problem)


async def losses(ports):
    threads = {"writing": ports, "auditing": ports, "run_in_thread": ports.run_in_thread}
    register = LossRegister(ports.filesystem, ports.state, clock=SystemClock(), **threads)
    register.add(ReceiverKind.RULE, "cloud", DropReason.DAMAGED, 1)
    assert register.is_saved != bool(ports.job_error)
    assert ports.job_error in register.health().warnings[-1]
    raise_reported(ports.job_error)


async def set_aside(ports):
    events = SetAsideEvents(
        ports.filesystem, ports.path.parent, worker=ports, counts=None, on_change=lambda: None
    )
    raise_reported("".join(events.unreadable))
    stored = asyncio.Event()
    events.add(Origin("stream", "table", "scada"), Record((1, 1), 1, None, (), b""), stored.set)
    assert stored.is_set() != bool(events.error)
    raise_reported(events.error)


async def held_messages(ports):
    messages, stored = HeldMessages(ports.path, SystemClock()), asyncio.Event()
    await messages.load()
    messages.add(Delivery("room", b"1")).on_commit(stored.set)
    task = asyncio.create_task(messages.run())
    while not (stored.is_set() or messages.error or task.done()):  # noqa: ASYNC110 - an error has no event
        await asyncio.sleep(0.001)
    task.cancel()
    assert stored.is_set() != bool(messages.error)
    raise_reported(messages.error)


async def firmware(ports):
    file = UpdateFile(ports.state, "a")
    await file.write(file.read())


async def drafts(ports):
    store = Drafts(ports.filesystem, ports.state / "configuration/drafts")
    store.save("a", store.read("a") or Draft(files={"gateway.yaml": ""}, based_on={}))


async def revisions(ports):
    store = Revisions(ports.filesystem, ports.path.parent, ports.state / "credentials")
    store.record({"gateway.yaml": b""}, by="anna", why="", at_ms=1)


async def member(ports):
    file, record = (
        member_record_file(ports.filesystem, ports.state),
        MemberRecord(cluster="c", member=1, first=(1,)),
    )
    if not ports.path.exists():
        file.write(msgspec.json.encode(record))
    section = SimpleNamespace(name="c", member=1, algorithm=record.algorithm)
    read_member_record(ports.filesystem, ports.state, section, advice=None)


async def runs(ports):
    StateLossCheck(ports.filesystem, ports.path.parent).record_run(0, 1)


async def installer(ports):
    file = RecordFile(ports.filesystem, Locations.from_state_dir(ports.state))
    file.write(file.read())


async def agent(ports):
    write_record(ports.path, read_memory(Locations.from_state_dir(ports.state)))


async def users(ports):
    UserStore(ports.state).add("anna", min(Role))


async def tokens(ports):
    store = Tokens(SystemClock(), ports.state)
    try:
        store.add("mes", min(Role), by="anna", ends_ns=None)
    except StorageError:
        assert not store.by_name
        raise


async def setup_code(ports):
    SetupCode(ports.state).generate(keeps_earlier=True)


async def fhir_identity(ports):
    assert open_identity(ports.state) == open_identity(ports.state)


def raise_reported(error):
    """Raise the error that an owner reports in its own way, if any."""
    if error:
        raise StorageError(error)


async def listeners(ports):
    worker, cursor = Worker("test"), SimpleNamespace(name="plant (host scada)")
    journal = SimpleNamespace(orphans=tuple)
    owner = Listeners(AtomicFile(ports.filesystem, ports.path), worker, journal, None, rename=None, fail=None)
    owner.of("plant").backlogs.append(
        SimpleNamespace(lane=Priority.NORMAL, cursor=cursor, state=ListenerState(1))
    )
    owner.save()
    await worker.run(lambda: None)
