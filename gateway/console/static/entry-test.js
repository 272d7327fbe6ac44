// The Test button of a form, and its result.

import { adviceNodes } from "./advice.js";
import { api } from "./console.js";
import { button } from "./dialogs.js";
import { element } from "./elements.js";

const TITLES = { passed: "Test passed", failed: "Test failed", incomplete: "Test incomplete" };

function resultNodes({ outcome, summary, steps, nodes = [] }, labels) {
  const worded = (text) => adviceNodes(text, { labels });
  const mark = (ok) => (ok ? "passed" : ok === false ? "failed" : "not tried");
  return [
    element("p", { className: `notice ${outcome === "failed" ? "bad" : outcome === "passed" ? "accent" : ""}` }, element("b", {}, `${TITLES[outcome]}: `), worded(summary)),
    element("ol", { className: "steps", hidden: steps.length === 1 && summary.includes(steps[0].detail) }, steps.map(({ name, ok, detail }) => (
      element("li", { className: ok === false ? "bad" : null }, element("b", {}, name), worded(` ${mark(ok)}${detail ? `: ${detail}` : ""}`))))),
    ...nodes,
  ];
}

/**
 * Returns { button, result, clear() }. `attempt(button, work)` calls `work({ path, operations, secrets })` and shows its errors.
 * `retype(keys)` marks the secrets that must be typed again. `labels()` returns those of the fields, by key.
 * `extend(result, request)` may add steps and `nodes`.
 */
export function connectionTest(attempt, retype, labels, extend = (outcome) => outcome) {
  const result = element("div", { id: "test-result", role: "status" });
  let edits = 0;
  const clear = () => {
    edits += 1;
    result.replaceChildren();
    delete result.dataset.outcome;
  };
  const run = (send, sharesLogin = false) => ({ currentTarget }) => attempt(currentTarget, async (request) => {
    if (!send) clear();
    const before = edits;
    const outcome = await extend(await api("POST", "config/test", { ...request, send, share_login: sharesLogin }), request);
    if (edits !== before) return; // the result is for settings that the form no longer has
    result.replaceChildren(...resultNodes(outcome, labels()), outcome.can_send ? element("p", {}, button("Send a test message", run(true))) : "");
    if (outcome.can_share_login) result.append(element("p", {}, button("Log in anyway", run(false, true))));
    result.dataset.outcome = outcome.outcome;
    result.scrollIntoView({ block: "nearest" });
    retype(outcome.retype);
  });
  return { button: Object.assign(button("Test", run(false)), { id: "entry-test" }), result, clear };
}
