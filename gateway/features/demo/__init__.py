"""`gateway demo`: a simulated plant and an MQTT broker, with a check of the messages that reach the broker.

Start with `feature`, then `run`.
"""
