import asyncio

import pytest

from tests.support.postgres import postgres
from tests.uplink.postgres.sites import SinkDriver


@pytest.fixture(scope="module")
def server():
    with postgres() as running:
        yield running


@pytest.fixture(scope="module")
def shared_database(server):
    return server.create_database()


@pytest.fixture
def database(shared_database):
    """An empty database. Emptying it is cheaper than creating one."""
    yield shared_database
    shared_database.execute(
        "DROP SCHEMA IF EXISTS gateway, public CASCADE;"
        f"CREATE SCHEMA public AUTHORIZATION {shared_database.user};"
        f"ALTER DATABASE {shared_database.name} RESET ALL;"
        f"GRANT ALL ON DATABASE {shared_database.name} TO {shared_database.user}"
    )


@pytest.fixture
def make_driver(database, tmp_path):
    """A function that returns a `SinkDriver`, by default for `database`. Keywords are the uplink's keys."""
    drivers = []
    with asyncio.Runner() as runner:

        def make(rule=None, *, gateway="gw", **keys):
            drivers.append(
                SinkDriver(runner, tmp_path, database.uplink(tmp_path) | keys, rule, gateway=gateway)
            )
            return drivers[-1]

        yield make
        for driver in drivers:
            runner.run(driver.sink.close())
