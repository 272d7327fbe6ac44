"""The OPC UA client, built on asyncua: subscriptions, history backfill after an outage, writes and method
calls.

Start with `driver`.
"""
