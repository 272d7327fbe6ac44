"""`gateway documents`, and the documents feature's additions to other gateway commands.

Start with `queues`.
"""
