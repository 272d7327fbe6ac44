"""IEC 60870-5-104 without I/O: APCI, ASDUs and the session.

Start with `session`.
"""
