"""The DNP3 driver: master and outstation.

Start with `plugin`; `driver` is the master and `server` the outstation.
"""
