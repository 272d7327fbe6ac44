// Lists and queries, whose results are returned in pages.
import { entryOf } from "./entries.js";
import { Freshness, StorageService } from "./generated/storage_service_pb.js";
import { exact, integerTo } from "./limits.js";

export const freshness = ({ mayBeOld }) => (mayBeOld ? Freshness.MAY_BE_OLD : Freshness.NEWEST);
const rangeOf = (prefix) => ({ range: { case: "prefix", value: prefix } });

/** Returns the method and the request fields for `Client.list`. */
export function listOf(prefix = "", { keysOnly = false, ...options } = {}) {
  return [StorageService.method.list, { range: rangeOf(prefix), keysOnly, freshness: freshness(options) }];
}

/** Returns the method and the request fields for `Client.query`. */
export function queryOf(prefix = "", where = undefined, { sort = [], minRevision, pageSize } = {}) {
  const keys = [sort].flat().map((name) => ({ label: name.replace(/^-/, ""), descending: name.startsWith("-") }));
  const fields = { range: rangeOf(prefix), filter: where, sort: keys, pageSize };
  return [StorageService.method.query, { ...fields, minRevision: integerTo(minRevision, "min_revision") }];
}

export async function* entriesOf(calls, request) {
  for await (const page of pages(calls, request)) for (const entry of page.entries) yield entryOf(entry);
}

/** Reads all pages. A later page can come from a gateway that lags, so the lowest revision is returned. */
export async function listing(calls, request) {
  const entries = [];
  let lowest;
  for await (const { entries: messages, revision = 0n } of pages(calls, request)) {
    entries.push(...messages.map(entryOf));
    if (lowest === undefined || revision < lowest) lowest = revision;
  }
  return { entries, revision: exact(lowest) };
}

async function* pages(calls, [method, fields]) {
  let pageToken;
  do {
    const page = await calls.read(method, { ...fields, pageToken });
    yield page;
    pageToken = page.nextPageToken;
  } while (pageToken);
}
