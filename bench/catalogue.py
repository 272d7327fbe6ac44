"""The list of all benchmark rows."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from pathlib import Path

import msgspec

from bench.fieldbus import (
    bacnet,
    can_bus,
    can_latency,
    can_signals,
    driver_cpu,
    logix,
    modbus,
    mqtt_source,
    opcua_client,
    opcua_notifications,
    opcua_server,
    rtos,
    s7,
    serial_line,
    slmp,
)
from bench.gateways import (
    attached_sites,
    fleet_bytes,
    fleet_server,
    fleet_swarm,
    fleet_switch,
    objects,
    outages,
    pair,
    queries,
    shadows,
    storage,
)
from bench.harness.formula import Mode
from bench.harness.rig import Programs
from bench.harness.rows import Figures, Plan, ceiling, floor, gateway, measure, naive, raw
from bench.harness.sites import SiteSpec, Topics
from bench.harness.telegraf import make_telegraf_launcher
from bench.hospital import dicom, dicom_edit, dicom_routing, document_search, fhir, fhir_maps, hl7, hl7_edits
from bench.operation import (
    command_latency,
    command_line,
    console,
    console_edits,
    console_overview,
    console_pages,
    costs,
    default_site,
    large_sites,
    pauses,
    regressions,
    released,
    reloading,
    site_comparison,
)
from bench.pipeline import databases, durable, floats, slow_lines, sparkplug, windows
from bench.pipeline.consumption import measure_consumption
from bench.pipeline.history import measure_history, measure_history_pages
from bench.pipeline.translation import measure_translation
from bench.telecontrol import dnp3, dnp3_server, iec104, iec104_server

# scans are aggregated every 192 s, after an initial history query
LONG = Plan(window_s=130.0, settle_s=200.0)


def rows(programs: Programs, folder: Path, plan: Plan, baseline: str) -> dict[str, Callable[[], Figures]]:
    """Return a function for each benchmark row, by name."""
    row = partial(measure, programs=programs, folder=folder, plan=plan)
    flat = SiteSpec(
        devices=plan.devices,
        registers=plan.registers,
        scan="continuous",
        topics=Topics.DEVICE,
        in_flight=plan.depth,
    )
    replace = msgspec.structs.replace
    per_tag = replace(flat, scan="1s", topics=Topics.TAG, is_spread=True)
    second = replace(flat, scan="1s", is_spread=True)
    few = replace(second, devices=plan.devices // 10)
    return {
        **site_comparison.comparison_rows(programs, folder, plan),
        **default_site.site_rows(programs, folder, plan, baseline),
        "plant": lambda: ceiling(programs, folder, plan),
        "naive": lambda: row("naive", naive(plan), mode=Mode.ALL),
        "raw": lambda: row("raw", raw(plan), mode=Mode.ALL),
        "floor": lambda: row("floor", floor(programs, plan), mode=Mode.ALL),
        "floor 1s": lambda: row(
            "floor 1s", floor(programs, plan, period_ms=1000), mode=Mode.ALL, is_timed=True
        ),
        "telegraf": lambda: row(
            "telegraf", make_telegraf_launcher(folder, plan, interval="20ms"), mode=Mode.ALL
        ),
        "telegraf 1s": lambda: row(
            "telegraf 1s", make_telegraf_launcher(folder, plan, interval="1s"), mode=Mode.ALL
        ),
        "as shipped": lambda: row("as shipped", gateway(replace(flat, in_flight=1)), mode=Mode.ALL),
        "device all": lambda: row("device all", gateway(flat), mode=Mode.ALL),
        "device tenth": lambda: row("device tenth", gateway(flat), mode=Mode.TENTH),
        "tag topics": lambda: row("tag topics", gateway(per_tag), mode=Mode.ALL, topics=Topics.TAG),
        "1k tags 1s": lambda: row(
            "1k tags 1s", gateway(few), mode=Mode.ALL, devices=plan.devices // 10, is_timed=True
        ),
        "10k tags 1s": lambda: row("10k tags 1s", gateway(second), mode=Mode.ALL, is_timed=True),
        "100k floats": lambda: floats.measure_floats(folder / "100k floats", plan),
        "commands": lambda: row(
            "commands",
            gateway(replace(flat, is_writable=True)),
            mode=Mode.ALL,
            commands=plan.commands,
        ),
        "command latency": lambda: command_latency.compare_latencies(
            programs, folder / "command-latency", plan, baseline
        ),
        "costs": lambda: costs.measure_costs(folder / "costs", plan),
        "first release": lambda: released.measure_against_release(programs, folder / "first-release", plan),
        "previous release": lambda: regressions.compare_releases(
            programs, folder / "previous", plan, baseline
        ),
        "driver cpu": lambda: driver_cpu.measure_drivers(folder / "driver-cpu", plan, baseline),
        "serial line": lambda: serial_line.measure_serial_line(folder / "serial-line", plan),
        "modbus client": lambda: modbus.measure_clients(programs, folder, plan),
        "modbus decode": lambda: modbus.measure_decoding(folder, plan),
        "modbus server": lambda: modbus.measure_servers(programs, folder, plan),
        "rtu framer": lambda: modbus.measure_rtu_framing(folder, plan),
        "iec104 client": lambda: iec104.measure_clients(folder, plan),
        "iec104 server": lambda: iec104_server.measure_server(programs, folder, plan),
        "dnp3 master": lambda: dnp3.measure_masters(folder / "dnp3", plan),
        "dnp3 outstation": lambda: dnp3_server.measure_outstation(programs, folder, plan),
        "opcua client": lambda: opcua_client.measure_opcua_clients(plan),
        "opcua notifications": lambda: opcua_notifications.measure_notifications(plan),
        "opcua server": lambda: opcua_server.measure_server(programs, folder, plan),
        "s7 requests": lambda: s7.measure_requests(folder / "s7"),
        "dicom": lambda: dicom.measure_dicom(programs, folder / "dicom", plan),
        "dicom edit": lambda: dicom_edit.measure_large_edit(folder / "dicom-edit"),
        "dicom routing": lambda: dicom_routing.measure_routing("dicom routing", folder / "routing", plan),
        "dicom large study": lambda: dicom_routing.measure_routing(
            "dicom large study", folder / "study", plan
        ),
        "windows": lambda: windows.measure_windows(plan),
        "shadows": lambda: shadows.measure_sync_bytes(plan),
        "windows site": lambda: windows.measure_on_site(
            lambda name, spec: row(name, gateway(spec), mode=Mode.ALL), second
        ),
        "windows on all tags": lambda: windows.measure_on_all_tags(
            lambda name, spec: row(name, gateway(spec), mode=Mode.ALL, plan=LONG), second
        ),
        "slow lines": lambda: slow_lines.measure_slow_lines(programs, folder / "slow-lines", plan),
        "can decoding": lambda: can_signals.measure_decoding(plan),
        "can bus": lambda: can_bus.measure_full_bus(folder / "can-bus", plan),
        "can beside modbus": lambda: can_bus.measure_with_modbus(programs, folder / "can-modbus", plan),
        "can adapter": lambda: can_bus.measure_adapters(plan),
        "can latency": lambda: can_latency.measure_latency(folder / "can-latency", plan),
        "fhir validation": lambda: fhir.measure_validation(plan),
        "fhir examples": lambda: fhir.measure_examples(folder / "fhir", plan),
        "fhir mutations": lambda: fhir.measure_mutations(folder / "mutations", plan),
        "hl7 reading": lambda: hl7.measure_parsing(plan),
        "hl7 source": lambda: hl7.measure_receiving(folder / "hl7", plan),
        "hl7 edit": lambda: hl7_edits.measure_edit(folder / "hl7-edit", plan),
        "fhir maps": lambda: fhir_maps.measure_maps(folder / "fhir-maps", plan, baseline),
        "fhir results": lambda: fhir_maps.measure_results(folder / "fhir-results", plan, baseline),
        "fhir monitor": lambda: fhir_maps.measure_monitor(folder / "fhir-monitor", plan, baseline),
        "document search": lambda: document_search.measure_search(folder / "document-search"),
        "hl7 beside modbus": lambda: hl7.measure_polling_jitter(programs, folder / "hl7-modbus", plan),
        "rtos client": lambda: rtos.measure_client(folder / "rtos", plan),
        "rtos agent": lambda: rtos.measure_agent(folder / "rtos-agent", plan),
        "sparkplug data": lambda: sparkplug.measure_encoding(folder, plan),
        "postgres": lambda: databases.measure_postgres(programs, folder / "postgres", plan),
        "postgres backlog": lambda: databases.measure_postgres_backlog(programs, folder / "drain", plan),
        "mariadb": lambda: databases.measure_mariadb(programs, folder / "mariadb", plan),
        "influx": lambda: databases.measure_influx(programs, folder / "influx", plan),
        "bacnet": lambda: bacnet.measure_polling(folder / "bacnet"),
        "mqtt source": lambda: mqtt_source.measure_source(folder / "mqtt source", plan),
        "logix": lambda: logix.measure_logix(folder / "logix", plan),
        "slmp": lambda: slmp.measure_slmp(folder / "slmp", plan),
        "translation": lambda: measure_translation(folder / "translation", plan),
        "journal": lambda: durable.measure_commits(folder, plan),
        "replay": lambda: durable.measure_replay(folder, plan),
        "history": lambda: measure_history(folder / "history", plan),
        "consumption": lambda: measure_consumption(folder / "consumption", plan, 100),
        "consumption 1000": lambda: measure_consumption(folder / "consumption-1000", plan, 1000),
        "history pages": lambda: measure_history_pages(folder / "history-pages"),
        "start-up": lambda: durable.measure_start_up(programs, folder, plan),
        "storage": lambda: storage.measure_storage(folder / "storage", plan),
        "sites": lambda: attached_sites.measure_write_rates(folder / "sites", plan),
        "queries": lambda: queries.measure_queries(folder / "queries"),
        "outages": lambda: outages.measure_resync_bytes(folder / "outages"),
        "pair cpu": lambda: pair.measure_cpu(programs, folder / "pair-cpu", plan, second),
        "pair failover": lambda: pair.measure_failover(programs, folder / "pair-failover", plan, second),
        "pair switch": lambda: pair.measure_switch(programs, folder / "pair-switch", plan, second),
        "fleet server": lambda: fleet_server.measure_servers(folder / "fleet-server"),
        "fleet swarm": lambda: fleet_swarm.measure_swarm_update(folder / "fleet-swarm"),
        "fleet switch": lambda: fleet_switch.measure_release_switch(folder / "fleet-switch"),
        "objects": lambda: objects.measure_uploads(programs, folder / "objects", plan),
        "console": lambda: console.measure_console(programs, folder / "console", plan),
        "console pages": lambda: console_pages.measure_pages(programs, folder / "console-pages"),
        "console overview": lambda: console_overview.compare_overviews(folder / "console-overview"),
        "console edit": lambda: console_edits.measure_edits(programs, folder / "console-edit"),
        "fleet bytes": lambda: fleet_bytes.measure_update_bytes(folder / "fleet-bytes"),
        "large sites": lambda: large_sites.measure_large_sites(folder / "large-sites", plan),
        "reload": lambda: reloading.measure_reloads(folder, plan),
        "pauses": lambda: pauses.measure_pauses(folder / "pauses"),
        "command line": lambda: command_line.measure_command_line(programs, folder, plan),
    }
