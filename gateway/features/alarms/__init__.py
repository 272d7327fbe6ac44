"""Alarms according to ISA-18.2: evaluation, acknowledgement, shelving, history and notifications.

Start with `feature`, then `service`; `alarm` is the state machine of one alarm.
"""
