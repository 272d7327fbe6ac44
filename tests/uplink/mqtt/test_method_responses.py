"""The response to a direct method is sent only on the connection that delivered the method."""

from __future__ import annotations

from tests.support.virtual_time import now_ns, run
from tests.uplink.mqtt.rejection_rig import FakeOutbox, connect, uplink_with

RESPONSE = b"$iothub/methods/res/200/?$rid=1"


def test_a_response_does_not_reach_the_next_connection_which_may_reuse_its_id():
    async def main():
        uplink = uplink_with(FakeOutbox(0))
        connect(uplink)
        first = uplink.connections
        uplink.reply(RESPONSE, b"queued", qos=0, connection=first)
        uplink.link_down("")
        uplink.session.lost(now_ns())
        uplink.reply(RESPONSE, b"offline", qos=0, connection=first)
        uplink.reply(b"ack", b"ordinary", qos=0, connection=first)
        sent = b"".join(connect(uplink))
        uplink.reply(RESPONSE, b"late", qos=0, connection=first)
        uplink.reply(RESPONSE, b"current", qos=0, connection=uplink.connections)
        uplink.link_events([])
        sent += b"".join(uplink.session.to_send(now_ns()))
        payloads = (b"queued", b"offline", b"ordinary", b"late", b"current")
        assert [payload for payload in payloads if payload in sent] == [b"ordinary", b"current"]
        assert uplink.counters.replies_dropped == 3

    run(main())
