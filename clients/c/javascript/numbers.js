// JSON with exact 64-bit integers: a number where that is exact, otherwise a bigint.

export function stringify(value) {
  return JSON.stringify(value, (_, item) => {
    if (typeof item === "bigint") return JSON.rawJSON(item);
    // The exponent makes the library parse it as a double.
    return Number.isInteger(item) && !Number.isSafeInteger(item) ? JSON.rawJSON(item.toExponential()) : item;
  });
}

export function parse(text) {
  return JSON.parse(text, (_, item, { source = "" }) =>
    /^-?\d+$/.test(source) && !Number.isSafeInteger(item) ? BigInt(source) : item,
  );
}
