"""Alarms according to ISA-18.2: evaluation, acknowledgement, shelving, history and notifications.

Start with `feature`, then `service`; `evaluation` has the state machine of an alarm.
"""
