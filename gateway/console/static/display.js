// Opens the console on a display. The token is in the URL fragment, which browsers do not send, so it appears in no log.

const statusLine = document.getElementById("display");
const token = location.hash.slice(1);
const RETRY_MS = 5000;

async function open() {
  try {
    const response = await fetch("display", { method: "POST", body: new URLSearchParams({ token }) });
    if (response.ok) {
      const page = new URLSearchParams(location.search).get("page") || "";
      location.replace(`./${page.replace(/^[/\\]+/, "")}`); // the ./ prefix prevents a redirect to another site
      return;
    }
    const problem = await response.json();
    statusLine.textContent = `This display cannot log in: ${problem.detail || problem.title}`;
    if (response.status !== 503 && response.status !== 429) return;
  } catch {
    statusLine.textContent = "The console is not responding. Retrying …";
  }
  setTimeout(open, RETRY_MS); // a display is unattended, so retry automatically
}

if (token) {
  history.replaceState(null, "", location.pathname + location.search);
  open();
} else {
  statusLine.textContent = "This URL has no token. A display URL ends with #gwt_…";
}
