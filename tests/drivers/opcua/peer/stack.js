// node-opcua without its self-test, which takes seconds to generate a 4096-bit key and at most logs a warning.
require("node-opcua-secure-channel/dist/source/verify_pcks1.js").testRSAPKCS1V15_EncryptDecrypt = () => {};

module.exports = require("node-opcua");
