// Clocks and timeouts.
import { uptime } from "node:os";

const DELAY_MAX_MS = 2 ** 31 - 1; // Node.js would run a longer timer at once
const UPTIME_STEP_MS = 10;
const uptimeAheadMs = () => (process.platform === "linux" ? uptime() * 1000 - performance.now() : 0);
let firstAheadMs;
let suspendedMs = 0;

/** A monotonic time that includes suspends of the machine, which `performance.now` omits on Linux. */
export function nowMs() {
  const aheadMs = uptimeAheadMs();
  firstAheadMs ??= aheadMs;
  suspendedMs = Math.max(suspendedMs, aheadMs - firstAheadMs - UPTIME_STEP_MS);
  return performance.now() + suspendedMs;
}

/** Like `setTimeout`, but accepts any delay. */
export const after = (delayMs, callback) => setTimeout(callback, Math.min(delayMs, DELAY_MAX_MS));

/** Resolves to whether `promise` was fulfilled within `withinMs`. Throws if it was rejected. */
export function resolvesWithin(promise, withinMs) {
  let timer;
  const timeout = new Promise((resolve) => (timer = after(withinMs, () => resolve(false))));
  return Promise.race([promise.then(() => true), timeout]).finally(() => clearTimeout(timer));
}
