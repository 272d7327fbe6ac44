"""`gateway documents`, and what the documents feature adds to the commands of the gateway.

Start with `queues`.
"""
