"""Requests that the gateway's servers answer, but that its client never sends."""

import struct

from drivers.modbus.wire.pdu import FunctionCode
from drivers.modbus.wire.pdu_files import REFERENCE_TYPE

SUB_REQUEST = struct.Struct(">BHHH")


def read_exception_status():
    return bytes((FunctionCode.READ_EXCEPTION_STATUS,))


def return_query_data(data):
    return bytes((FunctionCode.DIAGNOSTICS, 0, 0)) + data


def diagnostic(sub_function):
    return struct.pack(">BHH", FunctionCode.DIAGNOSTICS, sub_function, 0)


def get_comm_event_counter():
    return bytes((FunctionCode.GET_COMM_EVENT_COUNTER,))


def get_comm_event_log():
    return bytes((FunctionCode.GET_COMM_EVENT_LOG,))


def read_file_record(spans):
    body = b"".join(SUB_REQUEST.pack(REFERENCE_TYPE, *span) for span in spans)
    return bytes((FunctionCode.READ_FILE_RECORD, len(body))) + body


def write_file_record(records):
    body = b"".join(
        SUB_REQUEST.pack(REFERENCE_TYPE, file, record, len(data) // 2) + data
        for file, record, data in records
    )
    return bytes((FunctionCode.WRITE_FILE_RECORD, len(body))) + body


def read_fifo_queue(address):
    return struct.pack(">BH", FunctionCode.READ_FIFO_QUEUE, address)
