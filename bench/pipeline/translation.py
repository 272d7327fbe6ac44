"""Benchmark: translating a driver's batches into ready messages, compared with a dict per point and
`json.dumps`.

No process is started. The gateway's own code compiles the configuration, and the expressions, reporters and
payload encoders are called as the gateway calls them. Every output value is verified.
"""

from __future__ import annotations

import json
import time
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any, Final, NamedTuple, cast

from bench.harness.formula import SERIES
from bench.harness.rows import Figures, Plan
from gateway.config.load import load
from gateway.core.batch import Batch
from gateway.core.point import Layout
from gateway.pipeline.flow.reporting.report import Reporter
from gateway.pipeline.flow.uplink import Route
from gateway.pipeline.plan.compiled import CompiledSite, compile_site
from gateway.pipeline.plan.kinds import kinds
from gateway.pipeline.plan.rules import RuleCompiler
from gateway.pipeline.plan.subscriptions import stream_name, to_report_policy

POINTS: Final = 100
BATCHES: Final = 50  # number of distinct batches
ROUNDS: Final = 5  # the fastest round is reported
RECEIVED_NS: Final = 1_700_000_000_123_456_789
FIELDS: Final = "{v: value, q: quality, t: time, u: unit}"
SCALING: Final = "value / 10 - 4"  # the naive version hard-codes this expression
CONDITIONAL: Final = "(value - 400) * 0.625 if value > 400 else 0.0"
SITE: Final = """\
version: 1
gateway: {name: gw, site: bench}
links: {plc: {driver: modbus, host: 127.0.0.1}}
uplinks: {cloud: {kind: mqtt, url: "mqtt://127.0.0.1"}}
templates:
  unit:
    defaults: {type: uint16, unit: "°C", KEYS}
    tags:
TAGS
devices: {d1: {link: plc, unit: 1, use: unit}}
publish: [{uplink: cloud, topic: "TOPIC", fields: FIELDS}]
"""
Naive = Callable[[Batch], Any]


class TranslationCase(NamedTuple):
    """One benchmark case: the gateway's function, the naive equivalent, their input batches and the number of
    wrong results.
    """

    ours: Callable[[Batch], Any]
    naive: Naive
    batches: list[Batch]
    wrong: int


def measure_translation(folder: Path, plan: Plan) -> Figures:
    """Measure the CPU time in µs per point, or per message if each tag has its own message."""
    passes = 40 if plan.window_s > 10 else 8
    figures = Figures(row="translation")
    for name, key, case in (
        ("one JSON object with four fields per point", "json", _build_json_object_case(folder)),
        ("one message per tag", "tag", _build_message_per_tag_case(folder)),
        ("scaling, range and deadband", "scale", _build_scaling_case(folder)),
        ("a conditional expression", "expression", _build_expression_case(folder)),
    ):
        gateway_us, naive = (
            _measure_us_per_point(call, case.batches, passes) for call in (case.ours, case.naive)
        )
        figures.extra |= {f"{key} us": gateway_us, f"{key} x": naive / gateway_us}
        figures.wrong += case.wrong
        figures.lines.append(
            f"{name}: {gateway_us:.3f} us, plain Python {naive:.2f} us ({naive / gateway_us:.1f} x)"
        )
    return figures


def _measure_us_per_point(call: Callable[[Batch], Any], batches: list[Batch], passes: int) -> float:
    quickest = float("inf")
    for _ in range(ROUNDS):
        # expressions modify their batch
        copies = [_copy_batch(batch) for _ in range(passes) for batch in batches]
        started = time.thread_time()
        for batch in copies:
            call(batch)
        quickest = min(quickest, time.thread_time() - started)
    return quickest / passes / len(batches) / POINTS * 1e6


def _copy_batch(batch: Batch) -> Batch:
    return Batch(
        layout=batch.layout,
        values=batch.values,
        received_ns=batch.received_ns,
        epoch=batch.epoch,
        seq=batch.seq,
    )


def _compile_config(folder: Path, *, keys: str = "scale: 0.1", topic: str = "p/{device}") -> CompiledSite:
    folder.mkdir(parents=True, exist_ok=True)
    tags = "\n".join(f'      r{number:03d}: {{at: "hr:{number}"}}' for number in range(POINTS))
    text = SITE.replace("KEYS", keys).replace("TAGS", tags).replace("TOPIC", topic).replace("FIELDS", FIELDS)
    (folder / "gateway.yaml").write_text(text)
    return compile_site(load(folder, kinds()))


def _build_batches(layout: Layout, value_of: Callable[[int], float]) -> list[Batch]:
    """Return test batches in which every value differs from the previous batch."""
    return [
        Batch(
            layout=layout,
            values=tuple(map(value_of, SERIES[number * 7 : number * 7 + POINTS])),
            received_ns=RECEIVED_NS + number * 1_000_000,
            epoch=1,
            seq=number + 1,
        )
        for number in range(BATCHES)
    ]


def _get_float_values(batch: Batch) -> tuple[float, ...]:
    return cast("tuple[float, ...]", batch.values)


def _compile_route(compiled: CompiledSite, layout: Layout) -> Route:
    (route,) = RuleCompiler(compiled.site).routes(stream_name(compiled.site.publish[0]), layout)
    return route


# Payloads


def _build_json_object_case(folder: Path) -> TranslationCase:
    compiled = _compile_config(folder / "object")
    (layout,) = compiled.layouts
    messages, batches = (
        _compile_route(compiled, layout).messages,
        _build_batches(layout, lambda raw: raw / 10),
    )
    units = {point.tag: point.unit for point in layout.points}
    mismatches = 0
    for batch in batches:
        ((topic, payload),) = messages(batch)
        values = dict(zip(layout.index, batch.values, strict=True))
        expected = {"v": values, "t": batch.received_ns // 1_000_000, "u": units}  # all are good: no "q"
        mismatches += topic != b"p/d1" or json.loads(payload) != expected

    def translate_naively(batch: Batch) -> str:
        time_ms = batch.received_ns // 1_000_000
        return json.dumps(
            {
                tag: {"v": value, "q": "good", "t": time_ms, "u": "°C"}
                for tag, value in zip(layout.index, batch.values, strict=True)
            }
        )

    return TranslationCase(messages, translate_naively, batches, mismatches)


def _build_message_per_tag_case(folder: Path) -> TranslationCase:
    compiled = _compile_config(folder / "messages", topic="p/{device}/{tag}")
    (layout,) = compiled.layouts
    messages, batches = (
        _compile_route(compiled, layout).messages,
        _build_batches(layout, lambda raw: raw / 10),
    )

    def translate_naively(batch: Batch) -> list[tuple[str, str]]:
        time_ms = batch.received_ns // 1_000_000
        return [
            (f"p/{layout.device}/{tag}", json.dumps({"v": value, "q": "good", "t": time_ms, "u": "°C"}))
            for tag, value in zip(layout.index, batch.values, strict=True)
        ]

    mismatches = 0
    for batch in batches:
        for (topic, payload), (other, expected) in zip(
            messages(batch), translate_naively(batch), strict=True
        ):
            mismatches += topic.decode() != other or json.loads(payload) != json.loads(expected)
    return TranslationCase(messages, translate_naively, batches, mismatches)


# Calculation


def _build_scaling_case(folder: Path) -> TranslationCase:
    """Build the case in which all values change within their deadband, so all are evaluated and none is
    reported.
    """
    keys = f'expr: "{SCALING}", range: [-10, 10000], deadband: 5'
    compiled = _compile_config(folder / "scaling", keys=keys)
    (layout,) = compiled.layouts
    block = compiled.expressions.blocks[layout]
    reporter = Reporter(layout, policy=to_report_policy(compiled.site.publish[0].model.report))
    batches = [
        Batch(
            layout=layout,
            values=tuple(1000 + raw % 9000 + number % 30 for raw in SERIES[:POINTS]),
            received_ns=0,
        )
        for number in range(BATCHES)
    ]

    def translate_with_gateway(batch: Batch) -> Batch | None:
        block.apply(batch)
        return reporter.offer(batch, 0)

    mismatches = int(
        translate_with_gateway(_copy_batch(batches[0])) is None
    )  # the first batch is reported in full
    for batch in batches:
        result = _copy_batch(batch)
        mismatches += translate_with_gateway(result) is not None
        mismatches += (
            result.values != tuple((value - 40) / 10 for value in _get_float_values(batch))
            or result.quality != 0
        )
    last = {
        tag: value / 10 - 4 for tag, value in zip(layout.index, _get_float_values(batches[0]), strict=True)
    }

    def translate_naively(batch: Batch) -> list[Mapping[str, Any]]:
        out: list[Mapping[str, Any]] = []
        for tag, raw in zip(layout.index, _get_float_values(batch), strict=True):
            value = raw / 10 - 4
            point = {"tag": tag, "v": value, "q": "good" if -10 <= value <= 10000 else "uncertain"}
            if abs(value - last[tag]) > 5:
                last[tag] = value
                out.append(point)
        return out

    return TranslationCase(translate_with_gateway, translate_naively, batches, mismatches)


def _build_expression_case(folder: Path) -> TranslationCase:
    compiled = _compile_config(folder / "expression", keys=f'expr: "{CONDITIONAL}"')
    (layout,) = compiled.layouts
    block, batches = compiled.expressions.blocks[layout], _build_batches(layout, lambda raw: raw % 800)
    mismatches = 0
    for batch in batches:
        result = _copy_batch(batch)
        block.apply(result)
        mismatches += result.values != tuple(
            (raw - 400) * 0.625 if raw > 400 else 0.0 for raw in _get_float_values(batch)
        )
    code = compile(CONDITIONAL, "expression", "eval")

    def translate_naively(batch: Batch) -> dict[str, Any]:
        pairs = zip(layout.index, _get_float_values(batch), strict=True)
        return {tag: eval(code, {"value": value}) for tag, value in pairs}

    return TranslationCase(block.apply, translate_naively, batches, mismatches)
