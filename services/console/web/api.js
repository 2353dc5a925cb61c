// Requests to the broker. Credentials travel in a header and never in a cookie, so no other site can use them.

import { parseExact } from "./format.js";

const CREDENTIALS = "highwater.credentials";

let maybeRenew = async () => {};

export class ApiError extends Error {
  /**
   * @param {number} status
   * @param {string} message
   */
  constructor(status, message) {
    super(message);
    this.status = status;
  }
}

/**
 * Keeps the value of the `Authorization` header until the tab is closed.
 * @param {string | null} value
 */
export function setCredentials(value) {
  if (value === null) sessionStorage.removeItem(CREDENTIALS);
  else sessionStorage.setItem(CREDENTIALS, value);
}

/**
 * Sets what runs before each request, to replace credentials that are about to expire.
 * @param {() => Promise<void>} renewal
 */
export function setRenewal(renewal) {
  maybeRenew = renewal;
}

export function hasCredentials() {
  return sessionStorage.getItem(CREDENTIALS) !== null;
}

/**
 * Calls a route of the console.
 * @param {string} method
 * @param {string} route
 * @param {{name?: string, body?: unknown, signal?: AbortSignal}} [options]
 * @returns {Promise<any>}
 */
export async function call(method, route, options) {
  const text = await callForText(method, route, options);
  return text ? JSON.parse(text) : null;
}

/**
 * The same without parsing the response, which would round its large numbers.
 * @param {string} method
 * @param {string} route
 * @param {Parameters<typeof call>[2]} [options]
 */
export async function callForText(method, route, { name, body, signal } = {}) {
  const query = name === undefined ? "" : `?name=${encodeURIComponent(name)}`;
  return (await send(method, route + query, body, signal)).text();
}

/**
 * Whether the user may perform each operation on a topic, or on the reserved name of a connector or a query. The list is
 * empty if the broker cannot say. It only decides what a page offers.
 * @param {[operation: string, name: string][]} checks
 * @returns {Promise<boolean[]>}
 */
export function allowed(checks) {
  return call("POST", "permissions", { body: checks }).catch(() => []);
}

/**
 * @param {string} route
 * @param {string} [name]
 */
export function get(route, name) {
  return call("GET", route, { name });
}

/**
 * Calls the REST proxy, the registry or Connect.
 * @param {"rest" | "registry" | "connect"} service
 * @param {string} method
 * @param {string} target
 * @param {unknown} [body]
 */
export function forward(service, method, target, body) {
  return call("POST", service, { body: { method, target, body: JSON.stringify(body) } });
}

/**
 * A tag for paths, which encodes each value as one segment.
 * @param {TemplateStringsArray} parts
 * @param {...(string | number)} values
 */
export function path(parts, ...values) {
  return String.raw(parts, ...values.map(encodeURIComponent));
}

/**
 * The values of a streamed response, one in each line. A value that is an error is thrown.
 * @param {string} route
 * @param {unknown} body
 * @param {AbortSignal} [signal]
 * @returns {AsyncGenerator<any>}
 */
export async function* stream(route, body, signal) {
  for await (const text of lines(route, body, signal)) yield parseLine(text);
}

/**
 * The same without parsing the lines.
 * @param {string} route
 * @param {unknown} body
 * @param {AbortSignal} [signal]
 * @returns {AsyncGenerator<string>}
 */
export async function* lines(route, body, signal) {
  const reader = (await send("POST", route, body, signal)).body?.pipeThrough(new TextDecoderStream()).getReader();
  const read = () =>
    reader?.read().catch(() => {
      throw new ApiError(0, "The connection to the broker was lost.");
    });

  try {
    let rest = "";
    for (let chunk = await read(); chunk?.value !== undefined; chunk = await read()) {
      const texts = (rest + chunk.value).split("\n");
      rest = texts.pop() ?? "";
      yield* texts.filter(Boolean);
    }
  } finally {
    // A caller that has seen enough ends the request.
    reader?.cancel().catch(() => {});
  }
}

/**
 * The value in a line of a streamed response. One that is an error is thrown.
 * @param {string} text
 */
export function parseLine(text) {
  const value = parseExact(text);
  if (value.error_code) throw new ApiError(value.error_code, value.message);
  return value;
}

/** @param {unknown} error */
export function messageOf(error) {
  return error instanceof Error ? error.message : String(error);
}

/**
 * @param {string} method
 * @param {string} route
 * @param {unknown} body
 * @param {AbortSignal} [signal]
 */
async function send(method, route, body, signal) {
  if (route !== "oidc" && route !== "about") await maybeRenew();

  const headers = new Headers({ "X-Requested-With": "console", "Content-Type": "application/json" });
  const credentials = sessionStorage.getItem(CREDENTIALS);
  if (credentials) headers.set("Authorization", credentials);
  const response = await fetch(`api/${route}`, { method, headers, signal, body: JSON.stringify(body) }).catch(() => {
    throw new ApiError(0, "The broker does not respond.");
  });
  if (response.ok) return response;
  const failure = await response.json().catch(() => ({}));
  if (response.status === 401) dispatchEvent(new Event("unauthenticated"));
  throw new ApiError(response.status, failure.message ?? `The request has failed with status ${response.status}.`);
}
