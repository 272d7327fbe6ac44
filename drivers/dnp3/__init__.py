"""The DNP3 driver: master and outstation.

Start with `plugin`; `polling.driver` is the master and `serving.server` the outstation.
"""
