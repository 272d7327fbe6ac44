"""The HL7 v2 driver: a source and a destination of documents over MLLP.

Start with `plugin`; `receiver` is the source and `destination` the sender.
"""
