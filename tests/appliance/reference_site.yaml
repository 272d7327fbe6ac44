# Appended to the starter configuration: one small instance of each thing that needs something from the host.
http: {listen: "127.0.0.1:80"}
console: {listen: "0.0.0.0:8443"}
links:
  tcp: {driver: modbus, host: "127.0.0.1:5021", timeout: 30s}
  udp: {driver: modbus, transport: udp, host: "127.0.0.1:5021", timeout: 30s}
  serial: {driver: modbus, transport: rtu, port: /dev/ttyReference, serial: 115200-8N1, timeout: 30s}
  scada: {driver: modbus, role: server, listen: "127.0.0.1:502"}
devices:
  tcp: {link: tcp, unit: 1, tags: {level: {at: "hr:0", type: uint16, scan: 5s, write: {}}}}
  udp: {link: udp, unit: 1, tags: {level: {at: "hr:1", type: uint16, scan: 5s}}}
  serial: {link: serial, unit: 1, tags: {level: {at: "hr:2", type: uint16, scan: 5s}}}
expose:
  - {link: scada, unit: 1, points: {serial/level: {at: "hr:0", type: uint16}}}
uplinks:
  broker:
    kind: mqtt
    url: "mqtts://127.0.0.1:8883"
    username: gw
    password_file: credential:mqtt-password
    ca: /srv/tls/authority.pem
    cert: /srv/tls/client.pem
    key_file: credential:client.key
publish:
  - {match: "*/*", uplink: broker, topic: "reference/{device}/{tag}"}
commands:
  - {uplink: broker, topic: "set/{device}/{tag}", reply: "reference/reply/{device}/{tag}", rule: {ttl: 5m}}
documents:
  sources:
    inbox: {driver: folder, path: /var/lib/edge-gateway/in, settled: 100ms}
    scanner: {driver: dicom, listen: "127.0.0.1:104", title: GATEWAY, callers: {CT: [127.0.0.1]}}
  destinations:
    outbox: {driver: folder, path: /var/lib/edge-gateway/out}
  routes: [{to: outbox}]
cluster: {name: lab, member: 1, members: {1: "127.0.0.1:7400"}}
storage:
