"""Sends alarms by mail, webhook and MQTT, and retries until they are accepted.

Start with `service`.
"""
