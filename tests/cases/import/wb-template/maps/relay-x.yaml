# Imported from the wb-mqtt-serial file input.json. Save it in maps/, then reference it with `use: relay-x`.
map:
  driver: modbus
  maker: unknown
  model: Relay module X
  sources: [{title: the wb-mqtt-serial file input.json, address: "imported; enter the original location here"}]
  checked: one source

template:
  max_registers: 10
  tags:
    K1:             {at: "co:0", write: {queue: every}}
    supply-voltage: {at: "ir:121", type: uint16, scale: 0.001, invalid: [65535], unit: V}  # Supply voltage
    Brightness:     {at: "hr:2", type: uint16, write: {min: 0, max: 100}}
