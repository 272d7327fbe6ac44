# Chosen values, encoded as the map's sources describe.
extends: deepsea-gencomm
tags:
  mode: {functions: [3], address: 772, words: "0002", value: 2}
  run: {value: true}  # from the engine's speed
  alarm-emergency-stop: {functions: [3], address: 39425, words: "1314", value: 1}
  alarm-low-oil-pressure: {value: 3}
  alarm-high-coolant-temperature: {value: 1}
  alarm-low-coolant-temperature: {value: 4}
  alarm-under-speed: {functions: [3], address: 39426, words: "211F", value: 2}
  alarm-over-speed: {value: 1}
  alarm-under-frequency: {value: 1}
  alarm-over-frequency: {value: 15}
  alarm-low-voltage: {functions: [3], address: 39427, words: "1401", value: 1}
  alarm-high-voltage: {value: 4}
  alarm-low-battery-voltage: {value: 0}
  alarm-high-battery-voltage: {value: 1}
  alarm-charging-failure: {functions: [3], address: 39428, words: "1321", value: 1}
  alarm-start-failure: {value: 3}
  alarm-stop-failure: {value: 2}
  alarm-breaker-failure: {value: 1}
