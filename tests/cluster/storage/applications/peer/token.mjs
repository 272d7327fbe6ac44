// Gets a token as any OAuth 2.0 client does: ADDRESS ID SECRET basic|post [SCOPE]. The secret may be wrong.
import * as oauth from "oauth4webapi";

const [address, id, secret, way, scope] = process.argv.slice(2);
const server = { issuer: address, token_endpoint: `${address}/oauth2/token` };
const client = { client_id: id };
const proof = way === "basic" ? oauth.ClientSecretBasic(secret) : oauth.ClientSecretPost(secret);
const options = { [oauth.allowInsecureRequests]: true };
try {
  const response = await oauth.clientCredentialsGrantRequest(server, client, proof, scope ? { scope } : {}, options);
  console.log(JSON.stringify(await oauth.processClientCredentialsResponse(server, client, response)));
} catch (error) {
  console.log(JSON.stringify({ error: error.error ?? error.code, status: error.status, text: error.message }));
}
