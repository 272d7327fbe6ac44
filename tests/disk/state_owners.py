"""The owners of state files, and how a test makes each one read and write its file."""

import asyncio
from collections.abc import Awaitable, Callable
from types import SimpleNamespace
from typing import NamedTuple

from drivers.memory.driver import ValueStore
from drivers.sparkplug.birth_store import BirthStore
from drivers.sparkplug.births import Birth
from gateway.aio.clock import SystemClock
from gateway.aio.tasks.threads import Worker
from gateway.cluster.commanding.overrides import PendingReleases, Release
from gateway.core.probation import Probation
from gateway.disk.atomic_file import AtomicFile
from gateway.disk.ownerless import Ownerless
from gateway.features.alarms.storage import AlarmStorage
from gateway.features.documents.delivery.router import DocumentService
from gateway.features.documents.rollback import DocumentRollback, Routed
from gateway.features.documents.storage.discarded import DiscardedQueues
from gateway.features.documents.storage.hold_reasons import hold_reasons_file
from gateway.features.documents.storage.ledger import MissedLedger
from gateway.features.documents.storage.references import References
from gateway.features.documents.storage.repetitions import Repetitions
from gateway.features.documents.storage.unfinished import UnfinishedReplay, UnfinishedReplays
from gateway.features.redundancy.state_file import PairFile
from gateway.features.shadows.storage import ShadowStorage
from gateway.pipeline.commands.interventions import InterventionFile
from gateway.pipeline.flow.calculated.counters import CounterFile
from gateway.runtime.clock_upgrade import ClockUpgrade
from gateway.runtime.orphaned_backlog import AbandonedBacklog
from gateway.uplink.sparkplug.birth_echo import EchoHistory
from gateway.uplink.sparkplug.dead_store import DeadDeviceStore
from gateway.uplink.sparkplug.deferred import DeferredBatches

SITE = """\
version: 1
gateway: {name: gw}
journal: {history: {keep: 30d}}
links:
  scada: {driver: dnp3, role: outstation, listen: "127.0.0.1:20000"}
  sensors: {driver: mqtt, url: "mqtt://127.0.0.1:1884"}
devices:
  plc: {host: "127.0.0.1:5020", unit: 1, tags: {a: {at: "hr:0", type: uint16, alarm: {high: 1}}}}
  room: {link: sensors, topic: room, tags: {t: {at: t, type: float}}}
expose:
  - {link: scada, points: {plc/a: {at: "ctr:0", clear: accept}}}
uplinks:
  cloud: {kind: mqtt, url: "mqtt://127.0.0.1:1883", version: "3.1.1", budget: {month: 1GB}}
publish:
  - {uplink: cloud, topic: "plant/{device}", retain: true}
notify:
  to: {board: {mqtt: {uplink: cloud, topic: board}, priority: low}}
"""


class Owner(NamedTuple):
    module: str
    path: str  # in the state directory
    use: Callable[..., Awaitable[None]] | None = None  # gets the ports; None if a gateway with `SITE` does it
    raises: bool = False  # a failed write raises, because an action depends on it
    is_cache: bool = False  # a damaged file is rebuilt without a report


async def ownerless(ports):
    file = AtomicFile(ports.filesystem, ports.path)
    register = Ownerless(file, clock=SystemClock(), probation=Probation())
    register.open()
    register.report("totals", ["plc/a"], set().update)
    await register.save(ports.run_in_thread)


async def backlog(ports):
    AbandonedBacklog(AtomicFile(ports.filesystem, ports.path), ports.state, ()).record(["1 kB for cloud"])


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


async def echoes(ports):
    history = sparkplug_part(EchoHistory, ports)
    await history.load()
    history.record("broker", has_echoed=True)


async def dead_devices(ports):
    store, deferred = sparkplug_part(DeadDeviceStore, ports), DeferredBatches({}.get)
    await store.load()
    deferred.version += 1
    store.save({"pump": (1, 1)}, deferred, 0)


async def releases(ports):
    pending = PendingReleases(ports)
    pending.by_id["1"] = Release("anna", "repaired")
    await pending.save()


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


OWNERS = (
    Owner("drivers/sparkplug/birth_store.py", "sparkplug-births/link", births),
    Owner("gateway/cluster/commanding/overrides.py", "features/cluster/releases", releases),
    Owner("gateway/disk/ownerless.py", "ownerless", ownerless),
    Owner("gateway/features/alarms/notifications/service.py", "notifications.json"),
    Owner("gateway/features/documents/rollback.py", "document-routing", routing),
    Owner("gateway/features/documents/storage/discarded.py", "journal/documents/discarded", discarded),
    Owner("gateway/features/documents/storage/hold_reasons.py", "journal/documents/held", held),
    Owner("gateway/features/documents/storage/ledger.py", "journal/documents/missed", missed),
    Owner(
        "gateway/features/documents/storage/references.py", "journal/references", references, is_cache=True
    ),
    Owner("gateway/features/redundancy/state_file.py", "features/redundancy/shared-totals", pair_totals),
    Owner("gateway/kit/mqtt/subscriptions.py", "mqtt-sessions/sensors.json"),
    Owner("gateway/pipeline/delivery/budgets.py", "budgets"),
    Owner("gateway/pipeline/delivery/earlier_tags.py", "earlier-tags"),
    Owner("gateway/pipeline/delivery/served/addresses.py", "served-addresses"),
    Owner("gateway/pipeline/delivery/server_event_log.py", "tallies"),
    Owner("gateway/pipeline/delivery/stored_consumers.py", "renamed-uplinks"),
    Owner("gateway/pipeline/delivery/stored_rules.py", "publish-rules"),
    Owner("gateway/pipeline/status/recorded_tags.py", "journal/history-tags"),
    Owner("gateway/runtime/change_planner.py", "outline"),
    Owner("gateway/runtime/clock_upgrade.py", "fleet/clock-grace", clock_grace, is_cache=True),
    Owner("gateway/runtime/history_limits.py", "journal/history-limits"),
    Owner("gateway/runtime/orphaned_backlog.py", "backlog-at-stop", backlog),
    Owner("gateway/uplink/mqtt/retained.py", "retained/cloud"),
    Owner("gateway/uplink/sparkplug/birth_echo.py", "sparkplug/host.echoed", echoes),
    Owner("gateway/uplink/sparkplug/dead_store.py", "sparkplug/host.dead", dead_devices),
    Owner("gateway/uplink/sparkplug/dead_store.py", "sparkplug/host.deferred", dead_devices),
    Owner("drivers/memory/driver.py", "memory/ca978112ca1bbdcafac231b39a23dc4d", memory, raises=True),
    Owner("gateway/features/alarms/storage.py", "alarms", alarms, raises=True),
    Owner("gateway/features/documents/storage/unfinished.py", "journal/replays", replays, raises=True),
    Owner("gateway/features/shadows/storage.py", "shadows", shadows, raises=True),
    Owner("gateway/pipeline/commands/interventions.py", "interventions", overrides, raises=True),
    Owner("gateway/pipeline/flow/calculated/counters.py", "counters", totals, raises=True),
)

# The other modules that use `AtomicFile`, by the reason why they need no `StateFile`.
OTHER_USERS = {
    "only reads the file, or passes it to its owner": (
        "gateway/cli/addresses.py",
        "gateway/disk/atomic_file.py",
        "gateway/disk/state_file.py",
        "gateway/disk/unsaved_files.py",
        "gateway/features/backup/replaced_configuration.py",
        "gateway/pipeline/delivery/served/stored_tables.py",
        "gateway/runtime/core.py",
        "gateway/runtime/runtime.py",
        "gateway/runtime/store.py",
    ),
    "an action or an acknowledgement depends on the write": (
        "drivers/rtos/updating.py",
        "gateway/api/management/editor/configuration_drafts.py",
        "gateway/api/management/editor/configuration_files.py",
        "gateway/api/management/editor/revisions.py",
        "gateway/change/transaction_record.py",
        "gateway/cluster/embedded/member_record.py",
        "gateway/cluster/membership/state_loss.py",
        "gateway/cluster/server/log.py",
        "gateway/disk/file_set.py",
        "gateway/features/documents/patients/register.py",
        "gateway/features/records/trigger_file.py",
        "gateway/features/shadows/configuration.py",
        "gateway/pipeline/delivery/served/set_aside.py",
        "gateway/runtime/pulse_store.py",
    ),
    "belongs to the journal's own handling of a full disk": (
        "gateway/pipeline/delivery/losses.py",
        "gateway/pipeline/journal/lanes/lane_inventory.py",
    ),
    "runs outside the gateway": (
        "gateway/cluster/embedded/initialise.py",
        "gateway/features/backup/stopped_bridges.py",
        "gateway/features/shadows/files.py",
        "gateway/fleet/agent/upstream.py",
        "gateway/fleet/host/record.py",
        "gateway/fleet/installer/configuration_update.py",
        "gateway/fleet/installer/installer.py",
        "gateway/fleet/installer/progress.py",
    ),
}
