"""One-line descriptions of datagrams, for `gateway frames`."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from drivers.bacnet.wire import services
from drivers.bacnet.wire.apdu import Apdu, Pdu, decode_apdu
from drivers.bacnet.wire.frames import Address, Bvlc, BvlcMessage, NetworkMessage, decode_frame
from drivers.bacnet.wire.names import AbortReason, RejectReason, Service, Unconfirmed, name_of
from drivers.bacnet.wire.values import BitString, ObjectId, Undecodable
from gateway.core.errors import RemoteProtocolError
from gateway.core.formatting import first_few

_ITEMS_SHOWN: Final = 4
_VALUE_CHARACTERS: Final = 60


def format_frame(direction: str, datagram: bytes, peer: tuple[str, int]) -> tuple[str, str]:
    """Return the hex digits and the description of a datagram. This is a `FrameFormatter`."""
    address = Address(*peer)
    try:
        frame = decode_frame(datagram, peer)
        if isinstance(frame, BvlcMessage):
            text = f"BVLC {name_of(Bvlc, frame.function)} {frame.data[:6].hex()}"
        else:
            address = frame.source
            if direction == "sent" and frame.destination:
                address = Address(*peer, *frame.destination)
            if frame.message_type is None:
                text = _apdu(decode_apdu(frame.data))
            else:
                text = f"{name_of(NetworkMessage, frame.message_type)} {frame.data[:8].hex(' ', -2)}"
    except RemoteProtocolError as error:
        text = f"malformed: {error}"
    return datagram.hex(" "), f"{'to' if direction == 'sent' else 'from'} {address}: {text.rstrip()}"


def _apdu(apdu: Apdu) -> str:
    if apdu.type is Pdu.UNCONFIRMED:
        return f"{name_of(Unconfirmed, apdu.service)} {_unconfirmed(apdu)}"
    service = name_of(Service, apdu.service)
    match apdu.type:
        case Pdu.SEGMENT_ACK:
            text = (
                f"segment {apdu.sequence} acknowledged{', the next is missing' if apdu.is_negative else ''}"
            )
        case Pdu.REJECT:
            text = f"reject: {name_of(RejectReason, apdu.service)}"
        case Pdu.ABORT:
            text = f"abort: {name_of(AbortReason, apdu.service)}"
        case Pdu.ERROR:
            text = f"{service} failed: {services.PropertyError.decode(apdu.data)}"
        case Pdu.SIMPLE_ACK:
            text = f"{service} acknowledged"
        case _ if apdu.is_segmented:
            text = f"{service} segment {apdu.sequence}{'' if apdu.more_follows else ' (last)'}"
        case Pdu.COMPLEX_ACK:
            text = f"{service} response {_response(apdu)}"
        case _:
            text = f"{service} {_request(apdu)}"
    return f"#{apdu.invoke_id} {text}"


def _unconfirmed(apdu: Apdu) -> str:
    match apdu.service:
        case Unconfirmed.WHO_IS:
            who_is = services.WhoIs.decode(apdu.data)
            return "all devices" if who_is.low is None else f"{who_is.low} to {who_is.high}"
        case Unconfirmed.I_AM:
            i_am = services.IAm.decode(apdu.data)
            return f"device {i_am.instance}, vendor {i_am.vendor}, APDUs up to {i_am.max_apdu} bytes"
        case Unconfirmed.COV_NOTIFICATION:
            return _notification(apdu.data)
    return ""


def _request(apdu: Apdu) -> str:
    match apdu.service:
        case Service.READ_PROPERTY:
            return str(services.Reference.decode(apdu.data))
        case Service.READ_PROPERTY_MULTIPLE:
            items = [str(reference) for reference in services.decode_read_multiple(apdu.data)]
            return first_few(items, _ITEMS_SHOWN)
        case Service.WRITE_PROPERTY:
            write = services.WriteProperty.decode(apdu.data)
            return _results([(write.reference, write.value)]) + (
                f", priority {write.priority}" if write.priority else ""
            )
        case Service.SUBSCRIBE_COV:
            request = services.SubscribeCov.decode(apdu.data)
            lifetime = f"for {request.lifetime_s} s" if request.lifetime_s else "without expiry"
            return f"{request.object} {'cancelled' if request.confirmed is None else lifetime}"
        case Service.CONFIRMED_COV_NOTIFICATION:
            return _notification(apdu.data)
    return ""


def _response(apdu: Apdu) -> str:
    if apdu.service == Service.READ_PROPERTY:
        return _results([services.decode_read_ack(apdu.data)])
    if apdu.service == Service.READ_PROPERTY_MULTIPLE:
        return _results(services.decode_read_multiple_ack(apdu.data))
    return ""


def _notification(data: bytes) -> str:
    notification = services.Notification.decode(data)
    return _results([(services.Reference(notification.object, k), v) for k, v in notification.values.items()])


def _results(results: Sequence[tuple[services.Reference, services.Result]]) -> str:
    items = [f"{reference} = {_value(result)[:_VALUE_CHARACTERS]}" for reference, result in results]
    return first_few(items, _ITEMS_SHOWN)


def _value(value: services.Result) -> str:
    match value:
        case None:
            return "null"
        case float():
            return f"{value:.7g}" if type(value) is float else repr(value)
        case BitString(mask, length):
            return "".join(str(mask >> bit & 1) for bit in range(min(length, _VALUE_CHARACTERS)))
        case tuple():
            return f"{len(value)} elements"
        case Undecodable(reason):
            return reason
        case ObjectId() | services.PropertyError():
            return str(value)
    return repr(value)
