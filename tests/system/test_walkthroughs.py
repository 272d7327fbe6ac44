"""Run the "Try it" section of each protocol's page exactly as printed, from a simulator to a broker.

The pages use the standard ports, so each walkthrough runs in its own network namespace.
"""

from __future__ import annotations

import json
import re
import time
import tomllib
from pathlib import Path

import pytest

from gateway.config.keys.console import ConsoleSection
from gateway.config.models import HttpSection
from tests.drivers.dicom.namespace import run_in_namespace
from tests.support.peers import require
from tests.system.terminals import Terminals
from tests.system.waiting import ROOT, until

TRY_IT = re.compile(r"^#+ +try it\b", re.IGNORECASE | re.MULTILINE)
KINDS = sorted(
    page.parent.name for page in ROOT.glob("drivers/*/README.md") if TRY_IT.search(page.read_text())
)
# A polled device, one that reports events, a publisher and documents. The plant demo runs every simulator.
IN_CI = {"s7", "dnp3", "mqtt", "hl7"}
CHANGING = {"v"}  # fields of a printed message that differ from run to run


class Walkthrough:
    """The configuration, commands and expected output of a page's "Try it" section."""

    def __init__(self, kind: str) -> None:
        page = (ROOT / "drivers" / kind / "README.md").read_text()
        heading, _, self.text = page.split("\n## ")[1].partition("\n")
        assert heading == "Try it", "the page begins with it"
        blocks = dict(re.findall(r"^```(\w+)\n(.*?)^```$", self.text, re.DOTALL | re.MULTILINE))
        prose = re.sub(r"^```.*?^```$", "", self.text, flags=re.DOTALL | re.MULTILINE)
        self.configuration = blocks["yaml"]
        self.commands = re.findall(r"^    (\S.*)$", prose, re.MULTILINE)
        self.documented = [message(line.replace(",…}", "}")) for line in blocks["text"].splitlines()]
        assert self.text.count("```") == 4, (
            "a block besides the configuration and the output would not be run"
        )
        assert self.documented
        self.mentioned = re.findall(r"`(gateway [^`]+)`", prose.replace("\n", " "))

    def missing_topics(self, output: str) -> list[str]:
        """Return the topics of the documented messages that are missing from the subscriber's output."""
        received = [message(line) for line in output.split("\n")[:-1]]
        return [
            topic
            for topic, printed in self.documented
            if not any(topic == other and is_like(payload, printed) for other, payload in received)
        ]


def message(line: str) -> tuple[str, dict[str, object]]:
    topic, _, payload = line.partition(" ")
    return topic, json.loads(payload)


def is_like(payload: dict[str, object], printed: dict[str, object]) -> bool:
    return all(
        type(payload.get(key)) is type(value) if key in CHANGING else payload.get(key) == value
        for key, value in printed.items()
    )


def follow_the_page(folder: Path) -> None:
    """Run the walkthrough. The caller provides private namespaces, so all programs exit with this one."""
    walkthrough = Walkthrough(folder.name)
    (folder / "trial.yaml").write_text(walkthrough.configuration)
    terminals = Terminals(folder)
    programs = [terminals.start(command) for command in walkthrough.commands]

    def shows_all() -> bool:
        time.sleep(0.25)  # each poll rereads the whole output
        return not walkthrough.missing_topics(programs[0].output)

    until(shows_all, terminals.screens)
    for command in walkthrough.mentioned:
        assert terminals.run(command).process.returncode == 0, terminals.screens()
    assert all(program.process.poll() is None for program in programs), terminals.screens()
    terminals.assert_no_traceback()


@pytest.mark.interop
@pytest.mark.timeout(300)
@pytest.mark.parametrize(
    "kind", [pytest.param(kind, marks=() if kind in IN_CI else pytest.mark.long) for kind in KINDS]
)
def test_walkthrough_produces_the_documented_output(kind: str, tmp_path: Path) -> None:
    for peer in ("mosquitto", "mosquitto_sub", "ip"):
        require(peer)
    (tmp_path / kind).mkdir()
    run_in_namespace(follow_the_page, tmp_path / kind)


@pytest.mark.parametrize("kind", KINDS)
def test_walkthrough_names_its_required_extra(kind: str) -> None:
    extras = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["optional-dependencies"]
    assert (f"with the extra `{kind}`" in Walkthrough(kind).text) is bool(extras.get(kind))


def test_every_try_it_section_of_the_manual_is_run() -> None:
    folders = ("docs", "drivers", "gateway", "clients", "configs", "examples")
    pages = [*ROOT.glob("*.md"), *(page for folder in folders for page in (ROOT / folder).rglob("*.md"))]
    sections = [
        page.relative_to(ROOT).as_posix()
        for page in pages
        if "node_modules" not in page.parts
        for _ in TRY_IT.finditer(page.read_text())
    ]
    assert sorted(sections) == [f"drivers/{kind}/README.md" for kind in KINDS]
    linked = re.findall(
        r"/drivers/(\w+)/README.md#try-it\)", (ROOT / "docs/start/tutorials/try-a-protocol.md").read_text()
    )
    assert set(linked) == set(KINDS)


@pytest.mark.parametrize("kind", KINDS)
def test_walkthrough_leaves_the_ports_of_the_gateway_free(kind: str) -> None:
    for section in (HttpSection, ConsoleSection):
        port = section.model_fields["listen"].default.rpartition(":")[2]
        assert not re.search(rf"\b{port}\b", Walkthrough(kind).text)
