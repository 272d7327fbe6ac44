// Leads from the page of a tag, link, server or uplink that was renamed on it to its new address.

const SECTIONS = { tags: "devices", links: "links", servers: "links", uplinks: "uplinks" };
const root = new URL(document.body.dataset.base, location.href);
const keyOf = (pathname) => `renamed ${pathname}`;

/** Remembers the address that this page will have once the entry at `path` has the path `savedPath`. */
export function noteRename(path, savedPath) {
  const known = sessionStorage.getItem(keyOf(location.pathname)) ?? location.pathname;
  const [page, ...names] = known.slice(root.pathname.length).split("/").map(decodeURIComponent);
  const index = { 2: 0, 4: 1 }[path.length];
  if (SECTIONS[page] !== path[0] || path[1] !== names[0] || path.at(-1) !== names[index] || savedPath.at(-1) === names[index]) return;
  const renamed = root.pathname + [page, ...names.with(index, savedPath.at(-1))].map(encodeURIComponent).join("/");
  sessionStorage.setItem(keyOf(location.pathname), renamed);
  sessionStorage.setItem(keyOf(renamed), location.pathname); // for a rollback
}

function follow() {
  const renamed = sessionStorage.getItem(keyOf(location.pathname));
  if (!renamed) return;
  sessionStorage.removeItem(keyOf(location.pathname));
  location.replace(renamed);
}

if (document.querySelector("[data-status='404']")) follow();
document.body.addEventListener("htmx:responseError", ({ detail: { xhr } }) => xhr.status === 404 && new URL(xhr.responseURL).pathname === location.pathname && follow());
