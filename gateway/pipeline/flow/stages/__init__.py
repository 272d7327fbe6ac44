"""The stages through which the hub passes a batch.

Start with `routes`. The hub lists the stages in order.
"""
