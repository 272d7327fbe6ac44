"""Every YAML block of every page is checked: here by `gateway check`, or by the test named in `ELSEWHERE`.

A new block needs no entry if it is a complete configuration. For a fragment, `AROUND` has the lines that its
page omits, and `WITHIN` has its parent keys.
"""

from __future__ import annotations

import re
import textwrap
from pathlib import Path

import pytest

from gateway.config.load import check
from gateway.pipeline.plan.advice.open_listeners import open_listeners
from gateway.pipeline.plan.kinds import kinds
from script.generators.configuration_keys import ROOT

FOLDERS = "clients configs docs drivers examples firmware_bridge proto systemd translation_maps".split()
PAGES = [
    *ROOT.glob("*.md"),
    *(page for name in FOLDERS for page in (ROOT / name).rglob("*.md") if "node_modules" not in page.parts),
]
BLOCK = re.compile(r"^ *```ya?ml\b(.*?\n.*?)^ *```$", re.DOTALL | re.MULTILINE)
PLAIN = "\n"  # a block without an info string after `yaml`
ELSEWHERE = [  # (page, start of the blocks, test that checks all such blocks)
    ("README.md", PLAIN, "tests/test_readme.py"),
    ("docs/operate/alarms.md", PLAIN, "tests/features/alarms/test_alarm_docs.py"),
    ("docs/send/bridges.md", PLAIN, "tests/pipeline/plan/test_docs_bridges.py"),
    ("docs/send/cloud-brokers.md", " files: ", "tests/uplink/mqtt/test_presets.py"),
    ("docs/gateways/cluster.md", PLAIN, "tests/cluster/test_docs_cluster.py"),
    ("docs/reference/configuration.md", "", "tests/config/test_documentation.py"),
    ("docs/start/console.md", "\nscrape_configs:", "tests/console/operating/test_operation_api.py"),
    ("docs/connect/detectors.md", " plant\ndevices:", "tests/pipeline/plan/test_docs_detectors.py"),
    ("docs/development/architecture.md", PLAIN, "tests/examples/test_feature_watchlist.py"),
    ("docs/development/drivers.md", PLAIN, "tests/kit/test_first_driver.py"),
    ("docs/development/simulation.md", PLAIN, "tests/simulation/gateway/test_stories.py"),
    ("docs/hospitals/documents.md", (" map\n", " body\n"), "tests/pipeline/maps/test_docs_translation.py"),
    ("docs/hospitals/edit-recipes.md", PLAIN, "tests/features/documents/editing/test_edit_recipes.py"),
    (
        "docs/hospitals/editing.md",
        ("\nedit:", "\ncases:"),
        "tests/features/documents/editing/test_docs_editing.py",
    ),
    ("docs/gateways/fleet-enrolment.md", "\n- name:", "tests/test_manual_commands.py"),
    ("docs/connect/maps.md", (PLAIN, " map\n"), "tests/pipeline/maps/test_device_maps.py"),
    ("docs/connect/maps.md", " cases\n", "tests/pipeline/maps/test_docs_translation.py"),
    ("docs/start/tutorials/relay.md", PLAIN, "tests/system/test_tutorials.py"),
    ("docs/send/shadow.md", "\nsync:", "tests/features/shadows/test_shadow_docs.py"),
    ("docs/send/slow-lines.md", PLAIN, "tests/pipeline/delivery/test_docs_slow_lines.py"),
    ("docs/send/sparkplug.md", PLAIN, "tests/uplink/sparkplug/test_docs_sparkplug.py"),
    ("docs/connect/tags.md", (PLAIN, " plant\n"), "tests/pipeline/translate/expressions/test_docs_tags.py"),
    ("docs/connect/tags.md", " hall\n", "tests/pipeline/maps/test_docs_translation.py"),
    (
        "docs/connect/windows.md",
        (" plant\n", " late\n", " oee\n"),
        "tests/pipeline/windows/test_docs_windows.py",
    ),
    ("docs/connect/counters.md", " daily\n", "tests/pipeline/windows/test_docs_windows.py"),
    ("drivers/can/signals/README.md", PLAIN, "tests/drivers/can/signals/test_signals_docs.py"),
    ("drivers/dicom/README.md", " map\n", "tests/drivers/dicom/test_dicom_maps.py"),
    ("drivers/dnp3/README.md", PLAIN, "tests/drivers/dnp3/test_dnp3_site.py"),
    ("drivers/iec104/README.md", PLAIN, "tests/drivers/iec104/test_iec104_site.py"),
    ("drivers/modbus/README.md", PLAIN, "tests/drivers/modbus/test_assemble.py"),
    ("drivers/opcua/README.md", PLAIN, "tests/drivers/opcua/test_opcua_examples.py"),
]

CLUSTER = 'cluster: {name: plant-north, member: 1, members: {1: "10.0.0.11:7400"}}'
CLUSTER_OF_THREE = 'cluster: {name: north, member: 1, members: {1: "gw1:7400", 2: "gw2:7400", 3: "gw3:7400"}}'
UPLINKS = 'uplinks: {cloud: {kind: mqtt, url: "mqtt://broker.example"}}'
PUMP = (
    "devices: {pump-1: {host: 10.0.0.11, unit: 1, defaults: {type: uint16}, tags: "
    '{flow: {at: "ir:0"}, speed: {at: "hr:0", write: {}}, mode: {at: "hr:1"}, temp: {at: "hr:2"}}}}'
)
MACHINE = "links: {machine: {driver: can, channel: can0, database: [machine.dbc]}}"
AROUND = {  # by page: lines that its examples omit
    "docs/gateways/collecting.md": [UPLINKS, PUMP.replace("pump-1", "north-pump")],
    "docs/send/commands.md": [UPLINKS, PUMP],
    "docs/send/mariadb.md": [PUMP],
    "docs/send/databases.md": [
        'uplinks: {db: {kind: postgres, url: "postgresql://gateway@10.0.0.5/plant"}}',
        "links: {plc: {driver: modbus, host: 10.0.0.12}}",
        (
            "devices: {press: {link: plc, unit: 1, tags: "
            '{force: {at: "hr:0", type: uint16}, serial: {at: "hr:1", type: uint16}}}}'
        ),
    ],
    "docs/operate/forecasts.md": [UPLINKS],
    "docs/hospitals/patients.md": [PUMP, "links: {bus: {driver: modbus, host: 10.0.0.12}}"],
    "docs/send/publishing.md": [UPLINKS, PUMP],
    "docs/reference/payload-formats.md": [UPLINKS, PUMP],
    "docs/gateways/pair-machines.md": [CLUSTER_OF_THREE],
    "docs/gateways/redundancy.md": [CLUSTER_OF_THREE],
    "docs/gateways/sites.md": [CLUSTER, 'storage: {listen: "127.0.0.1:7410"}'],
    "docs/gateways/storage.md": [CLUSTER],
    "drivers/can/README.md": [MACHINE],
    "drivers/can/canopen/README.md": [
        MACHINE,
        'templates: {simulated_drive: {tags: {status: {at: "0x6041/0:uint16"}}}}',
    ],
    "drivers/can/j1939/README.md": ["links: {truck: {driver: can, channel: can0, address: 0xF9}}"],
    "drivers/http/README.md": [
        'links: {hooks: {driver: http, listen: "127.0.0.1:8090", token_file: t.token}}'
    ],
    "drivers/mqtt/README.md": ['links: {sensors: {driver: mqtt, url: "mqtt://127.0.0.1"}}'],
    "drivers/rtos/README.md": ["links: {boiler-board: {driver: rtos, host: 10.0.0.40}}"],
}
PLCS = "".join(
    f"  plc-{n}: {{host: plc{n}, unit: 1, tags: {{t: {{at: 30001, type: int16}}, high: {{at: 10001}}}}}}\n"
    for n in (1, 2, 3)
)
ENGINE = "devices:\n  engine:\n    link: truck\n    source: 0\n    tags:\n"
LAMP = "devices:\n  lamp:\n    link: sensors\n    topic: zigbee2mqtt/lamp\n    tags:\n"
WITHIN = {  # by page and first key: the fragment's parent keys and indentation
    ("docs/send/publishing.md", "topic"): ("publish:\n  - uplink: cloud\n", 4),
    ("docs/send/publishing.md", "match"): ("publish:\n  - uplink: cloud\n", 4),
    ("docs/reference/payload-formats.md", "topic"): ("publish:\n  - uplink: cloud\n", 4),
    ("docs/reference/payload-formats.md", "match"): ("publish:\n  - uplink: cloud\n", 4),
    ("docs/gateways/sites.md", "rules"): ("sites:\n", 2),
    ("docs/gateways/sites.md", "others"): ("sites:\n", 2),
    ("drivers/can/README.md", "tags"): ("devices:\n  pump:\n    link: machine\n", 4),
    ("drivers/can/README.md", "messages"): ("devices:\n  pump:\n    link: machine\n", 4),
    ("drivers/can/j1939/README.md", "target"): (ENGINE, 6),
    ("drivers/dicom/README.md", "ct"): ("documents:\n  sources:\n", 4),
    ("drivers/dicom/README.md", "old"): ("documents:\n  destinations:\n", 4),
    ("drivers/dicom/README.md", "research"): ("documents:\n  destinations:\n", 4),
    ("drivers/mqtt/README.md", "brightness"): (LAMP, 6),
}
SITES = [  # lines that the rule examples in docs/gateways/sites.md omit
    "  ca: sites.pem",
    "  cert: north.pem",
    "  key_file: north.key",
    "  others: {south: {lines: {a: {addresses: [10.2.0.11]}}}, west: {lines: {a: {addresses: [10.3.0.11]}}}}",
]
DATABASE = """VERSION ""
BO_ 385 Pump: 8 Pump
 SG_ Speed : 0|16@1+ (1,0) [0|3000] "rpm" Gateway
BO_ 513 Command: 8 Gateway
 SG_ TargetSpeed : 0|16@1+ (1,0) [0|3000] "rpm" Pump
"""
FILE = re.compile(r"[\w-]+\.(?:pem|key|tgz|token)\b")


def examples(page: Path) -> list[str]:
    """Return the YAML blocks of a page that no other test checks."""
    name = page.relative_to(ROOT).as_posix()
    return [
        block.partition("\n")[2]
        for block in BLOCK.findall(page.read_text())
        if not any(name == other and block.startswith(begins) for other, begins, _ in ELSEWHERE)
    ]


def add_missing_keys(text: str, lines: list[str]) -> str:
    """Return the text followed by those of `lines` whose key it lacks."""
    missing = [line for line in lines if f"\n{line.partition(':')[0]}:" not in f"\n{text}"]
    return text + "".join(f"{line}\n" for line in missing)


def complete_configuration(page: str, text: str) -> str:
    """Return a complete configuration that contains this example."""
    if within := WITHIN.get((page, text.partition(":")[0].strip())):
        above, depth = within
        text = above + textwrap.indent(textwrap.dedent(text), " " * depth)
    if text.startswith("sites:"):
        text = add_missing_keys(text, SITES)
    if page == "docs/connect/tags.md":
        text += PLCS
    return add_missing_keys(text, ["version: 1", "gateway: {name: gw1, site: north}", *AROUND.get(page, [])])


@pytest.mark.parametrize(
    ("page", "text"),
    [
        pytest.param(name, text, id=f"{name}-{number}")
        for page in sorted(PAGES)
        for name in [page.relative_to(ROOT).as_posix()]
        for number, text in enumerate(examples(page))
    ],
)
def test_the_example_is_accepted(
    page: str, text: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    text = complete_configuration(page, text)
    for name in FILE.findall(text) + re.findall(r"credential:([\w-]+)", text):
        (tmp_path / name).write_text(f"{name:x<32}")
        (tmp_path / name).chmod(0o600)
    (tmp_path / "machine.dbc").write_text(DATABASE)
    monkeypatch.setenv("CREDENTIALS_DIRECTORY", str(tmp_path))
    (tmp_path / "gateway.yaml").write_text(text)
    report = check(tmp_path, kinds())
    assert report.errors == ()
    assert open_listeners(report.site) == ()


@pytest.mark.parametrize(("page", "begins", "test"), ELSEWHERE)
def test_blocks_delegated_to_another_test_are_covered_by_it(
    page: str, begins: str | tuple[str, ...], test: str
) -> None:
    assert any(block.startswith(begins) for block in BLOCK.findall((ROOT / page).read_text()))
    assert Path(page).name in (ROOT / test).read_text()
