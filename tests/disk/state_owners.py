"""The owners of state files, and how each one reports a fault."""

from collections.abc import Awaitable, Callable
from typing import NamedTuple

from gateway.core.formats import GATEWAY
from tests.disk import key_uses, site_uses
from tests.disk import state_uses as use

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
    raises: bool = False  # a failed write reaches the caller, because an action depends on it
    also_retries: bool = False  # although it raises
    damage: str = "{path}: is corrupt"  # the report of a damaged file; empty if it is rebuilt without one
    guard: str = ""  # the part whose start rejects a newer version, if the owner does not
    named: str = "{path}"  # what the error of a failed write names


OWNERS = (
    Owner("drivers/sparkplug/birth_store.py", "sparkplug-births/link", use.births),
    Owner("gateway/cluster/commanding/pending_releases.py", "features/cluster/releases", use.releases),
    Owner("gateway/disk/ownerless.py", "ownerless", use.ownerless),
    Owner("gateway/features/alarms/notifications/service.py", "notifications.json"),
    Owner("gateway/features/documents/rollback.py", "document-routing", use.routing),
    Owner("gateway/features/documents/storage/discarded.py", "journal/documents/discarded", use.discarded),
    Owner("gateway/features/documents/storage/hold_reasons.py", "journal/documents/held", use.held),
    Owner("gateway/features/documents/storage/ledger.py", "journal/documents/missed", use.missed),
    Owner(
        "gateway/features/documents/storage/references.py", "journal/references", use.references, damage=""
    ),
    Owner("gateway/features/redundancy/state_file.py", "features/redundancy/shared-totals", use.pair_totals),
    Owner("gateway/kit/mqtt/subscriptions.py", "mqtt-sessions/sensors.json"),
    Owner("gateway/pipeline/delivery/budgets.py", "budgets"),
    Owner("gateway/pipeline/delivery/earlier_tags.py", "earlier-tags"),
    Owner("gateway/pipeline/delivery/held_streams.py", "held-streams"),
    Owner("gateway/pipeline/delivery/listeners.py", "listeners", use.listeners),
    Owner("gateway/pipeline/delivery/served/addresses.py", "served-addresses"),
    Owner("gateway/pipeline/delivery/server_event_log.py", "tallies"),
    Owner("gateway/pipeline/delivery/stored_consumers.py", "renamed-uplinks"),
    Owner("gateway/pipeline/delivery/stored_rules.py", "publish-rules"),
    Owner(
        "gateway/pipeline/status/entry_book.py",
        "features/consumption/entries",
        use.meter_entries,
        raises=True,
        also_retries=True,
    ),
    Owner("gateway/pipeline/status/recorded_tags.py", "journal/history-tags"),
    Owner("gateway/runtime/change_planner.py", "outline"),
    Owner("gateway/runtime/clock_upgrade.py", "fleet/clock-grace", use.clock_grace, damage=""),
    Owner("gateway/runtime/history_limits.py", "journal/history-limits"),
    Owner("gateway/runtime/orphaned_backlog.py", "backlog-at-stop", use.backlog),
    Owner("gateway/uplink/influx/times_file.py", "written-times/tsdb", use.written_times),
    Owner("gateway/uplink/mqtt/retained.py", "retained/cloud"),
    Owner("gateway/uplink/sparkplug/birth_echo.py", "sparkplug/host.echoed", use.echoes),
    Owner("gateway/uplink/sparkplug/sent_records.py", "sparkplug/host.sent", use.sent_records),
    Owner("gateway/uplink/sparkplug/dead_store.py", "sparkplug/host.dead", use.dead_devices),
    Owner("gateway/uplink/sparkplug/dead_store.py", "sparkplug/host.deferred", use.dead_devices),
    Owner("drivers/memory/store.py", "memory/ca978112ca1bbdcafac231b39a23dc4d", use.memory, raises=True),
    Owner("gateway/features/alarms/saving/storage.py", "alarms", use.alarms, raises=True),
    Owner("gateway/features/documents/storage/unfinished.py", "journal/replays", use.replays, raises=True),
    Owner("gateway/features/shadows/storage.py", "shadows", use.shadows, raises=True),
    Owner("gateway/pipeline/commands/interventions.py", "interventions", use.overrides, raises=True),
    Owner("gateway/pipeline/flow/calculated/counters.py", "counters", use.totals, raises=True),
    Owner("drivers/mqtt/duplicates.py", "mqtt-sessions/in.seen", use.duplicates),
    Owner(
        "drivers/opcua/client/backfill/unread_file.py",
        "opcua/link/unread-history.json",
        use.unread_history,
        guard=GATEWAY,
    ),
    Owner("gateway/api/management/auth/sessions.py", "sessions.json", use.sessions),
    Owner("gateway/change/transaction_record.py", "configuration/reverted", use.rollback),
    Owner("gateway/uplink/sparkplug/bd_seq.py", "sparkplug/host", use.bd_seq, guard=GATEWAY),
    Owner(
        "gateway/features/documents/patients/register.py",
        "patients",
        use.patients,
        raises=True,
        also_retries=True,
    ),
    Owner("drivers/fhir/rest/identity.py", "fhir/identity", use.fhir_identity, raises=True, guard=GATEWAY),
    Owner(
        "drivers/rtos/update_file.py",
        "firmware-updates/ca978112ca1bbdca",
        use.firmware,
        raises=True,
        guard=GATEWAY,
    ),
    Owner(
        "gateway/api/management/auth/tokens.py",
        "tokens.json",
        use.tokens,
        raises=True,
        guard="management",
        damage="cannot load {path}",
    ),
    Owner(
        "gateway/api/management/editor/configuration_drafts.py",
        "configuration/drafts/ca978112ca1bbdcafac231b39a23dc4d",
        use.drafts,
        raises=True,
    ),
    Owner(
        "gateway/api/management/editor/revisions.py",
        "configuration/revisions/000001",
        use.revisions,
        raises=True,
    ),
    Owner("gateway/api/users/setup_code.py", "first-code.json", use.setup_code, raises=True, damage=""),
    Owner(
        "gateway/api/users/store.py",
        "users.json",
        use.users,
        raises=True,
        guard="management",
        damage="{path} is damaged",
    ),
    Owner("gateway/change/transaction_record.py", "configuration/restart", use.transaction, raises=True),
    Owner("gateway/cluster/embedded/member_record.py", "cluster/member", use.member, raises=True),
    Owner("gateway/cluster/membership/state_loss.py", "cluster/runs", use.runs, raises=True),
    Owner("gateway/disk/file_set.py", "configuration/change", use.transaction, raises=True),
    Owner("gateway/features/records/trigger_file.py", "triggers", use.triggers, raises=True),
    Owner(
        "gateway/fleet/agent/memory.py",
        "fleet/memory.json",
        use.agent,
        raises=True,
        damage="state file is damaged",
    ),
    Owner("gateway/fleet/host/record.py", "fleet-updates/installer/record", use.installer, raises=True),
    Owner(
        "gateway/kit/mqtt/held_messages.py",
        "mqtt/in.held",
        use.held_messages,
        raises=True,
        damage="incomplete held messages",
    ),
    Owner("gateway/pipeline/delivery/losses.py", "losses", use.losses, raises=True),
    Owner(
        "gateway/pipeline/delivery/served/set_aside.py",
        "served-events/00000000000000000001-00000000000000000001-972f7fcfbddaa032.events",
        use.set_aside,
        raises=True,
        guard=GATEWAY,
    ),
    Owner("gateway/runtime/pulse_store.py", "pulses", use.pulses, raises=True),
    Owner(
        "drivers/dicom/child/anonymising/pseudonyms.py",
        "dicom/pseudonyms.key",
        key_uses.pseudonyms,
        raises=True,
        guard=GATEWAY,
        damage="{path}: found 7 characters",
        named="{path.parent}",
    ),
    Owner(
        "drivers/opcua/client/connection/trust.py",
        "opcua/link/trusted/server.der",
        key_uses.pinned_server,
        raises=True,
        guard=GATEWAY,
        damage="{path}",
    ),
    Owner(
        "drivers/opcua/security/certificates.py",
        "opcua/link/own/certificate.der",
        key_uses.opcua_identity,
        raises=True,
        guard=GATEWAY,
        damage="{path.parent}: cannot load",
        named="{path.parent}",
    ),
    Owner(
        "drivers/opcua/security/certificates.py",
        "opcua/link/own/key.pem",
        key_uses.opcua_identity,
        raises=True,
        guard=GATEWAY,
        damage="{path.parent}: cannot load",
        named="{path.parent}",
    ),
    Owner(
        "gateway/api/certificates.py",
        "console-files/authority.key",
        key_uses.web_certificate,
        raises=True,
        named="{path.parent}",
        damage="{path.parent} was damaged",
    ),
    Owner(
        "gateway/api/certificates.py",
        "console-files/authority.pem",
        key_uses.web_certificate,
        raises=True,
        named="{path.parent}",
        damage="{path.parent} was damaged",
    ),
    Owner(
        "gateway/api/certificates.py",
        "console-files/server.key",
        key_uses.web_certificate,
        raises=True,
        named="{path.parent}",
        damage="",
    ),
    Owner(
        "gateway/api/certificates.py",
        "console-files/server.pem",
        key_uses.web_certificate,
        raises=True,
        named="{path.parent}",
        damage="",
    ),
    Owner(
        "gateway/api/certificates.py",
        "console-files/own.pem",
        key_uses.custom_certificate,
        raises=True,
        named="{path.parent}",
        damage="{path} is damaged",
        guard="management",
    ),
    Owner(
        "gateway/api/management/editor/configuration_files.py",
        "configuration/hidden.key",
        key_uses.editor_key,
        raises=True,
    ),
    Owner(
        "gateway/features/shadows/configuration_secrets.py",
        "configuration/shadow.key",
        key_uses.shadow_key,
        raises=True,
    ),
    Owner(
        "gateway/fleet/pairing/enrolment.py",
        "fleet-updates/enrolment.key",
        key_uses.enrolment,
        raises=True,
        damage="",
    ),
    Owner(
        "gateway/fleet/server/authority.py",
        "fleet-server/tls/authority.key",
        key_uses.fleet_authority,
        raises=True,
        damage="",
        named="{path.parent}",
    ),
    Owner(
        "gateway/fleet/trust/verify.py",
        "fleet/trust/metadata/1.root.json",
        key_uses.fleet_root,
        raises=True,
        guard="fleet",
        damage="the trusted root in {path.parent.parent}",
        named="{path.parent.parent}",
    ),
    Owner(
        "drivers/fhir/rest/rejections.py",
        "fhir/refusals/1.json",
        site_uses.rejection,
        raises=True,
        guard=GATEWAY,
        damage="",
        named="{path.parent}",
    ),
    Owner(
        "gateway/console/server.py",
        "console-files/settings.json",
        site_uses.console_settings,
        raises=True,
        damage="{path}",
    ),
    Owner(
        "gateway/features/dashboards/store.py",
        "features/dashboards/hall.json",
        site_uses.dashboard,
        raises=True,
        damage="{path.name}: JSON is malformed",
    ),
    Owner(
        "gateway/features/shadows/conflicts.py",
        "shared/recipes.undecided/steel.gw.json",
        site_uses.conflict,
        raises=True,
        guard="sync",
        damage="",
        named="{path.parent}",
    ),
    Owner(
        "gateway/features/shadows/folder.py",
        "shared/recipes/steel.json",
        site_uses.shared_folder,
        raises=True,
        guard="sync",
        damage="{path.stem}: ",
        named="{path.parent}",
    ),
    Owner(
        "gateway/fleet/server/opening.py",
        "fleet-server/in-cluster",
        site_uses.cluster_mark,
        raises=True,
        damage="",
    ),
    Owner("gateway/fleet/server/webhooks.py", "fleet-server/webhooks/e3b0c44298fc1c14", use.fleet_webhook),
    Owner("gateway/fleet/service.py", "fleet/settings.json", site_uses.fleet_settings, damage=""),
    Owner("gateway/fleet/service.py", "fleet-server/settings.json", site_uses.fleet_settings, damage=""),
    Owner(
        "gateway/runtime/discovery/discovered_devices.py",
        "found/devices/room.yaml",
        site_uses.discovered_devices,
        raises=True,
        damage="",
    ),
    Owner(
        "gateway/runtime/discovery/discovered_tags.py",
        "found/press.yaml",
        site_uses.discovered_tags,
        raises=True,
        damage="",
    ),
)
