// Single sign-on: a confidential client over TLS, and a public client with ID tokens behind a reverse proxy.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { request as httpRequest } from "node:http";
import { join } from "node:path";

import { check, dev, until, User } from "./harness.mjs";
import { AUDIENCE, IdentityProvider, listen } from "./provider.mjs";

const SECRET = "a secret: with+signs%";
const SIGN_ON = "Continue with single sign-on";
const FORM = "Sign in to Highwater";

/** A proxy that serves a broker below `/kafka/`. */
function reverseProxy(target) {
  return listen((request, response) => {
    const { url, method, headers } = request;
    if (!url.startsWith("/kafka/")) return response.writeHead(302, { Location: "/kafka/" }).end();

    const onward = httpRequest(target + url.slice("/kafka".length), { method, headers }, (reply) =>
      reply.pipe(response.writeHead(reply.statusCode, reply.headers)),
    );
    return request.pipe(onward.on("error", () => response.destroy()));
  });
}

function follow(user, label) {
  return Promise.all([user.page.waitForNavigation(), user.click(label)]);
}

async function signOn(user, name) {
  await follow(user, SIGN_ON);
  await user.fill({ Account: name });
  await follow(user, "Enter");
}

function tokensOf(user) {
  return user.page.evaluate(() => JSON.parse(sessionStorage.getItem("highwater.oidc.tokens")));
}

/** Signs on with one parameter of the authorization request replaced, which yields a response for another attempt. */
async function signOnWith(user, parameter) {
  const requested = user.page.waitForRequest((request) => request.url().includes("/auth?"));
  await follow(user, SIGN_ON);
  const url = new URL((await requested).url());
  url.searchParams.set(parameter, "x".repeat(43));

  await user.page.goto(url.href);
  await user.fill({ Account: "carol" });
  await follow(user, "Enter");
}

/** Waits until the page has returned to the form by itself, after requests with this status. */
async function isSignedOutBy(user, status) {
  await user.page.waitForSelector("form.sign-in");
  const errors = user.errors.splice(0);
  assert(errors.length && errors.every((error) => error.includes(`status of ${status}`)), String(errors));
  assert.equal(await tokensOf(user), null);
}

await check(async () => {
  const provider = new IdentityProvider();
  await provider.start();

  const start = (mode, ...settings) => {
    const common = [
      "sasl.enabled.mechanisms=OAUTHBEARER,SCRAM-SHA-256",
      `sasl.oauthbearer.jwks.endpoint.url=${provider.issuer}/jwks`,
      `sasl.oauthbearer.expected.issuer=${provider.issuer}`,
      "sasl.oauthbearer.clock.skew.seconds=0",
      "http.console.oidc.client.id=console",
      "super.users=User:carol",
    ];
    return dev(mode, ...[...common, ...settings].flatMap((setting) => ["--set", setting]));
  };
  const platform = await start(
    "--secure",
    `sasl.oauthbearer.expected.audience=${AUDIENCE}`,
    `http.console.oidc.client.secret=${SECRET}`,
    `http.console.oidc.parameters=resource=${AUDIENCE}`,
    "http.console.oidc.scopes=kafka",
  );
  const grant_types = ["authorization_code", "refresh_token"];
  provider.register(platform.console, { client_id: "console", client_secret: SECRET, grant_types });
  platform.cli(["topic", "create", "orders"]);

  const user = await User.of({ ...platform, issuer: provider.issuer });
  const refreshes = () => provider.grants.filter((type) => type === "refresh_token").length;
  const forgetProviderSession = async () => {
    const context = user.page.browserContext();
    await context.deleteCookie(...(await context.cookies()));
  };

  return {
    async "a rejection by the provider is shown as text"() {
      await signOn(user, "");
      await user.sees(FORM, "<b>no account</b>");
      await user.inspect("sign-on");
    },

    async "a response with another state, nonce or challenge signs nobody in"() {
      await signOnWith(user, "state");
      await user.sees("This tab has not started that sign-in");
      assert.deepEqual(provider.grants, []);

      for (const [parameter, message] of Object.entries({ nonce: "wrong nonce", code_challenge: "invalid_grant" })) {
        await forgetProviderSession();
        await user.provoking(400, () => signOnWith(user, parameter));
        await user.sees(FORM, message);
        assert.equal(await tokensOf(user), null);
      }
      await forgetProviderSession();
    },

    async "the user returns to the shared address, and the token works for Connect and SQL"() {
      await user.page.goto(`${platform.console}#/topics`);
      await signOn(user, "carol");
      await user.sees("Signed in as carol", "orders");
      assert.equal(user.page.url(), `${platform.console}#/topics`);

      const policy = (await user.page.reload()).headers()["content-security-policy"];
      assert.match(policy, /connect-src 'self';.*form-action 'none'/);
      await user.sees("Signed in as carol");
      await user.open("connector-form", "PostgresConnector");
      await user.open("sql", "KSQL_PROCESSING_LOG");
    },

    async "signing out revokes the refresh token and ends the provider's session"() {
      const { refresh_token } = await tokensOf(user);
      assert(await provider.findRefreshToken(refresh_token));

      await follow(user, "Sign out");
      assert.equal(await provider.findRefreshToken(refresh_token), undefined);
      await follow(user, "Leave");
      await user.sees(FORM);

      const log = readFileSync(join(platform.dir, "broker.log"), "utf8");
      assert(!log.includes(SECRET) && !log.includes(refresh_token));
    },

    async "tokens are refreshed, and ACLs apply to their subject"() {
      platform.cli(["topic", "create", "daves"]);
      platform.cli(["acl", "create", "--principal", "dave", "--operation", "Read", "--topic", "daves"]);
      provider.seconds = 12;
      await signOn(user, "dave");
      await user.sees("Signed in as dave");
      await user.open("topics", "daves");

      await until("two refreshes", () => refreshes() >= 2);
      await user.open("topics", "daves");
      assert.doesNotMatch(await user.text(), /orders/);
    },

    async "a session outlasts an outage of the provider, and ends when the provider ends it"() {
      provider.isDown = true;
      await user.sees("The identity provider cannot be used");
      const before = await tokensOf(user);
      provider.isDown = false;
      await until("a refresh", async () => (await tokensOf(user)).refresh_token !== before.refresh_token);
      assert(user.errors.splice(0).every((error) => error.includes("status of 502")));

      const current = await provider.findRefreshToken((await tokensOf(user)).refresh_token);
      await current.destroy();
      await isSignedOutBy(user, 400);
    },

    async "a public client works behind a proxy, until its token expires"() {
      await platform.stop();
      const hidden = await start(
        "--passwords",
        "sasl.oauthbearer.expected.audience=console",
        "http.console.oidc.token=id",
      );
      const address = `${await reverseProxy(hidden.http)}/kafka/console/`;
      provider.register(address, { client_id: "console", token_endpoint_auth_method: "none" });

      const visitor = await User.of({ console: address, issuer: provider.issuer });
      await signOn(visitor, "carol");
      await visitor.sees("Signed in as carol");
      assert.equal(visitor.page.url(), address);
      await isSignedOutBy(visitor, 401);
    },
  };
});
