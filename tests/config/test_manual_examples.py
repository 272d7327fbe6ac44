"""`gateway check` accepts the configuration examples of the pages that have no such test of their own."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from gateway.config.load import check
from gateway.plan.kinds import kinds
from tests.config.documentation import ROOT

CLUSTER = 'cluster: {name: plant-north, member: 1, members: {1: "10.0.0.11:7400"}}'
UPLINKS = 'uplinks: {cloud: {kind: mqtt, url: "mqtt://broker.example"}}'
PAGES = {  # with the lines that their examples leave out
    "docs/sites.md": [CLUSTER, 'storage: {listen: "127.0.0.1:7410"}'],
    "docs/storage.md": [CLUSTER],
    "docs/console.md": [],
    "docs/forecasts.md": [UPLINKS],
    "docs/history.md": [],
    "docs/patients.md": [
        "links: {bus: {driver: modbus, host: 10.0.0.11}}",
        'devices: {pump-1: {link: bus, unit: 1, tags: {flow: {at: "ir:0", type: uint16}}}}',
    ],
    "drivers/fhir/README.md": [],
    "drivers/rtos/README.md": ["links: {boiler-board: {driver: rtos, host: 10.0.0.40}}"],
    "drivers/s7/README.md": [],
}
SITES = [  # what the single rules of docs/sites.md leave out
    "  ca: sites.pem",
    "  cert: north.pem",
    "  key_file: north.key",
    "  others: {south: {lines: {a: {addresses: [10.2.0.11]}}}, west: {lines: {a: {addresses: [10.3.0.11]}}}}",
]
FILE = re.compile(r"[\w-]+\.(?:pem|key|tgz)\b")


def examples(page: str) -> list[str]:
    found = re.findall(r"^```yaml\n(.*?)^```$", (ROOT / page).read_text(), re.DOTALL | re.MULTILINE)
    assert found, page
    return [text for text in found if not text.startswith("scrape_configs:")]  # that one is for Prometheus


def completed(text: str, lines: list[str]) -> str:
    """The text, followed by those lines whose key it lacks."""
    missing = [line for line in lines if f"\n{line.partition(':')[0]}:" not in f"\n{text}"]
    return text + "".join(f"{line}\n" for line in missing)


@pytest.mark.parametrize(
    ("page", "number"), [(page, number) for page in PAGES for number in range(len(examples(page)))]
)
def test_the_example_is_accepted(
    page: str, number: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    text = examples(page)[number]
    if page == "docs/sites.md" and text.startswith(" "):
        text = "sites:\n" + completed(text, SITES)
    text = completed(text, ["version: 1", "gateway: {name: gw1, site: north}", *PAGES[page]])
    for name in FILE.findall(text) + re.findall(r"credential:([\w-]+)", text):
        (tmp_path / name).write_text(f"{name:x<32}")
        (tmp_path / name).chmod(0o600)
    monkeypatch.setenv("CREDENTIALS_DIRECTORY", str(tmp_path))
    (tmp_path / "gateway.yaml").write_text(text)
    assert check(tmp_path, kinds()).errors == ()
