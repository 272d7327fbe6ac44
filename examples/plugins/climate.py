"""A BME280 on I²C. It needs the library RPi.bme280."""

import bme280
import smbus2


def read(bus: int = 1, address: int = 0x76) -> dict[str, float]:
    with smbus2.SMBus(bus) as i2c:
        sample = bme280.sample(i2c, address, bme280.load_calibration_params(i2c, address))
    return {"temperature": sample.temperature, "pressure": sample.pressure, "humidity": sample.humidity}
