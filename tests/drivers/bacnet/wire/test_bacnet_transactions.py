"""Invoke IDs, retries, segments, and the registration with a BBMD."""

from collections import Counter

import pytest
from hypothesis import given
from hypothesis import strategies as st

from drivers.bacnet.wire.apdu import Apdu, Pdu, decode_apdu, segments
from drivers.bacnet.wire.errors import Aborted, NoResponse
from drivers.bacnet.wire.frames import Address, Bvlc, BvlcMessage, decode_frame
from drivers.bacnet.wire.names import AbortReason, Service
from drivers.bacnet.wire.registration import Registration
from drivers.bacnet.wire.transactions import INVOKE_IDS, RESPONSE_BYTES_MAX, Transactions
from gateway.core.errors import LinkError
from tests.support.declared_limits import reaches

S = 10**9
DEVICE = Address("127.0.0.1")
READ = Service.READ_PROPERTY


@pytest.fixture
def table():
    return Transactions(first_id=0, counters=Counter())


def start(table, service=READ, *, address=DEVICE, now_ns=0, data=b""):
    return table.start(address, service, data, now_ns, timeout_ns=S, retries=2)


def sent(table):
    return [decode_apdu(decode_frame(datagram, ("127.0.0.1", 1)).data) for datagram, _ in table.to_send()]


def ack(transaction):
    return Apdu(Pdu.COMPLEX_ACK, transaction.service, transaction.invoke_id, b"x")


@pytest.mark.parametrize(("service", "retries"), [(READ, 2), (Service.WRITE_PROPERTY, 0)])
def test_reads_are_retried_and_writes_are_not(table, service, retries):
    start(table, service)
    while not (outcomes := table.on_deadline(table.deadline_ns())):
        pass
    assert len(sent(table)) == retries
    assert str(outcomes[0][1]).startswith("no response from 127.0.0.1:47808 within 1 s")


@pytest.mark.parametrize("ending", ["timeout", "cancelled", "answered after a retry"])
def test_late_response_never_matches_a_new_request(table, ending):
    old = start(table)
    for second in range(1, 4 if ending == "timeout" else 2 if "retry" in ending else 1):
        table.on_deadline(second * S)
    if "retry" in ending:
        assert table.receive(DEVICE, ack(old), S)
    table.cancel(old, 3 * S)
    for _ in range(2 * INVOKE_IDS):
        new = start(table, now_ns=30 * S)
        assert table.receive(DEVICE, ack(old), 30 * S) is None
        assert table.receive(DEVICE, ack(new), 30 * S) == (new, b"x")


def test_response_needs_the_same_device_and_service(table):
    routed = Address("127.0.0.1", 47808, 5, b"\1")
    transaction = start(table, address=routed)
    for other in (DEVICE, Address("127.0.0.1", 47808, 5, b"\2"), Address("127.0.0.2", 47808, 5, b"\1")):
        assert table.receive(other, ack(transaction), 0) is None
    assert (
        table.receive(routed, Apdu(Pdu.SIMPLE_ACK, Service.WRITE_PROPERTY, transaction.invoke_id), 0) is None
    )
    assert table.receive(routed, ack(transaction), 0)


@reaches("drivers.bacnet.wire.transactions.INVOKE_IDS")
def test_invoke_ids_run_out_for_one_device_and_return(table):
    for _ in range(INVOKE_IDS):
        table.cancel(start(table), 0, is_sent=False)
        table.cancel(start(table), 0)
    with pytest.raises(LinkError, match="not sent"):
        start(table)
    start(table, address=Address("127.0.0.1", 1))
    start(table, now_ns=60 * S)


@pytest.mark.parametrize(
    ("apdu", "text"),
    [
        (Apdu(Pdu.ERROR, READ, 0, b"\x91\2\x91\x28"), "write-access-denied (error class property, code 40)"),
        (Apdu(Pdu.ERROR, READ, 0, b"\x0e\x91\2\x92\2\0\x0f"), "vendor-specific or unknown error"),
        (Apdu(Pdu.ERROR, READ, 0, b"\x91\2"), "expected an error class and an error code"),
        (Apdu(Pdu.REJECT, 9), "rejected the request: unrecognized-service"),
        (Apdu(Pdu.ABORT, 4), "aborted the request: segmentation-not-supported"),
    ],
)
def test_failures_in_words(apdu, text):
    table = Transactions(first_id=0, counters=(counters := Counter()))
    start(table)
    assert text in str(table.receive(DEVICE, apdu, 0)[1])
    assert counters["errors"] == 1


@given(
    st.integers(1, 20),
    st.sampled_from([2, 7, 300]),
    st.dictionaries(st.integers(0, 30), st.sampled_from([0, 2])),
)
def test_segments_survive_loss_and_duplication(window, count, copies):
    table = Transactions(first_id=0, counters=Counter())
    data = b"".join(n.to_bytes(45) for n in range(count))
    parts = segments(start(table).invoke_id, READ, data, 50, window)
    first, size, transmitted = 0, 1, 0
    for _ in range(count + 40):  # the device sends a window, and repeats it if no acknowledgement arrives
        for part in parts[first : first + size]:
            for _ in range(copies.get(transmitted, 1)):
                if outcome := table.receive(DEVICE, part, 0):
                    assert outcome[1] == data
                    assert sent(table)[-1].sequence == (count - 1) % 256
                    return
            transmitted += 1
        for acknowledgement in sent(table):
            first, size = first + (acknowledgement.sequence + 1 - first) % 256, acknowledgement.window
    pytest.fail("the response was never completed")


def test_interrupted_segments_are_aborted_and_not_mixed_with_a_retry(table):
    table.receive(DEVICE, segments(start(table).invoke_id, READ, bytes(99), 50, 1)[0], 0)
    ((_, error),) = table.on_deadline(table.deadline_ns())
    assert "stopped after segment 1" in str(error)
    assert [apdu.type for apdu in sent(table)] == [Pdu.SEGMENT_ACK, Pdu.ABORT]


@reaches("drivers.bacnet.wire.transactions.RESPONSE_BYTES_MAX")
def test_endless_response_is_aborted(table):
    parts = segments(start(table).invoke_id, READ, bytes(RESPONSE_BYTES_MAX + 1), 1476, 16)
    ((_, error),) = filter(None, [table.receive(DEVICE, part, 0) for part in parts])
    assert error.is_too_large
    assert sent(table)[-1] == Apdu(Pdu.ABORT, AbortReason.BUFFER_OVERFLOW)


def test_router_rejections_affect_only_their_requests(table):
    small, large, elsewhere = (
        start(table, address=Address("127.0.0.1", 47808, network, b"\1"), data=bytes(size))
        for network, size in ((5, 10), (5, 900), (6, 999))
    )
    ((ended, error),) = table.rejected_by_router(DEVICE, 5, 4, 0)
    assert (ended, type(error), error.is_too_large) == (large, Aborted, True)
    ((ended, error),) = table.rejected_by_router(DEVICE, 5, 1, 0)
    assert (ended, type(error)) == (small, NoResponse)
    assert table.rejected_by_router(DEVICE, 6, 2, 0) == []
    ((ended, error),) = [outcome for second in (1, 2, 3) for outcome in table.on_deadline(second * S)]
    assert ended is elsewhere
    assert str(error).endswith("(3 attempts); the router is busy")


def test_registration_is_renewed_and_recovers():
    registration = Registration(DEVICE, 600)

    def respond(code, now_ns):
        registration.receive(BvlcMessage(Bvlc.RESULT, code.to_bytes(2)), now_ns)
        return registration.deadline_ns

    assert registration.on_deadline(0).hex() == "810500060258"
    registration.on_deadline(3 * S)
    assert "does not respond" in registration.problem
    assert (respond(0, 3 * S), registration.problem) == (33 * S, "")
    assert respond(0x60, 10 * S) == 10 * S  # the BBMD has forgotten us
    registration.on_deadline(10 * S)
    assert respond(0x30, 10 * S) == respond(0x60, 11 * S) == 13 * S
    assert "rejected the registration" in registration.problem
