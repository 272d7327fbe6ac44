"""The modality worklist, which is filled from orders.

Start with `store`; `match` evaluates a query.
"""
