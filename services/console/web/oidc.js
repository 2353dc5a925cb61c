// Single sign-on by OpenID Connect: the authorization code flow with PKCE. The broker makes the calls to the provider.

import { ApiError, call, setCredentials, setRenewal } from "./api.js";

/** What ties the provider's response to this tab, while the user is at the provider. */
const ATTEMPT = "highwater.oidc.attempt";
const TOKENS = "highwater.oidc.tokens";
/** The part of a token's lifetime after which the next request renews it. */
const RENEWAL_AGE = 0.75;
const RETRY_MS = 2000;

/** @typedef {{id_token: string, refresh_token: string | null, renew_at: number, expires_at: number}} Tokens */

/**
 * The refresh in progress. A provider may end the session if it gets one refresh token twice.
 * @type {Promise<void> | null}
 */
let refreshing = null;

/** Leaves for the provider's page. */
export async function beginSignOn() {
  if (!isSecureContext) throw new Error("Single sign-on needs https.");

  const attempt = { state: randomText(), nonce: randomText(), verifier: randomText(), page: location.hash };
  const digest = await crypto.subtle.digest("SHA-256", new TextEncoder().encode(attempt.verifier));
  const challenge = toBase64Url(new Uint8Array(digest));
  const { url } = await step("begin", { state: attempt.state, nonce: attempt.nonce, challenge });

  sessionStorage.setItem(ATTEMPT, JSON.stringify(attempt));
  location.assign(url);
}

/** Takes the provider's response from the address. Returns whether there was one. */
export async function finishSignOn() {
  const response = new URLSearchParams(location.search);
  if (!response.has("code") && !response.has("error")) return false;

  const attempt = stored(ATTEMPT);
  sessionStorage.removeItem(ATTEMPT);
  history.replaceState(null, "", ownAddress() + (attempt?.page ?? ""));

  if (!attempt || attempt.state !== response.get("state")) throw new Error("This tab has not started that sign-in.");
  if (response.has("error")) {
    const reason = response.get("error_description") ?? response.get("error");
    throw new Error(`The identity provider has rejected the sign-in: ${reason}`);
  }

  const { verifier, nonce } = attempt;
  keep(await step("redeem", { code: response.get("code"), issuer: response.get("iss"), verifier, nonce }));
  return true;
}

/** Forgets all credentials of this tab. */
export function forgetSession() {
  sessionStorage.removeItem(TOKENS);
  setCredentials(null);
}

/** Forgets the credentials, and ends the session at the provider if they are from there. */
export async function signOut() {
  const tokens = stored(TOKENS);
  forgetSession();

  // The tab is signed out even while the provider is down.
  const ended = tokens && (await step("end", tokens).catch(() => null));
  if (ended?.url) location.assign(ended.url);
  else location.reload();
}

async function maybeRefresh() {
  const tokens = stored(TOKENS);
  if (!tokens?.refresh_token || Date.now() < tokens.renew_at) return;

  refreshing ??= refresh(tokens).finally(() => {
    refreshing = null;
  });
  await refreshing;
}

/** @param {Tokens} tokens */
async function refresh(tokens) {
  const outcome = await step("refresh", { refresh_token: tokens.refresh_token }).catch((error) => error);
  const hasSignedOut = !stored(TOKENS);
  if (hasSignedOut) return;

  if (!(outcome instanceof Error)) {
    keep(outcome, tokens);
  } else if (outcome instanceof ApiError && outcome.status === 400) {
    dispatchEvent(new Event("unauthenticated"));
    throw new ApiError(401, outcome.message);
  } else if (Date.now() + RETRY_MS < tokens.expires_at) {
    sessionStorage.setItem(TOKENS, JSON.stringify({ ...tokens, renew_at: Date.now() + RETRY_MS }));
  } else {
    // Sending the expired token would end a session that can go on after the outage.
    throw outcome;
  }
}

/**
 * @param {{bearer: string, valid_ms: number, id_token: string | null, refresh_token: string | null}} granted
 * @param {Tokens} [previous]
 */
function keep(granted, previous) {
  const tokens = {
    id_token: granted.id_token ?? previous?.id_token,
    refresh_token: granted.refresh_token ?? previous?.refresh_token,
    renew_at: Date.now() + Math.max(granted.valid_ms * RENEWAL_AGE, RETRY_MS),
    expires_at: Date.now() + granted.valid_ms,
  };
  sessionStorage.setItem(TOKENS, JSON.stringify(tokens));
  setCredentials(`Bearer ${granted.bearer}`);
}

/**
 * @param {string} name
 * @param {object} fields
 */
function step(name, fields) {
  return call("POST", "oidc", { body: { step: name, redirect_uri: ownAddress(), ...fields } });
}

/** The console's address as the browser has it, so with the host and the prefix of a reverse proxy. */
function ownAddress() {
  return new URL(".", location.href).href;
}

/** @param {string} key */
function stored(key) {
  return JSON.parse(sessionStorage.getItem(key) ?? "null");
}

function randomText() {
  return toBase64Url(crypto.getRandomValues(new Uint8Array(32)));
}

/** @param {Uint8Array} bytes */
function toBase64Url(bytes) {
  const text = btoa(String.fromCharCode(...bytes));
  return text.replaceAll("+", "-").replaceAll("/", "_").replaceAll("=", "");
}

setRenewal(maybeRefresh);
