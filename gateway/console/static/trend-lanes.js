// Divides a trend into lanes that share its time axis: one for each unit, and a strip for each switch or enumeration.

const PADDING = 0.08; // of a lane's range, above and below the values

/**
 * Returns the lanes for `lines`, the descriptions of the series: { name, unit, type, labels }.
 * A lane is { title, numbers, isStrip }, where `numbers` are the indexes of its series. Text has no lane.
 */
export function groupLanes(lines) {
  const byUnit = new Map();
  const strips = [];
  lines.forEach((line, number) => {
    if (line.type === "bool" || line.labels) strips.push({ title: "", numbers: [number], isStrip: true });
    else if (!["string", "bytes", "structure"].includes(line.type)) byUnit.set(line.unit, [...(byUnit.get(line.unit) ?? []), number]);
  });
  return [...[...byUnit].map(([title, numbers]) => ({ title, numbers, isStrip: false })), ...strips];
}

/** Returns the height in px that the lanes need to be readable. `em` is the size of their type. */
export const neededHeight = (lanes, em) => lanes.reduce((sum, lane) => sum + (lane.isStrip ? 3.6 : 7) * em, 0);

/** Sets the `top` and `height` of each lane, below a `heading` for its title. Strips have a fixed height if there is room. */
export function placeLanes(lanes, top, height, em) {
  const strips = lanes.filter((lane) => lane.isStrip).length;
  const stripHeight = strips === lanes.length ? height / strips : 3.6 * em * Math.min(1, height / neededHeight(lanes, em));
  const laneHeight = (height - strips * stripHeight) / (lanes.length - strips);
  for (const lane of lanes) {
    const whole = lane.isStrip ? stripHeight : laneHeight;
    const heading = Math.min(lane.title || lanes.length > 1 ? 1.8 * em : 0.6 * em, whole / 2);
    Object.assign(lane, { heading, top: top + heading, height: whole - heading });
    top += whole;
  }
}

/** Sets the `low`, `high` and `ticks` of a lane, so that it shows its limits and its values between `begin` and `end`. */
export function scaleLane(lane, { from, step, series }, [begin, end], tickCount) {
  let [low, high] = [Infinity, -Infinity];
  const include = (value) => {
    low = Math.min(low, Number(value));
    high = Math.max(high, Number(value));
  };
  for (const number of lane.numbers) {
    const line = series[number];
    line.low?.forEach((value, index) => {
      const at = from + index * step;
      if (value === null || at + step < begin || at > end) return;
      include(value);
      include(line.high[index]);
    });
  }
  for (const limit of lane.limits) include(limit.value);
  if (low > high) {
    Object.assign(lane, { low: 0, high: 1, ticks: [] });
    return;
  }
  const size = Math.max(Math.abs(low), Math.abs(high));
  const padding = low === high ? size * 0.05 || 1 : Math.max((high - low) * PADDING, size * 1e-13);
  Object.assign(lane, { low: low - padding, high: high + padding });
  const ticks = ticksOf(lane.low, lane.high, tickCount, lane.isInteger);
  lane.ticks = ticks.length > 1 ? ticks : ticksOf(lane.low, lane.high, tickCount * 2, lane.isInteger); // one label gives no scale
}

/** Returns about `count` round values from `low` to `high`, as { value, text }. All texts have the same number of digits. */
export function ticksOf(low, high, count, isInteger = false) {
  const rough = high / count - low / count;
  let exponent = Math.floor(Math.log10(rough));
  let factor = [1, 2, 5, 10].find((candidate) => candidate * 10 ** exponent >= rough * 0.8) ?? 10;
  if (factor === 10) [factor, exponent] = [1, exponent + 1];
  if (isInteger && exponent < 0) [factor, exponent] = [1, 0];
  const step = Number(`${factor}e${exponent}`);
  const size = Math.max(Math.abs(low), Math.abs(high));
  const format = (value) => {
    if (size >= 1e-4 && size < 1e12) return value.toFixed(Math.max(0, -exponent));
    return value === 0 ? "0" : value.toExponential(Math.min(15, Math.max(0, Math.floor(Math.log10(size)) - exponent)));
  };
  const first = Math.ceil(low / step);
  return Array.from({ length: Math.min(Math.floor(high / step) - first + 1, 20) }, (_, index) => (first + index) * step)
    .map((value) => ({ value, text: format(value) }));
}
