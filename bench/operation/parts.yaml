# The smallest site for each driver, uplink and service. `script/bench --only costs` runs them.
# `beside`: the part that this one is added to. `area`: a file in configs/plant/areas, without its alarms and bridges.
# `adds`: additional configuration. `command`: a `gateway` subcommand to run as a separate process.
# Each port on 127.0.0.1 is replaced with a free port.

no device:
  adds:
    version: 1
    http: {listen: "127.0.0.1:18080"}
    scan: {normal: 1s}
    journal: {unsynchronised: trust}
MQTT:
  beside: no device
  adds:
    uplinks: {broker: {kind: mqtt, url: "mqtt://127.0.0.1:18830"}}

# Drivers
Modbus:
  beside: MQTT
  area: boiler-house
  adds: &publish
    publish: [{uplink: broker, topic: "{gateway}/{device}"}]
DNP3: {beside: MQTT, area: water, adds: *publish}
IEC 104: {beside: MQTT, area: substation, adds: *publish}
IEC 61850: {beside: MQTT, area: protection, adds: *publish}
CAN with J1939: {beside: MQTT, area: generator, adds: *publish}
OPC UA: {beside: MQTT, area: sterile-services, adds: *publish}
S7: {beside: MQTT, area: medical-gases, adds: *publish}
Mitsubishi: {beside: MQTT, area: kitchen, adds: *publish}
M-Bus: {beside: MQTT, area: staff-flat, adds: *publish}
RTOS board: {beside: MQTT, area: pharmacy, adds: *publish}
MQTT devices:
  beside: MQTT
  adds:
    <<: *publish
    links: {sensors: {driver: mqtt, url: "mqtt://127.0.0.1:18831"}}
    devices:
      cold-room: {link: sensors, topic: sensors/cold-room, tags: {temperature: {at: temperature, unit: °C}}}
Sparkplug host:
  beside: MQTT
  adds:
    <<: *publish
    links: {nodes: {driver: sparkplug, url: "mqtt://127.0.0.1:18832"}}
    devices:
      edge-pump: {link: nodes, group: north, node: edge1, device: pump, tags: {speed: {at: Motor/Speed, unit: rpm}}}
HTTP polling:
  beside: MQTT
  adds:
    <<: *publish
    links: {weather: {driver: http, url: "http://127.0.0.1:18091/status.json"}}
    devices:
      roof: {link: weather, tags: {wind: {at: wind, unit: m/s}}}
SNMP:
  beside: MQTT
  adds:
    <<: *publish
    links: {ups: {driver: snmp, host: "127.0.0.1:11161"}}
    devices:
      ups: {link: ups, use: ups-mib}
text lines:
  beside: MQTT
  adds:
    <<: *publish
    links: {scale: {driver: text, host: "127.0.0.1:14001"}}
    devices:
      scale: {link: scale, tags: {weight: {type: float, unit: kg}}}
BACnet:
  beside: MQTT
  adds:
    <<: *publish
    links: {hvac: {driver: bacnet, listen: "127.0.0.1:0"}}
    devices:
      ahu: {link: hvac, instance: 1001, address: "127.0.0.1:47819", tags: {supply: {at: "AI:1", unit: °C}}}
Logix:
  beside: MQTT
  adds:
    <<: *publish
    links: {packer: {driver: logix, host: "127.0.0.1:14818"}}
    devices:
      packer: {link: packer, tags: {speed: {at: "Program:Main.Speed", type: REAL}}}
HL7 to a directory:
  beside: no device
  adds:
    documents:
      sources: {monitors: &monitors {driver: hl7, listen: "127.0.0.1:12575"}}
      destinations: {files: {driver: folder, path: "$FOLDER/files"}}
      routes: [{from: monitors, to: files}]
HL7 to FHIR:
  beside: no device
  adds:
    documents:
      sources: {monitors: *monitors}
      destinations: {records: {driver: fhir, url: "http://127.0.0.1:18090/r4"}}
      routes: [{from: monitors, to: records, map: oru-to-fhir}]
DICOM:
  beside: no device
  adds:
    documents:
      sources: {ct: {driver: dicom, listen: "127.0.0.1:11112", title: GATEWAY, callers: {CT1: [127.0.0.1]}}}
      destinations: {pacs: {driver: dicom, host: "127.0.0.1:11113", title: PACS}}
      routes: [{from: ct, to: pacs}]
tags without a device:
  beside: MQTT
  adds:
    links: {memory: {driver: memory}}
    devices: {stored: {link: memory, tags: {limit: {type: float, write: {}}}}}

# More uplinks, and servers without a client
DICOMweb server:
  beside: no device
  adds:
    documents:
      sources: {web: {driver: dicomweb, listen: "127.0.0.1:18042"}}
      destinations: {files: {driver: folder, path: "$FOLDER/files"}}
      routes: [{from: web, to: files}]
Sparkplug:
  beside: Modbus
  adds:
    uplinks: {host: {kind: sparkplug, url: "mqtt://127.0.0.1:18830", group: costs}}
    publish: [{match: "boiler-*/*", uplink: host}]
values as documents:
  beside: Modbus
  adds:
    uplinks: {results: {kind: documents}}
    publish: [{match: "boiler-1/*", uplink: results, topic: "{device}", report: {"on": scan, min: 5s}}]
    documents:
      destinations: {results-folder: {driver: folder, path: "$FOLDER/results"}}
      routes: [{from: results, to: results-folder}]
Modbus server:
  beside: Modbus
  adds:
    links: {hmi: {driver: modbus, role: server, listen: "127.0.0.1:15021"}}
    expose: [{link: hmi, unit: 1, points: {"boiler-*/flow_temp": {at: "ir:0", type: float32, stride: 2}}}]
DNP3 outstation:
  beside: Modbus
  adds:
    links: {master: {driver: dnp3, role: outstation, listen: "127.0.0.1:20001", local: 10, masters: {main: 1}}}
    expose: [{link: master, points: {"boiler-*/flow_temp": {at: "ai:0", stride: 1}}}]
IEC 104 server:
  beside: Modbus
  adds:
    links: {centre: {driver: iec104, role: server, listen: "127.0.0.1:12405"}}
    expose: [{link: centre, common_address: 1, points: {"boiler-*/flow_temp": {at: 1000, stride: 100, type: float}}}]
OPC UA server:
  beside: Modbus
  adds:
    links: {mes: {driver: opcua, role: server, listen: "127.0.0.1:14841"}}
    expose: [{link: mes, points: {"boiler-*/*": {}}}]

# Services
commands:
  beside: Modbus
  adds:
    commands: [{uplink: broker, topic: "set/{gateway}/{device}/{tag}", reply: "ack/{gateway}/{device}/{tag}"}]
history:
  beside: Modbus
  adds:
    journal: {history: {keep: 1d, max: 500MB}}
alarms:
  beside: Modbus
  adds:
    templates: {boiler: {tags: {flow_temp: {alarm: {high: 88, deadband: 1}}}}}
    alarms: {publish: [{uplink: broker, topic: "alarms/{gateway}/{device}"}]}
notifications:
  beside: alarms
  adds:
    notify: {to: {board: {mqtt: {uplink: broker, topic: "board/{gateway}"}}}}
windows and a detector:
  beside: Modbus
  adds:
    templates:
      boiler:
        tags:
          mean_temp: {expr: mean(flow_temp), every: 10s}
          unusual: {expr: outlier(pressure), learn: 1h}
bridge:
  beside: Modbus
  adds:
    links: {building: {driver: modbus, role: server, listen: "127.0.0.1:15022"}}
    bridge: [{from: boiler-1/flow_temp, to: {point: "building/ir:0", unit: 1, type: float32}}]
shadows:
  beside: Modbus
  adds:
    sync: [{match: "boiler-*/setpoint", uplink: broker, topic: "shadow/{gateway}/{device}"}]
triggered records:
  beside: Modbus
  adds:
    records: [{name: reading, trigger: boiler-1/gas, "on": change, match: [boiler-1/flow_temp, boiler-1/pressure]}]
forecasts:
  beside: history
  adds:
    analyze: {within: 30s}
console:
  beside: Modbus
  command: console
  adds:
    console: {listen: "127.0.0.1:18081"}
cluster member:
  beside: Modbus
  adds:
    cluster: {name: costs, member: 1, members: {1: "127.0.0.1:17400"}}
storage platform:
  beside: cluster member
  command: storage
  adds:
    storage: {listen: "127.0.0.1:17410"}
cache, store not reached:
  beside: Modbus
  is_apart: true                    # a cluster member has no cache
  adds:
    cache: {cluster: costs, members: {1: "127.0.0.1:17401"}}
fleet, not yet paired:
  beside: Modbus
  adds:
    fleet: {speed: 50kB}
