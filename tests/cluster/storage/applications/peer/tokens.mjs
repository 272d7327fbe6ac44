// Reads {keys, audience, check: [token], sign: {key, header, claims}} and writes what `jose` says of it.
import { readFileSync } from "node:fs";
import { SignJWT, UnsecuredJWT, createLocalJWKSet, importJWK, jwtVerify } from "jose";

const { keys, audience, check = [], sign = [] } = JSON.parse(readFileSync(0, "utf8"));
const checked = [];
for (const token of check) {
  try {
    const { payload } = await jwtVerify(token, createLocalJWKSet(keys), { audience, algorithms: ["EdDSA"] });
    checked.push({ claims: payload });
  } catch (error) {
    checked.push({ error: error.code });
  }
}
const signed = [];
for (const { key, header, claims } of sign) {
  if (header.alg === "none") {
    signed.push(new UnsecuredJWT(claims).encode());
  } else {
    signed.push(await new SignJWT(claims).setProtectedHeader(header).sign(await importJWK(key, header.alg)));
  }
}
console.log(JSON.stringify({ checked, signed }));
