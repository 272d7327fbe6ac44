# Kitchen: a conveyor dishwasher, controlled by a Mitsubishi FX5U.
links:
  dishwasher: {driver: slmp, host: "127.0.0.1:15010", series: iq-f}

devices:
  dishwasher:
    link: dishwasher
    tags:
      rinse_temp:  {at: D100, type: INT, scale: 0.1, unit: °C, range: [80, 88], description: Water in the final rinse}
      conveyor:    {at: D101.A, description: The conveyor is running}
      door_closed: {at: X17, description: The service door is closed}
