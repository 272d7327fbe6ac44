// The link page: live frame capture and on-demand device reads.

import { api, onLive } from "./console.js";
import { clockText } from "./texts.js";
import htmx from "./vendor/htmx.js";

/** Formats a time as "09:10:11.229" in the selected time zone. */
const formatTimestamp = (time) => clockText(Date.parse(time)).slice(0, 8) + time.slice(19, 23);

const ROWS_MAX = 200;
const CAPTURE_S = 20; // the gateway captures frames for this long after the last renewal
const link = encodeURIComponent(document.getElementById("link").dataset.link);

document.body.addEventListener("click", async ({ target }) => {
  if (!target.matches("button.read")) return;
  const { device } = target.dataset;
  const notice = document.getElementById("read");
  notice.hidden = false;
  notice.className = "notice";
  notice.textContent = `Reading ${device} …`;
  target.disabled = true;
  try {
    const { outcome, reason, took_ms: took } = await api("POST", `devices/${encodeURIComponent(device)}/read`);
    notice.textContent = outcome === "answered" ? `${device} responded in ${took} ms.` : `${device}: ${reason}`;
    if (outcome !== "answered") notice.classList.add("bad");
  } catch (error) {
    notice.textContent = error.message;
    notice.classList.add("bad");
  }
  htmx.trigger(document.body, "changed");
});

const watch = document.getElementById("watch");
if (watch) {
  const table = document.getElementById("frames");
  const rows = table.tBodies[0];
  const latency = document.getElementById("latency");
  const times = []; // response times in ms
  let since = 0;
  let renewedAt = 0;
  let sent = null;
  let isBusy = false;

  const isOn = () => watch.getAttribute("aria-pressed") === "true";

  const add = ({ number, time, way, text, hex }) => {
    const row = rows.insertRow(0);
    row.className = way === "fault" ? "bad" : "";
    const arrow = { sent: "→", received: "←", fault: "!" }[way];
    for (const [content, name] of [[formatTimestamp(time), "short soft"], [arrow, "short"], [text, "quality"], [hex, "wide hex"]]) {
      Object.assign(row.insertCell(), { textContent: content, className: name });
    }
    since = Math.max(since, number);
    const at = Date.parse(time);
    if (way === "sent") sent ??= at;
    else if (way === "received" && sent !== null) {
      times.push(at - sent);
      sent = null;
    }
    if (times.length > 100) times.shift();
    if (rows.rows.length > ROWS_MAX) rows.deleteRow(-1);
  };

  const poll = async () => {
    if (!isOn() || document.hidden || isBusy) return;
    isBusy = true;
    try {
      if (performance.now() - renewedAt > (CAPTURE_S / 2) * 1000) {
        renewedAt = performance.now();
        const capture = await api("PUT", `links/${link}/frames?for=${CAPTURE_S}s`);
        since ||= capture.last;
      }
      const response = await api("GET", `links/${link}/frames?since=${since}`);
      response.frames.forEach(add);
      const sorted = [...times].sort((a, b) => a - b);
      latency.textContent = sorted.length
        ? `Median response time: ${sorted[Math.floor(sorted.length / 2)]} ms; the slowest of the last ${sorted.length} took ${sorted.at(-1)} ms.` : "No traffic yet.";
    } catch (error) {
      latency.textContent = error.message;
    } finally {
      isBusy = false;
    }
  };

  watch.addEventListener("click", () => {
    const on = !isOn();
    watch.setAttribute("aria-pressed", on);
    watch.textContent = on ? "Stop" : "Show frames";
    table.hidden = false;
    if (on) poll();
    else api("PUT", `links/${link}/frames?for=0s`).catch(() => {});
    renewedAt = on ? renewedAt : 0;
  });
  onLive(poll);
}

// This comes last, because the import delays the rest of the module.
const find = document.getElementById("find");
if (find) {
  const { canScan, scan } = await import("./discovery.js");
  find.onclick = () => scan({ name: document.getElementById("link").dataset.link, driver: find.dataset.driver });
  canScan(find.dataset.driver).then((isSupported) => { find.hidden = !isSupported; }, () => {});
}
