"""Every example of a payload or command in the manual matches the gateway's behaviour."""

from __future__ import annotations

import re
from pathlib import Path

import yaml

from gateway.config.load import check
from gateway.core.batch import Batch, BatchKind
from gateway.core.command import CommandResult, Outcome
from gateway.core.point import Layout, Point, ValueType
from gateway.core.quality import BAD, COMM_LOST
from gateway.pipeline.plan.kinds import kinds
from gateway.pipeline.translate.commands.command import (
    CommandSpec,
    ParsedCommand,
    build_reply,
    compile_command_rule,
)
from gateway.pipeline.translate.payload import Format, TimeUnit
from gateway.pipeline.translate.plans.plan import compile_rule
from gateway.pipeline.translate.rule import RuleSpec, default_fields, default_time

DOCS = Path(__file__).parents[3] / "docs"
PAGES = ("send/publishing.md", "reference/payload-formats.md", "send/commands.md")
TEXT = "".join((DOCS / page).read_text() for page in PAGES)
BLOCK = re.compile(
    r"^```yaml\n(?P<rule>.*?)^```$"
    r"|^<!-- (?P<name>[\w ]+?)(: (?P<batch>[\w ]+))? -->\n```text\n(?P<lines>.*?)^```$",
    re.MULTILINE | re.DOTALL,
)
LABELS = ((0, "off"), (1, "auto"))
BINARY = (Format.MSGPACK, Format.CBOR, Format.SENML_CBOR)
RECEIVED = 1_700_000_000_123_456_789


def point(tag: str, kind: ValueType, unit: str = "") -> Point:
    return Point(
        device="pump-07", tag=tag, type=kind, unit=unit, labels=LABELS if tag == "mode" else (), writable=True
    )


LAYOUT = Layout(
    device="pump-07",
    scan="fast",
    points=[
        point("speed", ValueType.FLOAT, "rpm"),
        point("mode", ValueType.INT),
        point("temp", ValueType.FLOAT),
    ],
)
SETPOINTS = Layout(device="pump-07", scan="slow", points=[point("sp", ValueType.FLOAT)])


def batch(**columns: object) -> Batch:
    return Batch(**({"layout": LAYOUT, "received_ns": RECEIVED, "epoch": 3, "seq": 41} | columns))  # type: ignore[arg-type]  # columns by name


BATCHES = {
    "good": batch(values=(1480.5, 1, 20.25)),
    "bad": batch(values=(1480.5, None, 20.25), quality=(0, BAD | COMM_LOST, 0)),
    "device time": batch(
        values=(1480.5, 1), columns=(0, 1), source_time_ns=(1_699_999_999_500_000_000, None)
    ),
    "burst": batch(values=(0, 1), columns=(1, 1), kind=BatchKind.EVENT),
}


def rule_of(text: str) -> dict[str, object]:
    written = yaml.safe_load(text)
    assert isinstance(written, dict)
    return written


def published_lines(written: dict[str, object], name: str) -> list[str]:
    fields, form = written.get("fields"), Format(written.get("format", "json"))
    tags = written.get("tags")
    rule = RuleSpec(
        topic=str(written["topic"]),
        match=tuple(written.get("match", ["*/*"])),  # type: ignore[arg-type]  # a list of texts
        format=form,
        time=TimeUnit(written.get("time", default_time(form).value)),
        fields=tuple(fields.items()) if isinstance(fields, dict) else default_fields(form),
        tags=tuple(tags.items()) if isinstance(tags, dict) else (),
        measurement=str(written.get("measurement", "{device}")),
        binary=str(written.get("binary", "")),
        template=str(written.get("template", "")),
    )
    plan = compile_rule(rule, LAYOUT, gateway="gw1", site="north")
    assert plan is not None
    return [
        f"{topic.decode()} {payload.hex() if form in BINARY or rule.binary else payload.decode()}".rstrip()
        for topic, payload in plan.messages(BATCHES[name])
    ]


def command_lines(written: dict[str, object], lines: list[str]) -> list[str]:
    assert isinstance(written["commands"], list)
    [rule] = written["commands"]
    spec = CommandSpec(topic=rule["topic"], reply=rule["reply"])
    commands = compile_command_rule(spec, [LAYOUT, SETPOINTS], gateway="gw1", site="north")
    transcript: list[str] = []
    for line in lines[::2]:
        topic, _, payload = line.partition(" ")
        parsed = commands.parse(topic.encode(), payload.encode())
        outcome = (
            f"= {parsed.tag} {parsed.value!r}" if isinstance(parsed, ParsedCommand) else f"! {parsed.reason}"
        )
        transcript += [line, f"  {outcome}"]
    return transcript


def test_every_example_matches_the_actual_output() -> None:
    written: dict[str, object] = {}
    seen: list[str] = []
    for block in BLOCK.finditer(TEXT):
        if block["rule"]:
            written = rule_of(block["rule"])
            continue
        lines = block["lines"].splitlines()
        seen.append(block["name"])
        if block["name"] == "batch":
            assert published_lines(written, block["batch"]) == lines
        elif block["name"] == "commands":
            assert command_lines(written, lines) == lines
        else:
            result = CommandResult(id="a-17", outcome=Outcome.VERIFIED, value=1500.5)
            assert [build_reply(result, now_ns=1_700_000_000_200_000_000).decode()] == lines
    assert seen == ["batch"] * 17 + ["reply", "commands"]
    assert len(seen) * 2 + TEXT.count("```yaml") * 2 == TEXT.count("```")


def test_the_first_command_fits_the_configuration_above_it() -> None:
    page = (DOCS / "send/commands.md").read_text()
    written = rule_of(next(BLOCK.finditer(page))["rule"])
    [(topic, payload)] = re.findall(r"mosquitto_pub .* -t (\S+) -m '(.*)'", page)
    [subscription] = re.findall(r"mosquitto_sub .* -t (\S+)", page)
    assert command_lines(written, [f"{topic} {payload}"])[1] == "  = sp 1500.5"
    assert isinstance(written["commands"], list)
    assert written["commands"][0]["reply"].format(site="north", device="pump-07", tag="sp") == subscription


def test_every_source_and_outcome_is_explained() -> None:
    from gateway.pipeline.translate.payload import Source

    for member in (*Source, *Outcome):
        assert f"`{member.value}`" in TEXT


def test_configuration_examples_are_valid(tmp_path: Path) -> None:
    around = {
        "version": "version: 1\ngateway: {name: gw1}\n",
        "links": "links: {plc1: {driver: modbus, host: 10.0.0.11}}\n",
        "uplinks": 'uplinks: {cloud: {kind: mqtt, url: "mqtt://broker.example"}}\n',
        "devices": "devices: {pump-07: {link: plc1, unit: 1, tags: {on: {at: 'co:0', write: {}}}}}\n",
    }
    examples = [match["rule"] for match in BLOCK.finditer(TEXT) if "publish:" in (match["rule"] or "")]
    assert examples
    for example in examples:
        left_out = "".join(text for key, text in around.items() if f"\n{key}:" not in f"\n{example}")
        (tmp_path / "gateway.yaml").write_text(left_out + example)
        assert check(tmp_path, kinds()).errors == ()
