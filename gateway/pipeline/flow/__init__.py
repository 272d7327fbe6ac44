"""The hub: last values, scan schedule, report by exception, calculated tags and the outbox.

Start with `hub`; `uplink` is the contract of uplinks.
"""
