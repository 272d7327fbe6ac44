// JSON with exact 64-bit integers: a number where that is exact, otherwise a bigint.
import { randomUUID } from "node:crypto";

const MARK = randomUUID(); // prefix of a string that represents a number
const MARKED = new RegExp(`"${MARK}([^"]*)"`, "g");
const TOKEN = /"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.eE+-]*/g;

export function stringify(value) {
  const marked = (_, item) => {
    if (typeof item === "bigint") return MARK + item;
    // The exponent makes the library parse it as a double.
    return Number.isInteger(item) && !Number.isSafeInteger(item) ? MARK + item.toExponential() : item;
  };
  return JSON.stringify(value, marked).replace(MARKED, "$1");
}

export function parse(text) {
  const isUnsafe = (token) => /^-?\d+$/.test(token) && !Number.isSafeInteger(Number(token));
  return JSON.parse(
    text.replace(TOKEN, (token) => (isUnsafe(token) ? `"${MARK}${token}"` : token)),
    (_, item) => (typeof item === "string" && item.startsWith(MARK) ? BigInt(item.slice(MARK.length)) : item),
  );
}
