// Query filters: `label("line").is(3)`, combined with `allOf`, `anyOf` and `not`.
import { labelTo } from "./entries.js";
import { Comparison } from "./generated/storage_service_pb.js";

/** Returns the comparisons for a label, or for `@key`, `@size`, `@content_type` or `@written_at`. */
export function label(name) {
  const compare = (comparison) => (value) => ({
    kind: {
      case: "label",
      value: { label: name, comparison, value: value === undefined ? undefined : labelTo(value) },
    },
  });
  return {
    is: compare(Comparison.EQUAL),
    isNot: (value) => not(compare(Comparison.EQUAL)(value)),
    below: compare(Comparison.LESS),
    atMost: compare(Comparison.LESS_OR_EQUAL),
    above: compare(Comparison.GREATER),
    atLeast: compare(Comparison.GREATER_OR_EQUAL),
    beginsWith: compare(Comparison.PREFIX),
    exists: () => compare(Comparison.EXISTS)(),
  };
}

export const allOf = (...filters) => ({ kind: { case: "all", value: { filters } } });
export const anyOf = (...filters) => ({ kind: { case: "any", value: { filters } } });
export const not = (filter) => ({ kind: { case: "not", value: filter } });
