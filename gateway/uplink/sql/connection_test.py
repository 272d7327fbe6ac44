"""The console's test of an SQL uplink. It logs in and reads the catalogue, and writes nothing."""

from __future__ import annotations

import asyncio
import functools

from gateway.config.faults import Collector
from gateway.config.resolve.selection import Selection
from gateway.core.contracts.connection_test import WAIT_S, ConnectionTest, Tester, no_claims
from gateway.core.errors import ConfigError, LinkError
from gateway.uplink.sql.compiled import CompiledSql, load_credentials
from gateway.uplink.sql.config import SqlUplink
from gateway.uplink.sql.database import ServerError
from gateway.uplink.sql.dialect import Dialect, Purpose


def make_tester(uplink: type[CompiledSql]) -> Tester:
    """Return the test for one kind of server."""
    return Tester(run=functools.partial(_test, uplink), claims=no_claims, peer_keys=("url", "ca", "cert"))


async def _test(uplink: type[CompiledSql], test: ConnectionTest) -> None:
    model: SqlUplink = test.model
    url, steps, spec = model.url, test.steps, test.site.uplinks[test.name]
    steps.begin("Credentials")
    credentials = load_credentials(test.site, spec)
    for problem in (*uplink.library_problems(spec), *credentials.problems):
        raise ConfigError(f"{problem.path[-1]}: found {problem.found}, expected {problem.expected}")
    site = test.site
    dialect = uplink.make_dialect(model, site=site.site, gateway=site.public_name, connect_timeout_s=WAIT_S)
    try:
        steps.begin("Login")
        password = credentials.secrets.get("password_file")
        async with asyncio.timeout(WAIT_S):
            await dialect.connect(password=password or "", tls=credentials.tls)
        host = dialect.address.removesuffix(f"/{url.database}")
        tls = " with TLS, and verified its certificate" if model.is_tls else ""
        steps.passed(f"logged in as {url.user} to the database {url.database} at {host}{tls}")
        async with asyncio.timeout(WAIT_S):
            await _check_schema(test, dialect)
            await _check_tables(test, dialect)
    except TimeoutError:
        raise LinkError(f"{url.address}: timeout: no response within {WAIT_S:g} s") from None
    except ServerError as error:
        raise LinkError(error.summary) from None
    finally:
        dialect.database.close()


async def _check_schema(test: ConnectionTest, dialect: Dialect) -> None:
    schema = test.model.own_schema
    test.steps.begin("Schema")
    tables = [rule.model.table for rule in test.site.publish if rule.uplink == test.name]
    purpose = Purpose.of(tables, has_alarms=False)  # the alarms' rules belong to a feature
    if missing := await dialect.inspect(purpose):
        test.steps.passed(f"the uplink will create {', '.join(missing)} in {schema}; nothing was written")
    elif purpose is Purpose.OWN_TABLES:
        test.steps.passed(f"the user may write to written_rows in {schema}; alarms would need more tables")
    else:
        test.steps.passed(f"the user may write to the tables in {schema}; nothing was written")


async def _check_tables(test: ConnectionTest, dialect: Dialect) -> None:
    rules = [rule.model for rule in test.site.publish if rule.uplink == test.name and rule.model.table]
    selection = Selection(
        names={}, devices=test.site.devices, attributes=(), is_complete=True, errors=Collector()
    )
    for rule in rules:
        test.steps.begin(f"Table {rule.table}")
        table = await dialect.describe_table(rule.table)
        for _, tags in selection.matching(rule.match, rule.where):
            table.columns_for(map(rule.metric_name, tags))
            table.column_for_time(rule.time_column, map(rule.metric_name, tags))
        test.steps.passed("it has a column for each tag, and the user may insert")
