// Returns the dcmjs-dimse options for mutual TLS. `files` has the paths ca, cert and key. Without it, TLS is off.
const { readFileSync } = require("fs");

exports.securityOptions = (files) => {
  if (!files) return {};
  const [ca, cert, key] = [files.ca, files.cert, files.key].map((path) => readFileSync(path));
  return { securityOptions: { ca, cert, key, requestCert: true, rejectUnauthorized: true } };
};
