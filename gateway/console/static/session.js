// The session of who looks: tells the gateway that somebody is there, and asks for the password once it is locked.
// Whatever was typed in the page stays.

const INPUT_EVERY_MS = 20000; // so often the gateway is told at most
const body = document.body;
const base = new URL(body.dataset.base || "./", location.href);
let told = -Infinity;
let asking; // while the password is asked for: settled once somebody is logged in again

function tell() {
  if (asking || performance.now() - told < INPUT_EVERY_MS) return;
  told = performance.now();
  const headers = { "X-CSRF-Token": body.dataset.csrf };
  fetch(new URL("api/v1/session/activity", base), { method: "POST", headers, keepalive: true }).catch(() => { told = -Infinity; });
}

function use({ csrf }) {
  body.dataset.csrf = csrf;
  body.setAttribute("hx-headers", JSON.stringify({ "X-CSRF-Token": csrf }));
}

/** Asks the console: who is logged in now, or with `fields` whether the password is right. */
async function ask(fields) {
  const options = { headers: { Accept: "application/json" } };
  if (fields) Object.assign(options, { method: "POST", body: new URLSearchParams(fields) });
  const response = await fetch(new URL("login", base), options);
  const found = await response.json();
  if (!response.ok) throw Object.assign(new Error(found.detail || found.title), { status: response.status });
  return found;
}

/** Settles once the user of this page is logged in. Asks for the password where that is needed. */
export function renew() {
  asking ??= goOn().finally(() => { asking = undefined; });
  return asking;
}

async function goOn() {
  const name = body.dataset.user;
  const current = async () => {
    const found = await ask();
    if (found.name !== name) location.reload(); // somebody else has logged in in another tab
    use(found);
  };
  try {
    await current();
    return;
  } catch (error) {
    if (error.status !== 401) throw error;
  }
  if (body.dataset.kind !== "session") {
    location.reload(); // a display, or somebody whom a proxy names: there is no password to ask for
    return;
  }
  const dialog = document.createElement("dialog");
  dialog.className = "locked";
  dialog.setAttribute("aria-label", "Locked");
  dialog.innerHTML = `<form class="login">
    <h1></h1><p>This page is locked. It goes on where you were.</p><p class="notice bad" role="alert" hidden></p>
    <p class="notice bad if-horn-sounding">An alarm is not acknowledged. Enter your password to see it.</p>
    <p class="notice uncertain if-horn-offline">New alarms cannot sound: the session has ended, or the gateway does not answer.</p>
    <p class="notice uncertain if-horn-blocked">The browser blocks the horn. Click on this page to allow sound.</p>
    <input name="name" autocomplete="username" hidden>
    <label>Password <input name="password" type="password" autocomplete="current-password" required autofocus></label>
    <button class="main">Go on</button> <a class="hint" href="${new URL("login", base)}">I am somebody else</a></form>`;
  dialog.querySelector("h1").textContent = name;
  dialog.querySelector("[name=name]").value = name;
  dialog.addEventListener("cancel", (event) => event.preventDefault());
  const form = dialog.querySelector("form");
  await new Promise((done) => {
    const look = () => { if (!document.hidden) current().then(done, () => {}); }; // another tab may have been first
    document.addEventListener("visibilitychange", look);
    form.addEventListener("submit", async (event) => {
      event.preventDefault();
      const notice = form.querySelector(".notice");
      const button = form.querySelector("button");
      button.disabled = true;
      try {
        use(await ask(new FormData(form)));
        done();
      } catch (error) {
        notice.textContent = error.status ? error.message : "The console does not answer";
        notice.hidden = false;
        form.password.select();
      }
      button.disabled = false;
    });
    body.append(dialog);
    dialog.showModal();
  });
  dialog.remove();
}

if (body.dataset.csrf) {
  for (const kind of ["pointerdown", "keydown", "wheel", "touchstart"]) addEventListener(kind, tell, { capture: true, passive: true });
}
