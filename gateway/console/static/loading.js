// Disables buttons and forms until the page's modules have run. A click would do nothing before that, and the browser would
// submit a form by itself, with its fields in the URL. This is not a module, so that it runs before the page is shown.

{
  const root = document.documentElement;
  const loading = new AbortController();
  const options = { capture: true, signal: loading.signal };
  const edited = new Set();
  const block = (event) => {
    event.preventDefault();
    event.stopImmediatePropagation();
  };

  root.setAttribute("aria-disabled", "true");
  addEventListener("submit", block, options);
  addEventListener("click", (event) => event.target.closest("button") && block(event), options);
  addEventListener("input", ({ target }) => edited.add(target), options);
  document.addEventListener("DOMContentLoaded", () => {
    loading.abort();
    root.removeAttribute("aria-disabled");
    for (const field of edited) for (const type of ["input", "change"]) field.dispatchEvent(new Event(type, { bubbles: true }));
  });
}
