"""Several hosts and the TLS parameters of a URL, with real servers."""

from pathlib import Path

import pytest

from gateway.uplink.batching.sink import NotReadyError
from tests.support.certificates import Authority
from tests.support.postgres import postgres
from tests.system.waiting import until
from tests.uplink.postgres.sites import batch_of, layout_of

pytestmark = pytest.mark.interop

ENCRYPTION = (
    "SELECT ssl FROM pg_stat_ssl JOIN pg_stat_activity USING (pid) WHERE application_name = 'edge-gateway'"
)


@pytest.fixture(scope="module")
def second(tmp_path_factory):
    """A database on a server with TLS. Its name and user are those of the fixture `database`."""
    authority = Authority(tmp_path_factory.mktemp("authority"), "authority")
    with postgres() as server:
        cert, key_file = authority.issue("server")
        server.restart_with_tls(ca=authority.file, cert=cert, key_file=key_file)
        database = server.create_database()
        database.ca = str(authority.file)
        yield database


def test_the_writable_host_is_used(database, second, make_driver):
    first_host, second_host = (f"127.0.0.1:{each.server.port}" for each in (database, second))
    keys = {"url": database.url().replace(first_host, f"{first_host},{second_host}"), "timeout": "60s"}
    read_only = f"ALTER ROLE {database.user} SET default_transaction_read_only = on"
    assert make_driver(**keys).open().sink.address.startswith(f"{first_host}/")
    try:
        database.execute(read_only)
        make_driver(**keys).open().write(batch_of(layout_of(a="float"), 1.5))
        assert second.query("SELECT value FROM gateway.readings WHERE tag = 'a'") == [(1.5,)]
        second.execute(read_only)
        with pytest.raises(NotReadyError, match=f"{first_host}: .*read-only.*{second_host}: .*read-only"):
            make_driver(**keys).open()
    finally:
        for each in (database, second):
            each.execute(f"ALTER ROLE {each.user} RESET ALL")


@pytest.mark.parametrize(
    ("query", "is_tried"), [("", True), ("?sslmode=prefer", True), ("?sslmode=disable", False)]
)
def test_tls_is_tried_first_unless_it_is_disabled(database, second, make_driver, query, is_tried):
    for each, is_encrypted in ((database, False), (second, is_tried)):
        started = each.query("SELECT clock_timestamp()::text")[0][0]
        make_driver(url=each.url() + query).open()
        assert each.query(f"{ENCRYPTION} AND backend_start > '{started}'") == [(is_encrypted,)]


def test_channel_binding_requires_a_verified_certificate(second, make_driver):
    url = f"{second.url()}?sslmode=prefer&channel_binding=require"
    with pytest.raises(NotReadyError, match="TLS certificate rejected"):
        make_driver(url=url).open()
    driver = make_driver(url=url, ca=second.ca).open()
    driver.write(batch_of(layout_of(b="float"), 2.5))
    assert "channel binding is not supported" in driver.sink.remark


def test_prefer_logs_in_without_tls_if_the_server_demands_that(second, make_driver):
    rules = Path(second.query("SHOW hba_file")[0][0])
    original, url = rules.read_text(), second.url()

    def is_tls_rejected():
        try:
            make_driver(url=url, ca=second.ca).open()
        except NotReadyError:
            return True
        return False

    try:
        rules.write_text(f"hostssl all {second.user} all reject\n{original}")
        second.query("SELECT pg_reload_conf()")
        until(is_tls_rejected, "the new rule")
        make_driver(url=url).open()
    finally:
        rules.write_text(original)
        second.query("SELECT pg_reload_conf()")
        until(lambda: not is_tls_rejected(), "the original rules")
