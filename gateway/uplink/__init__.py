"""The uplinks, one package each, and the rate limiting and scheduling that they share.

Start with `mqtt`; `gateway.pipeline.flow.uplink` is the contract.
"""
