# The words on a tenant's sheet. To translate them, copy this file and name it in `bills: {words_file: …}`.
title: Consumption statement
date: "{day}/{month}/{year}"
decimal-mark: "."
period: Period
meter: Meter
number: No.
first: First reading
last: Last reading
ratio: CT ratio
consumption: Consumption
previous: Previous period
total: Total
by-hand: read by hand
estimate: estimated
unknown: no figure
issued: Issued on
energy: Electricity
heat: Heat
cooling: Cooling
water: Water
hot-water: Hot water
gas: Gas
other: Other meter
export: fed in
generation: generated
charge: charged
discharge: discharged
