"""Generates the page of known limits from the `quality.yaml` files. Run this module to update it."""

from collections import defaultdict
from collections.abc import Iterable, Iterator
from pathlib import Path

import yaml

ROOT = Path(__file__).parents[2]
PAGE = ROOT / "docs/reference/known-limits.md"
RISKS = {"write": "Unintended write", "wrong": "Wrong data", "lost": "Lost data"}  # in the page's order
CAUSES = {"defect": "defect", "missing-test": "untested", None: "limit"}  # an exempt entry has no kind

# The page's topics by chapter. A key is a directory, or `DIRECTORY/SECTION` for one section of its sheet.
CHAPTERS = {
    "Devices and servers": {
        "drivers/bacnet": "BACnet",
        "drivers/can": "CAN",
        "drivers/dnp3": "DNP3",
        "drivers/iec104": "IEC 104",
        "drivers/iec61850": "IEC 61850",
        "drivers/logix": "Logix",
        "drivers/memory": "Memory tags",
        "drivers/slmp": "Mitsubishi",
        "drivers/modbus": "Modbus",
        "drivers/mqtt": "MQTT devices",
        "drivers/opcua": "OPC UA",
        "drivers/python": "Plug-in files",
        "drivers/rtos": "RTOS boards",
        "drivers/s7": "S7",
        "drivers/snmp": "SNMP",
        "drivers/mbus": "M-Bus",
        "drivers/sparkplug": "Sparkplug devices",
        "drivers/text": "Text devices",
        "drivers/http": "Webhooks",
    },
    "Uplinks": {
        "gateway/uplink/http": "HTTP",
        "gateway/uplink/influx": "InfluxDB and VictoriaMetrics",
        "gateway/uplink/kafka": "Kafka",
        "gateway/uplink/mysql": "MariaDB and MySQL",
        "gateway/uplink/mqtt": "MQTT",
        "gateway/uplink/postgres": "PostgreSQL",
        "gateway/uplink/sparkplug": "Sparkplug",
    },
    "Any protocol": {
        "drivers/modbus/imported files": "Imported files",
        "gateway/disk": "Disk failures",
        "gateway/kit/writes": "Pulses",
        "gateway/pipeline/journal": "History",
        "gateway/pipeline/journal/records and rows": "Records and table rows",
        "gateway/pipeline/journal/served addresses": "Served addresses",
        "gateway/pipeline/windows": "Windows and counters",
        "gateway/pipeline/flow/calculated": "Calculated tags",
    },
    "Hospitals": {
        "drivers/dicom": "DICOM",
        "drivers/dicomweb": "DICOMweb",
        "drivers/fhir": "FHIR",
        "drivers/hl7": "HL7 v2",
        "drivers/fhir/maps": "Document maps",
        "drivers/hl7/stored documents": "Dead letters and resending",
    },
    "Several gateways": {
        "gateway/cluster/a redundant pair": "Redundant pair",
        "gateway/cluster": "Cluster and caches",
        "gateway/cluster/storage": "Storage platform and sites",
        "gateway/fleet": "Updates and rollbacks",
    },
}
INTRODUCTION = """\
# Known limits

<!-- Generated from the quality.yaml files by `python -m script.generators.known_limits`. -->

These cases can give wrong or lost data, or an unintended write. An ordinary site meets those in the
first table. The [rare cases](#rare-cases) follow.

## Common limits

{common}

## Rare cases

These need a less common device, setting or feature, or two events at once. Read the sections for what you
use. A protocol without a section has no known case of its own.

| area | sections |
|---|---|
{index}

A *defect* could be corrected in the gateway. A *limit* follows from the protocol, the other system or the
design. An *untested* case may work correctly. Duplicates count as wrong data.

Other pages list [sizes and timeouts](limits.md), [unsupported features](../start/unsupported.md),
[the peers that were tested](protocols.md) and
[the defects of upgrades from 0.5.0 or
earlier](../operate/upgrading.md#known-limits-of-these-upgrades).
"""


def topic_of(section: Path) -> str:
    """Return the topic with the longest key that contains a section of a sheet."""
    topics = {Path(key): topic for chapter in CHAPTERS.values() for key, topic in chapter.items()}
    for key in (section, *section.parents):
        if key in topics:
            return topics[key]
    raise LookupError(f"{section} has a risk, but no topic: add its directory to CHAPTERS")


def risks_by_topic() -> dict[str, list[dict[str, str]]]:
    """Return the entries of all sheets that have a risk."""
    risks = defaultdict(list)
    for path in sorted([*ROOT.glob("drivers/**/quality.yaml"), *ROOT.glob("gateway/**/quality.yaml")]):
        sections = yaml.load(path.read_text(), yaml.CSafeLoader)
        del sections["protocol"], sections["stack"]
        for section, entries in sections.items():
            for entry in entries.values():
                if "risk" in entry:
                    risks[topic_of(path.parent.relative_to(ROOT) / section)].append(entry)
    return risks


def label(entry: dict[str, str]) -> str:
    """Return the beginning of an entry's row."""
    if "common" in entry:
        return f"**{entry['common']}**"
    return f"**{RISKS[entry['risk']]}** ({CAUSES[entry.get('kind')]})"


def table(entries: Iterable[dict[str, str]]) -> Iterator[str]:
    """Yield the lines of a table of entries."""
    yield "| what can happen | remedy |"
    yield "|---|---|"
    for entry in sorted(entries, key=lambda entry: list(RISKS).index(entry["risk"])):
        yield f"| {label(entry)}. {entry['when']} | {entry['remedy']} |"


def topic_section(topic: str, entries: list[dict[str, str]]) -> Iterator[str]:
    """Yield the lines of a topic's section, which only names its common entries."""
    yield from (f"### {topic}", "")
    if common := [f"*{entry['common']}*" for entry in entries if "common" in entry]:
        yield from (f"See also {' and '.join(common)} under [Common limits](#common-limits).", "")
    if rare := [entry for entry in entries if "common" not in entry]:
        yield from (*table(rare), "")


def render() -> str:
    """Return the page as Markdown."""
    risks = risks_by_topic()
    common, index, lines = [], [], []
    for chapter, all_topics in CHAPTERS.items():
        topics = [topic for topic in all_topics.values() if topic in risks]
        links = ", ".join(f"[{topic}](#{topic.lower().replace(' ', '-')})" for topic in topics)
        index.append(f"| {chapter} | {links} |")
        lines += [f"## {chapter}", ""]
        for topic in topics:
            common += [entry for entry in risks[topic] if "common" in entry]
            lines += topic_section(topic, risks[topic])
    return "\n".join([INTRODUCTION.format(common="\n".join(table(common)), index="\n".join(index)), *lines])


if __name__ == "__main__":
    PAGE.write_text(render())
