// SPDX-License-Identifier: Apache-2.0
// Runs oidc-provider on loopback: provider.mjs PORT REDIRECT_URI SECONDS_OF_ID_TOKENS. Any password passes; only ann is in the group ops.
import Provider from "oidc-provider";

const [port, redirect, seconds] = process.argv.slice(2);
const provider = new Provider(`http://localhost:${port}`, {
	clients: [
		{ client_id: "thebes", client_secret: "a secret: +%&", redirect_uris: [redirect] },
		{ client_id: "thebes-cli", token_endpoint_auth_method: "none", response_types: [], grant_types: ["urn:ietf:params:oauth:grant-type:device_code", "refresh_token"] },
	],
	claims: { openid: ["sub"], profile: ["groups"], email: ["email"] },
	conformIdTokenClaims: false,
	pkce: { required: () => true },
	features: { deviceFlow: { enabled: true }, revocation: { enabled: true } },
	ttl: { IdToken: Number(seconds) },
	findAccount: (_, sub) => ({ accountId: sub, claims: () => ({ sub, groups: sub === "ann" ? ["ops"] : [] }) }),
});
provider.use(async (context, next) => {
	await next();
	// Its pages would load a font from another host.
	if (typeof context.body === "string") context.body = context.body.replace(/@import url\([^)]*\);/g, "");
	if (context.body?.device_code) context.body.interval = 1;
});
provider.listen(Number(port), "127.0.0.1", () => console.log("listening"));
