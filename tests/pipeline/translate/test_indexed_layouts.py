"""`IndexedLayouts` selects the same columns as testing each point."""

import random

import pytest

from gateway.core.matching.tag_index import FEW_GROUPS
from gateway.core.point import INTERNAL_PREFIX, Layout, Point, TemplatePoints, ValueType
from gateway.pipeline.translate.indexed_layouts import IndexedLayouts
from gateway.pipeline.translate.match import Match, attributes_of

DEVICES = ["*", "*", "d1", "d1*", "*1", "d*", "*2*", "other"]
TAGS = ["*", "*", "a", "a*", "*b", "*a*", "b*a"]
CONDITIONS = [("x",), ("!x",), ("x", "y"), ("*", "!y"), ("fast",), ("!slow",)]


def random_points(chance, device):
    return tuple(
        Point(
            device=device,
            tag=tag,
            type=ValueType.INT,
            attributes=chance.choice([(), (), (("area", "x"),), (("area", "y"),)]),
        )
        for tag in chance.sample(["a", "b", "ab", "ba", "aba"], chance.randint(0, 5))
    )


def random_layouts(chance, count):
    template = random_points(chance, "")
    for _ in range(count):
        device = chance.choice([f"d{chance.randrange(30)}"] * 9 + [f"{INTERNAL_PREFIX}d1"])
        own = random_points(chance, chance.choice([device] * 9 + ["other"]))
        yield Layout(
            device=device,
            scan=chance.choice(["fast", "slow"]),
            points=chance.choice([own, TemplatePoints(device, template)]),
            attributes=chance.choice([{}, {"area": "x"}, {"area": "y"}]),
        )


def random_match(chance):
    signs = ["", *chance.choices(["", "!"], k=chance.randint(0, 2))]
    patterns = [f"{sign}{chance.choice(DEVICES)}/{chance.choice(TAGS)}" for sign in signs]
    names = chance.sample(["area", "scan"], chance.choice([0, 0, 1, 2]))
    return Match(patterns, tuple((name, chance.choice(CONDITIONS)) for name in names))


@pytest.mark.parametrize("count", [0, 5, 3 * FEW_GROUPS])
@pytest.mark.parametrize("seed", [1, 2])
def test_index_agrees_with_testing_each_point(seed, count):
    chance = random.Random(seed)
    layouts = list(random_layouts(chance, count))
    indexed = IndexedLayouts(layouts)
    for _ in range(150):
        match, expected = random_match(chance), []
        for layout in layouts:
            columns = [
                column
                for column, point in enumerate(layout.points)
                if match.covers(point.device, point.tag) and match.where.matches(attributes_of(layout, point))
            ]
            if columns and not layout.is_inner:
                expected.append((layout, columns))
        assert [(layout, list(columns)) for layout, columns in indexed.select(match)] == expected
