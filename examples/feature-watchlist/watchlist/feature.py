"""The parts of the feature. Every gateway imports this module, and the others only when it needs them."""

from gateway.core.feature import CliCommand, Feature, Section, ServiceEntry

FEATURE = Feature(
    contract=1,
    sections={"watchlist": Section("config:WatchlistSection", read="config:read_watchlist")},
    services=(ServiceEntry(name="watchlist", section="watchlist"),),
    routes={"/v1/watchlist": "api:routes", "/api/v1/watchlist": "api:routes"},
    commands={"watchlist": CliCommand("cli:watchlist", "inspect")},
    pages=("pages:PAGES",),
)
