"""The declaration of the dashboards feature. See `gateway.core.feature`."""

from __future__ import annotations

from typing import Final

from gateway.core.feature import Feature

FEATURE: Final = Feature(
    contract=1,
    routes=dict.fromkeys(
        (
            "/api/v1/dashboards",
            "/api/v1/dashboard-tags",
            "/api/v1/dashboard-totals",
            "/api/v1/device-dashboards",
            "/api/v1/trend-views",
        ),
        "api:routes",
    ),
    pages=("pages:PAGES",),
    change_plan="removal:consequences",
    shared_tables="sharing:tables",
)
