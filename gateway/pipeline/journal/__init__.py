"""The durable log of values, with a cursor for each consumer, and the history that is read from it.

Start with `journal`; `queries.historian` answers queries.
"""
