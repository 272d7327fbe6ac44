"""The CANopen protocols of CiA 301, without I/O: NMT, SDO and emergencies.

Start with `sdo_client`.
"""
