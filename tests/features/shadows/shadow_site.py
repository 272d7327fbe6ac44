"""A site with a shadow."""

from __future__ import annotations

SITE = """
version: 1
gateway: {name: gw, site: north}
links: {plc: {driver: modbus, host: 127.0.0.1}}
uplinks: {cloud: {kind: mqtt, url: "mqtt://b"}}
devices:
  press:
    link: plc
    unit: 1
    tags:
      sp:   {at: "hr:1", type: uint16, unit: bar, write: {max: 200}}
      mode: {at: "hr:2", type: uint16, enum: {0: "off", 1: auto}, write: {}}
      temp: {at: "ir:1", type: uint16}
sync: [{match: "*/*", uplink: cloud, topic: "plant/{device}/shadow", within: 30s, both_changed: RULE}]
"""
