"""With the entries that a user would make, each tenant's bill is what that tenant consumed."""

from __future__ import annotations

from collections import Counter
from itertools import pairwise

import pytest

from gateway.core.consumption import MeterFacts
from tests.features.consumption.consumption_rig import ConsumptionRoutes
from tests.features.consumption.tenant_model import (
    PER_SHOWN_UNIT,
    TenantBuilding,
    kept_records,
    tenant_config,
)
from tests.pipeline.journal.recorded_building import RecordedBuilding

pytestmark = pytest.mark.slow

DAYS = 40


@pytest.fixture(
    scope="module", params=[1, *(pytest.param(seed, marks=pytest.mark.long) for seed in range(2, 13))]
)
def past(request):
    return RecordedBuilding(TenantBuilding(request.param, "2025-03-10", DAYS), keep_days=15)


@pytest.fixture
def routes(past, tmp_path):
    return ConsumptionRoutes(past, tmp_path, tenant_config())


def enter(routes, entries):
    for entry in entries:
        routes.add(**entry)


def days(building, first, end):
    return {"from": building.date(first), "to": building.date(end - 1)}


def bills(routes, **query):
    return {
        (row["meter"], row["tenant"]): float(row["consumption"] or 0)
        for row in routes.csv_rows(tenants=True, **query)
    }


def true_bills(building, first=0, end=-1):
    return {
        (name, tenant): amount
        for name in building.meters
        for tenant, amount in building.tenancies(name, first, end).items()
    }


def test_each_tenant_is_billed_what_that_tenant_consumed(past, routes):
    building, query = past.building, days(past.building, 0, DAYS)
    enter(routes, [entry for entry in building.entries if entry["kind"] == "tenant"])
    assert bills(routes, **query) != pytest.approx(true_bills(building), abs=0.006)
    enter(routes, building.entries)
    assert bills(routes, **query) == pytest.approx(true_bills(building), abs=0.006)


def test_a_tenancy_is_the_same_if_it_is_queried_alone(past, routes):
    enter(routes, past.building.entries)
    check_tenancies_alone(past.building, routes)


def check_tenancies_alone(building, routes):
    for flat, moves in building.moves.items():
        for first, end in zip([0, *moves], [*moves, len(building.days_ns) - 1], strict=True):
            true = {
                key: amount
                for key, amount in true_bills(building, first, end).items()
                if key[0].startswith(f"{flat}/")
            }
            assert bills(routes, tag=f"{flat}/*", **days(building, first, end)) == pytest.approx(
                true, abs=0.006
            )


def day_figures(building, routes):
    """Yield each meter's figure for each day, with the truth."""
    for row in routes.table(steps=True, **days(building, 0, DAYS))["meters"]:
        for day, figure in enumerate(row["steps"]):
            true = building.consumed(row["tag"], *building.days_ns[day : day + 2])
            yield row["tag"], day, figure, true / PER_SHOWN_UNIT.get(building.meters[row["tag"]].make.unit, 1)


def test_with_entries_days_add_up_and_are_right_or_marked(past, routes):
    building, sums, states = past.building, Counter(), Counter()
    enter(routes, building.entries)
    for name, day, figure, true in day_figures(building, routes):
        sums[name] += figure["consumption"] or 0
        states[figure["state"]] += 1
        if figure["state"] == "exact":
            assert figure["consumption"] == pytest.approx(true, abs=1e-6), (name, building.date(day))
        assert "does not fit" not in figure["reason"], (name, building.date(day))
    assert sums == pytest.approx({name: sum(building.tenancies(name).values()) for name in sums}, abs=0.02)
    assert states["exact"] > states["estimate"] > 0


def test_without_entries_a_wrong_figure_is_exact_only_if_the_readings_cannot_show_it(past, routes):
    building, wrong = past.building, 0
    for name, day, figure, true in day_figures(building, routes):
        if figure["consumption"] != pytest.approx(true, abs=1e-6):
            wrong += 1
            assert figure["state"] != "exact" or building.looks_ordinary(name, day), (
                name,
                building.date(day),
                figure,
            )
    assert wrong > 10


@pytest.mark.parametrize("seed", [2, *(pytest.param(seed, marks=pytest.mark.long) for seed in (1, 3, 4, 5))])
def test_a_forgotten_ratio_never_counts_and_readings_by_hand_make_up_for_it(seed, tmp_path):
    building = TenantBuilding(seed, "2025-03-10", 16, incidents=["forgotten ratio"])
    routes = ConsumptionRoutes(RecordedBuilding(building, keep_days=8), tmp_path, tenant_config())
    query, true = days(building, 0, 16), true_bills(building)
    enter(routes, [entry for entry in building.entries if entry["kind"] != "reading"])
    assert all(0 <= amount <= true[key] + 0.006 for key, amount in bills(routes, **query).items())
    enter(routes, building.entries)
    assert bills(routes, **query) == pytest.approx(true, abs=0.006)
    check_tenancies_alone(building, routes)


def test_however_moves_are_recorded_each_row_has_the_right_tenant(tmp_path):
    building = TenantBuilding(1, "2025-03-10", 24, scan_s=3600, incidents=[])
    past = RecordedBuilding(building, keep_days=30)
    for seed in range(30):
        tenants, entries, descriptions = kept_records(seed, 24)
        config, folder = tenant_config(), tmp_path / str(seed)
        config["devices"]["flat-1"]["description"] = descriptions[max(descriptions)]
        folder.mkdir()
        routes = ConsumptionRoutes(past, folder, config)
        for (_, old), (day, new) in pairwise(descriptions.items()):
            facts = (
                dict.fromkeys(["flat-1/energy", "flat-1/water"], MeterFacts(description=text, tenant=text))
                for text in (old, new)
            )
            routes.book.note_descriptions(*facts, building.days_ns[day], building.zone)
        for day, registers, tenant in entries:
            routes.add(kind="tenant", tag=[f"flat-1/{registers}"], day=building.date(day), tenant=tenant)
        for row in routes.table(tag="flat-1/energy", tenants=True, **days(building, 0, 24))["meters"]:
            first, end = (row["span"][key][:10] for key in ("from", "to"))
            true = {
                tenants[max(move for move in tenants if move <= day)]
                for day in range(24)
                if first <= building.date(day) < end
            }
            assert true == {row["tenant"]}, (seed, tenants, entries, descriptions)
