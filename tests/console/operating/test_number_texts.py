"""Numbers keep steady digits, only zero is shown as zero, and local times follow the chosen zone."""

from __future__ import annotations

import random
from datetime import UTC, datetime
from itertools import pairwise
from pathlib import Path

import pytest

from gateway.api.management.history import _round_for_chart
from gateway.api.management.tags.number_text import number_text
from gateway.api.management.tags.tag_image import format_value
from gateway.api.management.wire import TagInfo
from gateway.core.formatting import exact
from gateway.features.consumption.texts import group_digits, prefixed_unit

STATIC = Path(__file__).parents[3] / "gateway/console/static"


@pytest.fixture(scope="module")
def evaluate(chromium):
    """A function that evaluates an expression in a page that has only the console's formatting modules."""
    page = chromium.new_page()
    page.route("**/*.js", lambda route: route.fulfill(path=STATIC / route.request.url.rpartition("/")[2]))
    page.route(
        "**/", lambda route: route.fulfill(body='<body data-zone="Europe/Berlin">', content_type="text/html")
    )
    page.goto("http://localhost/")  # the routes above answer every request
    page.evaluate(
        "async () => { Object.assign(window, await import('/texts.js'), await import('/trend-lanes.js')); }"
    )
    yield page.evaluate
    page.close()


@pytest.mark.interop
@pytest.mark.parametrize(
    ("options", "values", "texts"),
    [
        ("", "21.5, 21.25, 21.5, 22, 0", "21.5 21.25 21.50 22.00 0.00"),
        ("", "231.32961, 230.5, 0.12345678, -4", "231.3 230.5 0.123 -4.0"),
        ("", "1000, 0.0025, 2.5e-8, 7", "1000 0.00250 2.50e-8 7.0"),
        ("", "2.5e-8, 3e-8, 0", "2.5e-8 3.0e-8 0"),
        ("", "123456789.25, 5", "123456789.3 5.0"),
        ("", "59.12918, 4.368465", "59.13 4.37"),
        (
            "",
            "7, 65535, 9007199254740991, 18446744073709551615n",
            "7 65535 9007199254740991 18446744073709551615",
        ),
        ("decimals: 1", "21.46, 0, 0.03, -2.5e-8", "21.5 0.0 0.030 -2.5e-8"),
        ("isExact: true", "12.25, 12.4, 1234.56789", "12.25 12.40 1234.56789"),
        ("labels: {'9007199254740992': 'x'}", "9007199254740993n, true", "9007199254740993 on"),
    ],
)
def test_successive_values_of_a_tag(evaluate, options, values, texts):
    evaluate(f"window.format = {{ digits: new SteadyDigits(), {options} }}")
    assert evaluate(f"[{values}].map((value) => valueText(value, format))") == texts.split()


@pytest.mark.interop
@pytest.mark.parametrize(
    ("unit", "may_scale", "values", "texts"),
    [
        ("W", True, [9999, 15300, 800], ["9 999 W", "15.3 kW", "0.8 kW"]),
        ("Wh", True, [48_000_123, 2.5e9], ["48 000.1 kWh", "2 500 MWh"]),
        ("Wh", False, [48_000_123, None], ["48 000 123 Wh", "- Wh"]),
        ("m³", True, [-1234567.5], ["-1 234 567.5 m³"]),
    ],
)
def test_large_numbers_are_grouped_and_keep_their_prefix(evaluate, unit, may_scale, values, texts):
    script = """([unit, mayScale, values]) => {
        const [numbers, format] = [new LargeNumbers(unit, { mayScale }), { digits: new SteadyDigits() }];
        return values.map((value) => `${numbers.text(value, format)} ${numbers.unit}`);
    }"""
    assert [text.replace("\u202f", " ") for text in evaluate(script, [unit, may_scale, values])] == texts
    for value in filter(None, values):
        assert tuple(evaluate(f"prefixedUnit({value}, {unit!r})")) == prefixed_unit(value, unit)
        assert evaluate(f"groupDigits('{value}')") == group_digits(str(value))


@pytest.mark.interop
def test_the_server_and_the_browser_round_alike(evaluate):
    chance = random.Random(1)
    values = [
        0.0,
        -0.0,
        0.5,
        2.5,
        0.125,
        9.9996,
        99.95,
        0.0999,
        1e-4,
        9.99996e-5,
        1e15,
        1e21,
        5e-324,
        1.7e308,
    ]
    values += [
        float(f"{chance.uniform(-10, 10):.{chance.randrange(9)}f}e{chance.randint(-9, 16)}")
        for _ in range(400)
    ]
    script = (
        "([values, format]) => values.map((n) => valueText(n, { ...format, digits: new SteadyDigits() }))"
    )
    for decimals, is_exact in ((None, False), (None, True), (0, False), (2, False), (9, True)):
        texts = [number_text(value, decimals, is_exact=is_exact) for value in values]
        assert evaluate(script, [values, {"decimals": decimals, "isExact": is_exact}]) == texts
        assert [float(text) == 0 for text in texts] == [value == 0 for value in values]
        if decimals is None:
            assert list(map(float, texts)) == pytest.approx(values, rel=0 if is_exact else 5e-4, abs=0)


@pytest.mark.interop
def test_axis_labels_have_the_same_digits(evaluate):
    def labels(arguments):
        return evaluate(f"ticksOf({arguments}).map((tick) => tick.text).join(' ')")

    assert labels("2.375e-8, 2.625e-8, 3") == "2.4e-8 2.5e-8 2.6e-8"
    assert labels("-0.1, 1.1, 3") == "0.0 0.5 1.0"
    assert labels("-0.1, 1.1, 3, true") == "0 1"
    assert labels("1234566.5, 1234568.5, 2") == "1234567 1234568"


@pytest.mark.interop
def test_a_lane_has_at_least_two_labels(evaluate):
    script = """() => {
      const lane = { numbers: [0], limits: [] };
      scaleLane(lane, { from: 0, step: 1, series: [{ low: [9e15], high: [9e15] }] }, [0, 1], 2);
      return lane.ticks.length;
    }"""
    assert evaluate(script) >= 2


@pytest.mark.interop
def test_a_partly_good_column_is_drawn_next_to_its_good_neighbour(evaluate):
    script = """async () => {
      const { Painter } = await import("/trend-paint.js");
      const columns = [];
      const ctx = document.createElement("canvas").getContext("2d");
      ctx.fillRect = (x, y, width) => ctx.globalAlpha === 1 && width < 100 && columns.push([x, width]);
      const low = [null, 1, 1, 1, null];
      const data = { from: 0, step: 10, series: [{ low, high: low, partly: [1, 0.3, 3, 0.4] }] };
      const plot = { ctx, bbox: { left: 0, width: 100 }, valToPos: (time) => time };
      const lane = { numbers: [0], limits: [], top: 0, height: 10, low: 0, high: 2 };
      new Painter(plot, { data, lines: [{}], em: 12, now: 50 }).paint([lane]);
      return columns;
    }"""
    assert evaluate(script) == [[17, 3], [20, 10], [30, 4]]


@pytest.mark.interop
def test_a_tag_with_states_is_shaded_only_where_it_has_no_good_value(evaluate):
    script = """async () => {
      const { Painter } = await import("/trend-paint.js");
      const shaded = [];
      const ctx = document.createElement("canvas").getContext("2d");
      ctx.fillRect = (x, y, width) => ctx.globalAlpha < 1 && shaded.push([x, width]);
      const low = [0, null, 1, 1];
      const data = { from: 0, step: 10, series: [{ low, high: low }] };
      const plot = { ctx, bbox: { left: 0, width: 100 }, valToPos: (time) => time };
      const painter = new Painter(plot, { data, lines: [{ type: "bool" }], em: 12, now: 40 });
      painter.paint([{ numbers: [0], isStrip: true, top: 0, height: 20 }]);
      return [shaded, painter.hasGap];
    }"""
    assert evaluate(script) == [[[10, 10]], True]


@pytest.mark.interop
def test_the_labels_of_low_lanes_do_not_overlap(evaluate):
    script = """async () => {
      const { Painter } = await import("/trend-paint.js");
      const { groupLanes, placeLanes, scaleLane } = await import("/trend-lanes.js");
      const labels = [];
      const ctx = document.createElement("canvas").getContext("2d");
      ctx.fillText = (text, x, y) => ctx.textAlign === "right" && labels.push(y);
      const lines = ["A", "V", "W", "Hz"].map((unit) => ({ name: unit, unit }));
      const data = { from: 0, step: 10, series: lines.map(() => ({ low: [0], high: [100] })) };
      const lanes = groupLanes(lines);
      placeLanes(lanes, 0, 140, 12);
      for (const lane of lanes) scaleLane(Object.assign(lane, { limits: [] }), data, [0, 10], 2);
      const plot = { ctx, bbox: { left: 0, width: 100 }, valToPos: (time) => time };
      new Painter(plot, { data, lines, em: 12, now: 10 }).paint(lanes);
      return labels;
    }"""
    heights = sorted(evaluate(script))
    assert len(heights) >= 4
    assert min(lower - upper for upper, lower in pairwise(heights)) >= 12


@pytest.mark.interop
def test_a_local_time_is_parsed_in_the_chosen_zone(evaluate):
    def utc(text):
        ms = evaluate("(text) => parseLocalTime(text) || null", text)
        return ms and datetime.fromtimestamp(ms / 1000, UTC).strftime("%m-%d %H:%M")

    assert utc("2026-01-06T00:30") == "01-05 23:30"
    assert utc("2026-03-29T03:00:00") == "03-29 01:00"
    assert utc("2026-03-29T02:30") is None, "the clocks skip it"
    assert utc("2026-10-25T02:30") == "10-25 00:30", "it occurs twice"
    assert utc("2026-10-25T03:00") == "10-25 02:00"
    evaluate("localStorage.setItem('zone', 'utc')")
    assert utc("2026-03-29T02:30") == "03-29 02:30"


def test_the_gateway_rounds_no_value_to_zero():
    assert _round_for_chart([2.5e-8, None], 0.0) == [2.5e-8, None]
    assert _round_for_chart([2.51234567e-15, 3e-15], 2.5e-20) == [2.51235e-15, 3e-15]
    assert _round_for_chart([1013.2512, 2.5e-8, 0.0], 0.05) == [1013.25, 2.5e-8, 0.0]
    assert [format_value(TagInfo(name="p", decimals=6), value) for value in (2.5e-8, 0.0)] == [
        "2.5e-08",
        "0.000000",
    ]


def test_limits_are_exact():
    assert [exact(limit) for limit in (1234567.0, 2.0**53 - 1, 0.1)] == ["1234567", "9007199254740991", "0.1"]
