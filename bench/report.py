"""The benchmark goals, their evaluation, and the report table."""

from __future__ import annotations

from collections.abc import Callable, Mapping

import msgspec

from bench.harness.rows import Figures, percentiles

Rows = Mapping[str, Figures]


class Goal(msgspec.Struct, kw_only=True):
    """One result with its goal.

    If `is_gate`, it is a ratio within one run and missing it fails the run; otherwise it is informational.
    """

    name: str
    goal: str
    found: str
    is_met: bool | None  # None if it was not measured
    is_gate: bool = False


class _Rule(msgspec.Struct, frozen=True):
    name: str
    row: str
    found: Callable[[Rows], float | None]
    limit: float
    unit: str
    is_at_most: bool = True
    is_gate: bool = False


def _row_getter(row: str, read: Callable[[Figures], float | None]) -> Callable[[Rows], float | None]:
    return lambda rows: read(rows[row]) if row in rows else None


def _ratio(above: str, below: str, read: Callable[[Figures], float | None]) -> Callable[[Rows], float | None]:
    def compute(rows: Rows) -> float | None:
        if above not in rows or below not in rows:
            return None
        numerator, other = read(rows[above]), read(rows[below])
        return numerator / other if numerator is not None and other else None

    return compute


def _points(figures: Figures) -> float | None:
    return figures.points_per_s


def _cpu(figures: Figures) -> float | None:
    return figures.cpu_us_per_point


def _cpu_message(figures: Figures) -> float | None:
    return figures.cpu_us_per_message


def _cpu_percent(figures: Figures) -> float | None:
    return figures.cpu_percent


def _memory(figures: Figures) -> float | None:
    return figures.rss_mb


def _p99(figures: Figures) -> float | None:
    return (figures.latency_ms or {}).get("p99")


def _extra(name: str) -> Callable[[Figures], float | None]:
    return lambda figures: figures.extra.get(name)


def _command_p99(figures: Figures) -> float | None:
    """Return the p99 command latency minus one fdatasync, which is needed to persist the command's id before
    sending.
    """
    if not figures.command_ms:
        return None
    return figures.command_ms["p99"] - (figures.fdatasync_ms or {}).get("p50", 0.0)


def _rejected_commands(figures: Figures) -> float | None:
    return None if figures.commands is None else figures.commands.answers.get("rejected", 0)


# Gates are ratios to a baseline in the same run, so that a slow or busy machine affects both sides. Their
# limits leave a margin above the measured values, to catch a slower gateway rather than a noisy minute.
RULES = (
    _Rule("points/s, all values change, vs naive script", "device all",
          _ratio("device all", "naive", _points), 3.0, "x", is_at_most=False, is_gate=True),
    _Rule("CPU per point, all values change, vs naive script", "device all",
          _ratio("device all", "naive", _cpu), 0.38, "x", is_gate=True),
    _Rule("CPU per point, 10 % change, vs naive script", "device tenth",
          _ratio("device tenth", "naive", _cpu), 0.3, "x", is_gate=True),
    _Rule("CPU per message, topic per tag, vs naive script's block message", "tag topics",
          _ratio("tag topics", "naive", _cpu_message), 0.08, "x", is_gate=True),
    _Rule("points/s, all values change, vs minimal C program", "device all",
          _ratio("device all", "floor", _points), 0.9, "x", is_at_most=False),
    _Rule("CPU per point, all values change, vs minimal C program", "device all",
          _ratio("device all", "floor", _cpu), 1.5, "x"),
    _Rule("CPU, 10,000 tags at 1 s, vs minimal C program", "10k tags 1s",
          _ratio("10k tags 1s", "floor 1s", _cpu_percent), 2.0, "x"),
    _Rule("memory, 10,000 tags at 1 s, vs minimal C program", "10k tags 1s",
          _ratio("10k tags 1s", "floor 1s", _memory), float("inf"), "x"),
    _Rule("CPU per point, all values change, vs Telegraf", "device all",
          _ratio("device all", "telegraf", _cpu), 1.0, "x", is_gate=True),
    _Rule("CPU, 10,000 tags at 1 s, vs Telegraf", "10k tags 1s",
          _ratio("10k tags 1s", "telegraf 1s", _cpu_percent), 1.0, "x"),
    _Rule("memory, 10,000 tags at 1 s, vs Telegraf", "10k tags 1s",
          _ratio("10k tags 1s", "telegraf 1s", _memory), 1.0, "x"),
    _Rule("CPU, 10,000 values/s into PostgreSQL, vs Telegraf", "postgres",
          _row_getter("postgres", _extra("CPU x")), 0.5, "x"),
    _Rule("CPU, 10,000 values/s into InfluxDB, vs Telegraf", "influx",
          _row_getter("influx", _extra("CPU x")), 0.5, "x"),
    _Rule("backlog into PostgreSQL, unless the server limits it", "postgres",
          _row_getter("postgres", _extra("backlog k/s")), 200.0, "k values/s", is_at_most=False),
    _Rule("backlog into InfluxDB, unless the server limits it", "influx",
          _row_getter("influx", _extra("backlog k/s")), 200.0, "k values/s", is_at_most=False),
    _Rule("CPU per BACnet value, vs bacpypes3", "bacnet", _row_getter("bacnet", _extra("CPU x")), 0.1, "x"),
    _Rule("CPU per MQTT message read, vs Telegraf", "mqtt source",
          _row_getter("mqtt source", _extra("CPU x")), 1.0, "x"),
    _Rule("Logix, CPU per value vs pylogix", "logix", _row_getter("logix", _extra("CPU x")), 0.25, "x"),
    _Rule("CPU per value vs the baseline, worst driver", "driver cpu",
          _row_getter("driver cpu", _extra("CPU x")), 1.05, "x"),
    _Rule("Modbus site, memory vs the first release", "first release",
          _row_getter("first release", _extra("memory x")), 1.05, "x", is_gate=True),
    _Rule("Modbus site, start-up CPU vs the first release", "first release",
          _row_getter("first release", _extra("start x")), 1.05, "x"),
    _Rule("Modbus site, CPU vs the first release", "first release",
          _row_getter("first release", _extra("CPU x")), 1.05, "x"),
    _Rule("CPU per point, all values change", "device all", _row_getter("device all", _cpu), 1.5, "us"),
    _Rule("CPU per point, 10 % change", "device tenth", _row_getter("device tenth", _cpu), 0.6, "us"),
    _Rule("CPU per message, topic per tag", "tag topics",
          _row_getter("tag topics", _cpu_message), 15.0, "us"),
    _Rule("CPU, 10,000 tags at 1 s", "10k tags 1s", _row_getter("10k tags 1s", _cpu_percent), 3.0, "%"),
    _Rule("RSS, 10,000 tags at 1 s", "10k tags 1s", _row_getter("10k tags 1s", _memory), 65.0, "MB"),
    _Rule("end-to-end p99, 10,000 tags at 1 s", "10k tags 1s", _row_getter("10k tags 1s", _p99), 5.0, "ms"),
    _Rule("command to write p99, minus one fdatasync", "commands",
          _row_getter("commands", _command_p99), 4.0, "ms"),
    _Rule("set-point commands rejected under load", "commands",
          _row_getter("commands", _rejected_commands), 0.0, ""),
    _Rule("serial line, 9,600 baud, ten meters, one dead, scan period vs minimum", "serial line",
          _row_getter("serial line", _extra("period x")), 1.1, "x"),
    _Rule("serial line, requests started between a command and its write", "serial line",
          _row_getter("serial line", _extra("requests between")), 1.0, ""),
    _Rule("console, gateway CPU with 50 browsers vs one", "console",
          _row_getter("console", _extra("fifty x")), 1.2, "x"),
    _Rule("console, gateway CPU for one browser vs a polling program", "console",
          _row_getter("console", _extra("poller x")), 0.3, "x"),
    _Rule("console, p99 to the broker with 50 browsers vs none", "console",
          _row_getter("console", _extra("p99 x")), 1.2, "x"),
    _Rule("console, bytes per changed tag", "console", _row_getter("console", _extra("bytes")), 24.0, ""),
    _Rule("console, memory with 50 browsers", "console",
          _row_getter("console", _extra("console mb")), 60.0, "MB"),
    _Rule("console, stop time, 50 browsers", "console", _row_getter("console", _extra("stop s")), 5.0, "s"),
    _Rule("console, first page, compressed", "console",
          _row_getter("console", _extra("first kb")), 60.0, "kB"),
    _Rule("console, first paint with 10,000 tags vs 28", "console pages",
          _row_getter("console pages", _extra("paint x")), 1.5, "x"),
    _Rule("console, table rows rendered for 10,000 tags", "console pages",
          _row_getter("console pages", _extra("rows")), 200.0, ""),
    _Rule("console, editor page, compressed", "console pages",
          _row_getter("console pages", _extra("editor kb")), 220.0, "kB"),
    _Rule("console, saving one edit with 100,000 tags vs 1,000", "console edit",
          _row_getter("console edit", _extra("save x")), 3.0, "x"),
    _Rule("console, largest trend response", "console pages",
          _row_getter("console pages", _extra("trend kb")), 60.0, "kB"),
    _Rule("Modbus client, CPU per read of 120 registers", "modbus client",
          _row_getter("modbus client", _extra("client us")), 45.0, "us"),
    _Rule("Modbus client, sequential reads, pymodbus CPU vs gateway", "modbus client",
          _row_getter("modbus client", _extra("pymodbus x")), 4.0, "x", is_at_most=False),
    _Rule("Modbus client, 8 devices, pymodbus CPU vs gateway", "modbus client",
          _row_getter("modbus client", _extra("pymodbus 8 x")), 4.0, "x", is_at_most=False),
    _Rule("Modbus decoding, unchanged, per tag", "modbus decode",
          _row_getter("modbus decode", _extra("unchanged us")), 0.1, "us"),
    _Rule("Modbus decoding, scaling and deadband, per tag", "modbus decode",
          _row_getter("modbus decode", _extra("scaled us")), 0.3, "us"),
    _Rule("Modbus server, requests per CPU second, vs pymodbus", "modbus server",
          _row_getter("modbus server", _extra("server x")), 5.0, "x", is_at_most=False),
    _Rule("Modbus server, requests per CPU second, vs pymodbus on asyncio's loop", "modbus server",
          _row_getter("modbus server", _extra("server asyncio x")), 5.0, "x", is_at_most=False),
    _Rule("Modbus server, requests per CPU second, changing values, vs pymodbus", "modbus server",
          _row_getter("modbus server", _extra("server moving x")), 5.0, "x", is_at_most=False),
    _Rule("RTU framer, valid frames", "rtu framer",
          _row_getter("rtu framer", _extra("rtu frames")), 2.0, "MB/s", is_at_most=False),
    _Rule("RTU framer, worst-case noise", "rtu framer",
          _row_getter("rtu framer", _extra("rtu worst")), 2.0, "MB/s", is_at_most=False),
    _Rule("RTU framer, rate on half the noise vs all of it", "rtu framer",
          _row_getter("rtu framer", _extra("rtu linear")), 1.3, "x"),
    _Rule("IEC 104 client, values/s, 1 per ASDU, 100 points, vs c104", "iec104 client",
          _row_getter("iec104 client", _extra("single x")), 2.0, "x", is_at_most=False),
    _Rule("IEC 104 client, values/s, 1 per ASDU, 10,000 points, vs c104", "iec104 client",
          _row_getter("iec104 client", _extra("single 10k x")), 2.0, "x", is_at_most=False),
    _Rule("IEC 104 client, values/s, 30 per ASDU, vs c104", "iec104 client",
          _row_getter("iec104 client", _extra("packed x")), 5.0, "x", is_at_most=False),
    _Rule("IEC 104 client, values/s, 30 per ASDU, acknowledged on disk, vs c104", "iec104 client",
          _row_getter("iec104 client", _extra("packed safe x")), 5.0, "x", is_at_most=False),
    _Rule("IEC 104 server, events/s, vs c104", "iec104 server",
          _row_getter("iec104 server", _extra("server x")), 5.0, "x", is_at_most=False),
    _Rule("DNP3 master, events/s, vs opendnp3 (C++)", "dnp3 master",
          _row_getter("dnp3 master", _extra("opendnp3 x")), 0.5, "x", is_at_most=False),
    _Rule("DNP3 master, events/s, vs dnp3py", "dnp3 master",
          _row_getter("dnp3 master", _extra("dnp3py x")), 5.0, "x", is_at_most=False),
    _Rule("DNP3 outstation, events/s, vs opendnp3 (C++)", "dnp3 outstation",
          _row_getter("dnp3 outstation", _extra("server x")), 1.0, "x", is_at_most=False),
    _Rule("OPC UA client, CPU per value, vs asyncua's handler", "opcua client",
          _row_getter("opcua client", _extra("notification x")), 0.5, "x"),
    _Rule("OPC UA server, CPU per notification, vs asyncua", "opcua notifications",
          _row_getter("opcua notifications", _extra("notification x")), 0.1, "x"),
    _Rule("OPC UA server, CPU until 10,000 tags are read, vs asyncua", "opcua server",
          _row_getter("opcua server", _extra("start x")), 0.1, "x"),
    _Rule("OPC UA server, memory for 10,000 tags, vs asyncua", "opcua server",
          _row_getter("opcua server", _extra("memory x")), 0.2, "x"),
    _Rule("OPC UA server, memory per additional tag", "opcua server",
          _row_getter("opcua server", _extra("tag bytes")), 100.0, "bytes"),
    _Rule("OPC UA server, CPU per read of 1,000 values, vs asyncua", "opcua server",
          _row_getter("opcua server", _extra("read x")), 1 / 3, "x"),
    _Rule("Modbus scan period, mean, with ten OPC UA clients vs none", "opcua server",
          _row_getter("opcua server", _extra("field x")), 1.05, "x"),
    _Rule("Modbus scan period, p95 deviation, with ten OPC UA clients", "opcua server",
          _row_getter("opcua server", _extra("field percent")), 5.0, "%"),
    _Rule("DICOM, CPU to store a 512 KB object, vs pynetdicom", "dicom",
          _row_getter("dicom", _extra("store x")), 1.3, "x"),
    _Rule("DICOM, memory for a 1 GB image with an edit, all processes", "dicom edit",
          _row_getter("dicom edit", _extra("edit MB")), 100.0, "MB"),
    _Rule("DICOM, threads for 60 idle callers", "dicom",
          _row_getter("dicom", _extra("silent threads")), 0.0, ""),
    _Rule("DICOM, CPU for 60 idle callers", "dicom",
          _row_getter("dicom", _extra("silent percent")), 0.5, "%"),
    _Rule("DICOM, threads for 20 open associations", "dicom",
          _row_getter("dicom", _extra("open threads")), 0.0, ""),
    _Rule("DICOM, CPU for 20 open associations", "dicom",
          _row_getter("dicom", _extra("open percent")), 1.0, "%"),
    _Rule("Modbus scan period, p50, with 500 images and HL7 vs none", "dicom",
          _row_getter("dicom", _extra("period p50 x")), 1.05, "x"),
    _Rule("Modbus scan period, p95, with 500 images and HL7 vs none", "dicom",
          _row_getter("dicom", _extra("period p95 x")), 1.05, "x"),
    _Rule("time-window tags, ten per tag, CPU vs one object per window", "windows",
          _row_getter("windows", _extra("objects x")), 1 / 6, "x", is_gate=True),
    _Rule("typical release update, bytes vs rsync -z", "fleet bytes",
          _row_getter("fleet bytes", _extra("ordinary rsync x")), 0.6, "x", is_gate=True),
    _Rule("typical release update, bytes vs the full release", "fleet bytes",
          _row_getter("fleet bytes", _extra("ordinary whole x")), 0.1, "x", is_gate=True),
    _Rule("S7 requests per scan vs nodes7, worst layout", "s7 requests",
          _row_getter("s7 requests", _extra("nodes7 x")), 1, "x", is_gate=True),
    _Rule("shadow after an outage, 1,000 changes of 50 paths, bytes vs pycrdt", "shadows",
          _row_getter("shadows", _extra("pycrdt x")), 1 / 2, "x", is_gate=True),
    _Rule("fleet server, 300 gateways check in, CPU vs nginx", "fleet server",
          _row_getter("fleet server", _extra("ask x")), 2.0, "x", is_gate=True),
    _Rule("fleet server, 300 gateways check in, CPU including idle time vs nginx", "fleet server",
          _row_getter("fleet server", _extra("with idle x")), 2.0, "x"),
    _Rule("fleet server, 300 gateways fetch an update, CPU vs nginx", "fleet server",
          _row_getter("fleet server", _extra("update x")), 2.0, "x"),
    _Rule("update for 15 gateways of a site, bytes downloaded vs one gateway", "fleet swarm",
          _row_getter("fleet swarm", _extra("one gateway x")), 1.2, "x", is_gate=True),
    _Rule("gap in values during a release switch vs a restart", "fleet switch",
          _row_getter("fleet switch", _extra("restart x")), 1.2, "x"),
    _Rule("10,000 tags, ten time-window tags per device, CPU vs none", "windows site",
          _row_getter("windows site", _extra("cpu x")), 1.2, "x"),
    _Rule("10,000 tags, ten time-window tags per device, memory vs none", "windows site",
          _row_getter("windows site", _extra("memory x")), 1.15, "x"),
    _Rule("10,000 tags, ten time-window tags per tag, CPU vs none", "windows on all tags",
          _row_getter("windows on all tags", _extra("cpu x")), 1.2, "x"),
    _Rule("10,000 tags, ten time-window tags per tag, memory vs none", "windows on all tags",
          _row_getter("windows on all tags", _extra("memory x")), 1.15, "x"),
    _Rule("slow links, 2G to LTE, error of the bandwidth estimate", "slow lines",
          _row_getter("slow lines", _extra("bandwidth percent")), 15.0, "%"),
    _Rule("slow links, error of an 80/20 split between small and large messages", "slow lines",
          _row_getter("slow lines", _extra("share percent")), 2.0, "%"),
    _Rule("CAN decoding, every frame changed, frames/s, vs cantools", "can decoding",
          _row_getter("can decoding", _extra("every frame changed x")), 3.0, "x",
          is_at_most=False, is_gate=True),
    _Rule("CAN decoding, one in ten changed, frames/s, vs cantools", "can decoding",
          _row_getter("can decoding", _extra("one in ten changed x")), 15.0, "x",
          is_at_most=False, is_gate=True),
    _Rule("CAN bus, CPU for 4,000 frames/s to the journal, sampled each second", "can bus",
          _row_getter("can bus", _extra("normal percent")), 10.0, "%"),
    _Rule("CAN, serial adapter, CPU per frame vs python-can's Notifier", "can adapter",
          _row_getter("can adapter", _extra("slcan x")), 0.7, "x", is_gate=True),
    _Rule("CAN, multicast, CPU per frame vs python-can's Notifier", "can adapter",
          _row_getter("can adapter", _extra("udp_multicast x")), 0.7, "x"),
    _Rule("CAN, median latency to MQTT, vs Modbus", "can latency",
          _row_getter("can latency", _extra("modbus x")), 1.0, "x"),
    _Rule("FHIR, Patient validation, CPU vs @medplum/core", "fhir validation",
          _row_getter("fhir validation", _extra("Patient x")), 0.5, "x", is_gate=True),
    _Rule("FHIR, Observation validation with profile slices, CPU vs @medplum/core", "fhir validation",
          _row_getter("fhir validation", _extra("Observation x")), 0.5, "x", is_gate=True),
    _Rule("FHIR, memory for validation with its definitions", "fhir validation",
          _row_getter("fhir validation", _extra("memory mb")), 15.0, "MB"),
    _Rule("FHIR, 400 official examples, CPU vs HAPI's validator, warm", "fhir examples",
          _row_getter("fhir examples", _extra("hapi x")), 0.1, "x", is_gate=True),
    _Rule("FHIR, mutated examples with another verdict than HAPI's validator", "fhir mutations",
          _row_getter("fhir mutations", _extra("different %")), 2.0, "%", is_gate=True),
    _Rule("HL7, parsing five fields of a result message, speed vs hl7", "hl7 reading",
          _row_getter("hl7 reading", _extra("reading x")), 50.0, "x", is_at_most=False, is_gate=True),
    _Rule("HL7 source, CPU per stored message, vs hl7's server", "hl7 source",
          _row_getter("hl7 source", _extra("cpu x")), 0.25, "x"),
    _Rule("HL7 source, 50 senders, messages/s, vs @medplum/hl7", "hl7 source",
          _row_getter("hl7 source", _extra("medplum x")), 1.0, "x", is_at_most=False),
    _Rule("HL7, CPU per forwarded message, with an edit vs without", "hl7 edit",
          _row_getter("hl7 edit", _extra("edit x")), 1.5, "x", is_gate=True),
    _Rule("Search for a patient among 100,000 documents vs reading all", "document search",
          _row_getter("document search", _extra("search x")), 0.1, "x", is_gate=True),
    _Rule("Modbus scan period, p50, with 100 HL7 messages/s vs none", "hl7 beside modbus",
          _row_getter("hl7 beside modbus", _extra("period p50 x")), 1.05, "x"),
    _Rule("Modbus scan period, p95, with 100 HL7 messages/s vs none", "hl7 beside modbus",
          _row_getter("hl7 beside modbus", _extra("period p95 x")), 1.05, "x"),
    _Rule("storage, CPU per stale-tolerant read, vs a bare gRPC server", "storage",
          _row_getter("storage", _extra("read x")), 1.2, "x"),
    _Rule("storage, CPU per read in a batch of 100, vs a single read", "storage",
          _row_getter("storage", _extra("read many x")), 1 / 30, "x"),
    _Rule("sites, writes/s of keys replicated to two sites, vs local keys", "sites",
          _row_getter("sites", _extra("attached x")), 0.95, "x", is_at_most=False),
    _Rule("storage, writes/s by 64 tasks of one program, vs the native client", "storage",
          _row_getter("storage", _extra("write x, 64 tasks")), 0.8, "x", is_at_most=False),
    _Rule("storage, writes/s by 64 programs, vs the native client", "storage",
          _row_getter("storage", _extra("write x, 64 programs")), 0.8, "x", is_at_most=False),
    _Rule("objects, upload CPU excluding hashing and writing, vs a bare gRPC stream", "objects",
          _row_getter("objects", _extra("cpu x")), 1.3, "x"),
    _Rule("objects, memory for an upload", "objects",
          _row_getter("objects", _extra("memory mb")), 16.0, "MB"),
    _Rule("Modbus scan period, p50, during an upload vs none", "objects",
          _row_getter("objects", _extra("period p50 x")), 1.05, "x"),
    _Rule("Modbus scan period, p95, during an upload vs none", "objects",
          _row_getter("objects", _extra("period p95 x")), 1.05, "x"),
    _Rule("RTOS boards, CPU per request, vs smpclient", "rtos client",
          _row_getter("rtos client", _extra("request x")), 0.5, "x", is_gate=True),
    _Rule("RTOS boards, memory for the first board, vs smpclient", "rtos client",
          _row_getter("rtos client", _extra("memory x")), 0.2, "x"),
    _Rule("RTOS boards, upload time, vs smpclient", "rtos client",
          _row_getter("rtos client", _extra("upload x")), 1.0, "x"),
    _Rule("RTOS boards, bytes for 5 changed of 100 points, vs all 100", "rtos client",
          _row_getter("rtos client", _extra("octets x")), 0.2, "x", is_gate=True),
    _Rule("RTOS agent on a Cortex-M3, flash memory", "rtos agent",
          _row_getter("rtos agent", _extra("flash kb")), 10.0, "KB", is_gate=True),
    _Rule("RTOS agent on a Cortex-M3, RAM excluding its stack", "rtos agent",
          _row_getter("rtos agent", _extra("memory kb")), 4.0, "KB", is_gate=True),
    _Rule("RTOS agent on a Cortex-M3, extra missed 10 ms deadlines at 10 requests/s", "rtos agent",
          _row_getter("rtos agent", _extra("late")), 0.0, ""),
    _Rule("Sparkplug DATA, per metric, floats", "sparkplug data",
          _row_getter("sparkplug data", _extra("floats us")), 0.6, "us"),
    _Rule("Sparkplug DATA, per metric, mixed types", "sparkplug data",
          _row_getter("sparkplug data", _extra("mixed us")), 0.6, "us"),
    _Rule("Sparkplug DATA, per metric, counters around 10^12", "sparkplug data",
          _row_getter("sparkplug data", _extra("counters us")), 0.6, "us"),
    _Rule("Sparkplug DATA, mixed types, CPU of protobuf objects vs gateway", "sparkplug data",
          _row_getter("sparkplug data", _extra("mixed x")), 1.2, "x", is_at_most=False, is_gate=True),
    _Rule("JSON object, four fields, per point", "translation",
          _row_getter("translation", _extra("json us")), 0.3, "us"),
    _Rule("JSON object, four fields, speed vs dicts and json.dumps", "translation",
          _row_getter("translation", _extra("json x")), 4.0, "x", is_at_most=False, is_gate=True),
    _Rule("one message per tag, CPU per message", "translation",
          _row_getter("translation", _extra("tag us")), 3.0, "us"),
    _Rule("one message per tag, speed vs dicts and json.dumps", "translation",
          _row_getter("translation", _extra("tag x")), 3.0, "x", is_at_most=False, is_gate=True),
    _Rule("scaling, range and deadband, per point", "translation",
          _row_getter("translation", _extra("scale us")), 0.3, "us"),
    _Rule("expression, per point", "translation",
          _row_getter("translation", _extra("expression us")), 0.3, "us"),
    _Rule("journal, pipelined commits of 20 batches, time vs bare disk", "journal",
          _row_getter("journal", _extra("ratio 20")), 1.3, "x"),
    _Rule("backlog replay, null uplink", "replay",
          _row_getter("replay", _points), 500_000, "points/s", is_at_most=False),
    _Rule("history, bytes per value vs VictoriaMetrics", "history",
          _row_getter("history", _extra("day bytes x")), 1.4, "x"),
    _Rule("trend of 8 tags over a day, CPU vs VictoriaMetrics", "history",
          _row_getter("history", _extra("day x")), 2.0, "x"),
    _Rule("trend of 8 tags over 30 days, CPU vs VictoriaMetrics", "history",
          _row_getter("history", _extra("month x")), 2.0, "x"),
    _Rule("the same in spans of whole hours", "history",
          _row_getter("history", _extra("month in hours x")), 2.0, "x"),
    _Rule("aggregates of 8 devices, one query vs eight", "history",
          _row_getter("history", _extra("many tags x")), 1.2, "x"),
    _Rule("first live value with a backlog", "start-up",
          _row_getter("start-up", _extra("first live s")), 2.0, "s"),
    _Rule("start with 100,000 tags written out, CPU vs a calibration loop", "large sites",
          _row_getter("large sites", _extra("written x")), 4.0, "x"),
    _Rule("memory, 100,000 tags written out", "large sites",
          _row_getter("large sites", _extra("written mb")), 200.0, "MB"),
    _Rule("start with 1,000,000 tags from templates, CPU vs a calibration loop", "large sites",
          _row_getter("large sites", _extra("templates x")), 4.0, "x"),
    _Rule("memory, 1,000,000 tags from templates", "large sites",
          _row_getter("large sites", _extra("templates mb")), 400.0, "MB"),
    _Rule("start with write: on every tag, CPU vs plain tags", "large sites",
          _row_getter("large sites", _extra("write x")), 2.5, "x"),
    _Rule("start with expr: on every tag, CPU vs plain tags", "large sites",
          _row_getter("large sites", _extra("expr x")), 2.5, "x"),
    _Rule("start with a publish rule for each device, CPU vs one rule", "large sites",
          _row_getter("large sites", _extra("rules x")), 5.0, "x"),
    _Rule("reload with one tag changed, CPU vs a start", "reload",
          _row_getter("reload", _extra("reload x")), 0.15, "x"),
    _Rule("slowest HTTP response during a reload with one tag changed", "reload",
          _row_getter("reload", _extra("reload slowest ms")), 200.0, "ms"),
    _Rule("1 % of keys changed in an outage, bytes vs a restarted etcd mirror", "outages",
          _row_getter("outages", _extra("of a mirror")), 0.1, "x", is_gate=True),
    _Rule("1 % of keys changed, sites must be compared, bytes vs an etcd mirror", "outages",
          _row_getter("outages", _extra("of a mirror, compared")), 0.1, "x", is_gate=True),
    _Rule("active gateway of a pair, CPU vs a single one", "pair cpu",
          _row_getter("pair cpu", _extra("following x")), 1.15, "x"),
    _Rule("active gateway that leads the consensus, CPU vs a single one", "pair cpu",
          _row_getter("pair cpu", _extra("leading x")), 1.15, "x"),
    _Rule("live values after kill -9 of the active gateway", "pair failover",
          _row_getter("pair failover", _extra("following s")), 8.0, "s"),
    _Rule("live values after kill -9 of an active gateway that leads", "pair failover",
          _row_getter("pair failover", _extra("leading s")), 8.0, "s"),
    _Rule("commands lost or repeated in planned switches", "pair switch",
          _row_getter("pair switch", _extra("lost or repeated")), 0.0, "commands", is_gate=True),
    _Rule("CPU per point, all values change, vs minimal Python program", "device all",
          _ratio("device all", "raw", _cpu), float("inf"), "x"),
)  # fmt: skip


NEURON = (
    "recorded for comparison: Neuron 2.x (C, QoS 0, no buffering) on two cores: 7.1 us of CPU per value at "
    "full load; 32 % of a core and p99 26 ms at 10,000 values/s; command to write 3.7 ms (p99)"
)


def evaluate_goals(rows: Rows) -> list[Goal]:
    """Evaluate every goal against the measured rows."""
    goals = []
    for rule in RULES:
        value = rule.found(rows)
        sign = "<=" if rule.is_at_most else ">="
        is_met = None if value is None else (value <= rule.limit) is rule.is_at_most or value == rule.limit
        goals.append(
            Goal(
                name=rule.name,
                goal="-" if rule.limit == float("inf") else f"{sign} {rule.limit:g} {rule.unit}",
                found="not measured" if value is None else f"{value:.3g} {rule.unit}",
                is_met=is_met,
                is_gate=rule.is_gate,
            )
        )
    return goals


def table(rows: Rows, goals: list[Goal], *, failed: Mapping[str, str], machine: str) -> str:
    """Format the human-readable report."""
    columns = (
        "row",
        "read pt/s",
        "checked pt/s",
        "msg/s",
        "CPU us/pt",
        "us/msg",
        "CPU %",
        "RSS MB",
        "peak MB",
    )
    lines = [_line(columns, WIDTHS)]
    for name, figures in rows.items():
        cells = (
            name,
            f"{figures.read_points_per_s:,.0f}",
            f"{figures.points_per_s:,.0f}",
            f"{figures.messages_per_s:,.0f}",
            _text(figures.cpu_us_per_point, ".3f"),
            _text(figures.cpu_us_per_message, ".1f"),
            _text(figures.cpu_percent, ".1f"),
            _text(figures.rss_mb, ".1f"),
            _text(figures.peak_mb, ".1f"),
        )
        lines.append(_line(cells, WIDTHS))
    lines.append("")
    for name, figures in rows.items():
        if figures.row == "plant":
            lines.append(f"{name}: {figures.note or 'ceiling of the load generator, read by C'}")
            continue
        lines += [f"{name}: {line}" for line in figures.lines]
        if figures.lines:
            lines += [f"{name}: wrong {figures.wrong}"] if figures.wrong else []
            continue
        checks = (
            f"wrong {figures.wrong}, null {figures.bad}, missing {figures.missing}, late {figures.late}, "
            f"duplicates {figures.duplicates}"
        )
        others = ", ".join(f"{process} {percent:.0f}%" for process, percent in figures.others.items())
        lines.append(f"{name}: {checks}; other processes: {others}")
        if figures.latency_ms:
            lines.append(f"{name}: end to end ms {_format_values(figures.latency_ms)}")
        if figures.commands:
            lines.append(
                f"{name}: command to write ms {_format_values(figures.command_ms or {})}; one concurrent "
                f"fdatasync {_format_values(figures.fdatasync_ms or {})}; through the broker "
                f"alone {_format_values(figures.broker_ms or {})}; {figures.commands.sent} sent, "
                f"replies {figures.commands.answers}"
            )
            lines += [
                f"{name}: command to reply '{status}' ms {_format_values(percentiles(took_ms))}"
                for status, took_ms in figures.commands.answers_ms.items()
            ]
    lines += [
        f"{name}: could not be measured: {_first_and_last_line(reason)}" for name, reason in failed.items()
    ]
    lines += ["", _line(("goal", "wanted", "found", ""), GOAL_WIDTHS)]
    for goal in goals:
        verdict = {True: "met", False: "MISSED", None: ""}[goal.is_met] if goal.goal != "-" else ""
        name = f"{goal.name}{' [gate]' if goal.is_gate else ''}"
        lines.append(_line((name, goal.goal, goal.found, verdict), GOAL_WIDTHS))
    lines += ["", machine]
    return "\n".join(lines)


WIDTHS = (14, 13, 13, 9, 10, 8, 7, 8, 8)
GOAL_WIDTHS = (56, 18, 18, 8)


def _line(cells: tuple[str, ...], widths: tuple[int, ...]) -> str:
    first, *rest = zip(cells, widths, strict=True)
    return first[0].ljust(first[1]) + "".join(text.rjust(width + 1) for text, width in rest)


def _text(value: float | None, form: str) -> str:
    return "" if value is None else format(value, form)


def _first_and_last_line(text: str) -> str:
    """Return the first and last line of an error, which name the process and give its final output."""
    lines = [line for line in text.splitlines() if line.strip()]
    return " … ".join(dict.fromkeys((lines[0], lines[-1])))


def _format_values(values: Mapping[str, float]) -> str:
    return " ".join(f"{name} {value:.2f}" for name, value in values.items())
