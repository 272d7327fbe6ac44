"""Log messages about a link that is down."""

from __future__ import annotations

import logging

from gateway.aio.link_log import ATTEMPTS, REASONS_MAX, LinkLog

DOWN, STAYS = "link is down, reconnecting", "link is still down, for a different reason"


def test_new_reason_is_logged_once_if_it_persists(caplog):
    caplog.set_level(logging.INFO, "gateway.link")
    log = LinkLog("press", "10.0.0.30")
    log.up()
    lasting = ["not trusted"] * ATTEMPTS
    for reason in ["shut down", *["refused", "shut down"] * ATTEMPTS, *lasting, "refused", *lasting]:
        log.down(reason)
    log.up()
    log.down("not trusted")
    logged = [(record.message, getattr(record, "reason", "")) for record in caplog.records]
    assert logged == [
        ("link is up", ""),
        (DOWN, "shut down"),
        (STAYS, "not trusted"),
        ("link is up again", ""),
        (DOWN, "not trusted"),
    ]


def test_ever_changing_reasons_do_not_flood_the_log(caplog):
    log = LinkLog("press", "10.0.0.30")
    for attempt in range(20 * ATTEMPTS):
        log.down(f"answered {attempt // ATTEMPTS}")
    assert len(caplog.records) == REASONS_MAX
