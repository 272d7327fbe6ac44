"""Follow each tutorial as printed, in its own network namespace.

| in the page | action |
|---|---|
| "Save this as `NAME`:" and a block | write the file |
| a `sql` block | run each line as the superuser of a new PostgreSQL server |
| `$ COMMAND  # terminal N` | start it, and wait for the lines below it |
| `$ COMMAND` with lines below it | repeat it until it prints them, so it must be safe to repeat |
| `$ COMMAND` alone | run it once; it must succeed |
| "Enter in terminal N:" and a block | type each line into its simulator, and wait for the confirmation |
| "Terminal N shows:" and a block | wait for these lines in its output |
| "Press Ctrl-C in terminal N", or Ctrl-Z | end or suspend its program |
"""

import re
import signal
import time
from contextlib import ExitStack

import pytest

from tests.drivers.dicom.namespace import run_in_namespace
from tests.support.peers import require
from tests.system.terminals import Terminals
from tests.system.waiting import ROOT, until

TUTORIALS = ROOT / "docs/start/tutorials"
# Followed by test_first_device_tutorial.py and test_walkthroughs.py.
ELSEWHERE = {"first-device", "try-a-protocol"}
# Only this file checks the block of relay.md, which needs the tags that the tutorial imports.
PAGES = {page.stem: page for page in sorted(TUTORIALS.glob("*.md")) if page.stem not in ELSEWHERE}
# These tutorials are the first section of their feature's page.
PAGES |= {"records": ROOT / "docs/send/records.md", "cluster": ROOT / "docs/gateways/cluster.md"}
PEERS = {"meters": ["postgresql"], "records": ["postgresql"], "engine": ["socat"]}
IN_CI = {"meters", "relay", "hl7-to-fhir"}  # values, commands and documents; the others are `long`
STEP = re.compile(
    r"Press\sCtrl-(?P<key>[CZ])\sin\sterminal\s(?P<pressed>\d)"
    r"|(?:Save\sthis\sas\s`(?P<file>\S+)`:\s+|Terminal\s(?P<shown>\d)\sshows:\s+"
    r"|Enter\sin\sterminal\s(?P<typed>\d):\s+)?"
    r"^```(?P<language>\w*)\n(?P<block>.*?)^```$",
    re.DOTALL | re.MULTILINE,
)
VARYING = {"…": ".*", " ": " +"}


def shows(output, lines):
    """Return whether the output has each line. `…` matches any text; a fraction but .00, any number."""

    def pattern(line):
        parts = re.split(r"(…| |(?<![\d.])\d+\.(?!00\b)\d+(?![\d.]))", " ".join(line.split()))
        return "".join(
            VARYING.get(part, r"-?\d[\d.]*") if index % 2 else re.escape(part)
            for index, part in enumerate(parts)
        )

    return all(re.search(rf"^ *{pattern(line)} *$", output, re.MULTILINE) for line in lines)


class Reader:
    """Carries out the steps of a tutorial."""

    def __init__(self, directory):
        self.terminals = Terminals(directory)
        self.running = {}  # by the number of the terminal

    def wait(self, condition, expected):
        until(condition, lambda: f"{self.terminals.screens()}\nexpected: {expected}", within_s=60)

    def watch(self, number, lines):
        self.wait(lambda: shows(self.running[number].output, lines), lines)

    def enter(self, command, *lines):
        if number := command.partition("# terminal ")[2]:
            assert number not in self.running, command
            self.running[number] = self.terminals.start(command)
            self.watch(number, lines)
            if command.startswith("gateway run"):
                self.watch(number, ["…gateway runs…"])
        elif lines:
            # Each attempt starts a program, so poll slowly.
            self.wait(lambda: shows(self.terminals.run(command).output, lines) or time.sleep(2), lines)
        else:
            assert self.terminals.run(command).process.returncode == 0, self.terminals.screens()

    def type(self, number, line):
        terminal = self.running[number]
        confirmations = terminal.output.count("until `release")
        terminal.process.stdin.write(f"{line}\n".encode())
        terminal.process.stdin.flush()
        self.wait(lambda: terminal.output.count("until `release") > confirmations, line)

    def press(self, key, number):
        process = self.running.pop(number).process
        assert process.poll() is None, self.terminals.screens()
        process.send_signal(signal.SIGINT if key == "C" else signal.SIGSTOP)
        if key == "C":
            self.wait(lambda: process.poll() is not None, f"the end of {process.args}")


def tutorial_text(name):
    text = PAGES[name].read_text()
    return text if PAGES[name].parent == TUTORIALS else text.split("\n## ")[1]


def follow_the_tutorial(directory):
    signal.signal(signal.SIGINT, signal.default_int_handler)  # children would inherit an ignored Ctrl-C
    reader = Reader(directory)
    with ExitStack() as servers:
        for step in STEP.finditer(tutorial_text(directory.name)):
            if step["key"]:
                reader.press(step["key"], step["pressed"])
            elif step["file"]:
                (directory / step["file"]).write_text(step["block"])
            elif step["shown"]:
                reader.watch(step["shown"], step["block"].splitlines())
            elif step["typed"]:
                for line in step["block"].splitlines():
                    reader.type(step["typed"], line)
            elif step["language"] == "sql":
                from tests.support.postgres import postgres  # needs an extra

                server = servers.enter_context(postgres(port=5432))
                for statement in step["block"].splitlines():
                    server.admin.execute(statement)
            else:
                assert step["block"].startswith("$ "), f"this block would not be run: {step[0]}"
                for entry in f"\n{step['block']}".split("\n$ ")[1:]:
                    reader.enter(*entry.splitlines())
        assert reader.running
        for terminal in reader.running.values():
            assert terminal.process.poll() is None, terminal.output
        reader.terminals.assert_no_traceback()


@pytest.mark.interop
@pytest.mark.timeout(300)
@pytest.mark.parametrize(
    "name", [pytest.param(name, marks=() if name in IN_CI else pytest.mark.long) for name in PAGES]
)
def test_tutorial_produces_the_documented_output(name, tmp_path):
    for peer in ("mosquitto", "mosquitto_sub", "ip", *PEERS.get(name, ())):
        require(peer)
    (tmp_path / name).mkdir()
    run_in_namespace(follow_the_tutorial, tmp_path / name)


def test_each_job_of_the_home_page_leads_to_a_tutorial_that_is_run():
    section = (ROOT / "docs/README.md").read_text().split("\n## ")[1]
    jobs = re.findall(r"(?m)^\| \[.*?\]\(([^#)]+)", section)
    assert len(jobs) == 5
    assert {ROOT / "docs" / job for job in jobs} <= set(PAGES.values())


def test_only_measured_values_and_omitted_text_may_differ():
    lines = ["meter-1  230.4  good …"]
    assert shows("TAG\n meter-1 229 good 12:00\n", lines)
    for output in ("", "meter-2 229 good 12:00", "meter-1 null good 12:00", "meter-1 229 bad 12:00"):
        assert not shows(output, lines)
    assert not shows("Flat 1 0.00", ["Flat 1 120.00"])
