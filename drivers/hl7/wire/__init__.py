"""HL7 v2 messages, acknowledgements and MLLP framing, without I/O.

Start with `message`.
"""
