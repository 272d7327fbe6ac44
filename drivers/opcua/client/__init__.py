"""The OPC UA client, on asyncua: subscriptions, history after an outage, writes and method calls.

Start with `driver`.
"""
