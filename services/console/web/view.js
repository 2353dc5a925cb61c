// One visit of one address: its parameters, its data and its part of the document.

import { ApiError, messageOf, path } from "./api.js";
import { h, patch } from "./dom.js";
import { clock } from "./time.js";

/** @import { Child } from "./dom.js" */

/**
 * @typedef {object} Session
 * @property {string} user
 * @property {string} address
 * @property {string} cluster_id
 * @property {string} version
 * @property {string[]} operations What the user may do to the cluster.
 * @property {string[]} connector_operations What the user may do to at least one connector.
 * @property {boolean} has_authorizer
 * @property {boolean} is_read_only
 * @property {boolean} has_connect
 * @property {boolean} has_sql
 */

/** The pause between two refreshes. With `OVERDUE_MS`, it is how soon a page that cannot be refreshed says so. */
const REFRESH_MS = 2000;
const OVERDUE_MS = 3000;
const NO_RESPONSE = "There is no response yet.";

export class View {
  /** @type {() => Child} */
  #render = () => h("p", { class: "loading" }, this.#isOverdue ? `Loading… ${NO_RESPONSE}` : "Loading…");
  #isOverdue = false;
  /** @type {(() => Promise<void>)[]} */
  #loaders = [];
  #loadedAt = Date.now();
  #problem = "";
  #isUpdateDue = false;
  /** @type {Promise<unknown>} */
  #last = Promise.resolve();
  /** Called when a dialog has changed something, for data that is not refreshed by itself. */
  onchange = () => {};

  /**
   * @param {Element} root
   * @param {Session} session
   * @param {URLSearchParams} params
   * @param {AbortSignal} signal Aborts when the user leaves.
   */
  constructor(root, session, params, signal) {
    this.root = root;
    this.session = session;
    this.params = params;
    this.signal = signal;
    this.#scheduleRefresh();
    setTimeout(() => {
      this.#isOverdue = true;
      if (root.querySelector(".loading")) this.update();
    }, OVERDUE_MS);
  }

  /** @param {string} name */
  param(name) {
    return this.params.get(name) ?? "";
  }

  /**
   * Changes parameters of the address. An empty value removes one.
   * @param {Record<string, string>} changes
   */
  set(changes) {
    for (const [name, value] of Object.entries(changes)) {
      if (value) this.params.set(name, value);
      else this.params.delete(name);
    }
    const query = this.params.size ? `?${this.params}` : "";
    if (!this.signal.aborted) history.replaceState(null, "", (location.hash.split("?")[0] || "#/") + query);
    this.update();
  }

  /**
   * Whether to offer a change that needs an operation on the cluster, or one of a resource's `operations`.
   * @param {string} operation
   * @param {string[]} [operations]
   */
  may(operation, operations = this.session.operations) {
    return !this.session.is_read_only && operations.includes(operation);
  }

  /**
   * A path of the REST proxy's v3 API.
   * @param {string} below
   */
  v3(below) {
    return path`/v3/clusters/${this.session.cluster_id}` + below;
  }

  /**
   * Loads data now, and again at every refresh.
   * @template T
   * @param {() => Promise<T>} load
   * @returns {Promise<{data: T}>}
   */
  async poll(load) {
    const resource = { data: await load() };
    this.#loaders.push(async () => void (resource.data = await load()));
    return resource;
  }

  /**
   * Like `poll`, for data that the page does not wait for. A denial is no problem, and ends the requests.
   * @template T
   * @param {() => Promise<T>} load
   * @param {{isOnce?: boolean}} [options]
   */
  watch(load, { isOnce = false } = {}) {
    /** @type {{data?: T, problem?: string}} */
    const resource = {};
    const report = (/** @type {T | undefined} */ data, /** @type {string | undefined} */ problem) => {
      Object.assign(resource, { data, problem });
      this.update();
    };

    const attempt = async () => {
      const overdue = setTimeout(() => report(resource.data, NO_RESPONSE), OVERDUE_MS);
      try {
        report(await load(), undefined);
      } catch (error) {
        if (!isOnce && error instanceof ApiError && error.status === 403) return report(undefined, undefined);
        report(undefined, messageOf(error));
      } finally {
        clearTimeout(overdue);
      }
      if (!isOnce) this.#later(attempt);
    };
    attempt();
    return resource;
  }

  /**
   * Runs changes and refreshes one after the other, so that no refresh asks for what is being deleted.
   * @template T
   * @param {() => Promise<T>} task
   */
  inTurn(task) {
    const result = this.#last.then(task);
    this.#last = result.catch(() => {});
    return result;
  }

  /**
   * Goes to another address, after a change.
   * @param {string} address
   */
  go(address) {
    if (location.hash !== address) this.#loaders = [];
    location.hash = address;
  }

  async refresh() {
    try {
      await this.inTurn(() => this.#reload());
      [this.#loadedAt, this.#problem] = [Date.now(), ""];
    } catch (error) {
      this.#problem = messageOf(error);
    }
    this.update();
  }

  /** @param {() => Child} render */
  show(render) {
    this.#render = render;
    this.update();
  }

  update() {
    if (this.signal.aborted) return;
    const stale = `This page shows the state of ${clock(this.#loadedAt)}, and cannot be refreshed: ${this.#problem}`;
    const banner = Boolean(this.#problem) && h("p", { class: "banner warning", role: "alert" }, stale);
    const page = h("div", { class: this.#problem ? "page stale" : "page" }, this.#render());
    for (const claim of page.querySelectorAll(".stale .volatile")) claim.replaceChildren("Unknown");
    patch(this.root, banner, page);
  }

  /** For data that arrives faster than it can be read. */
  updateSoon() {
    if (this.#isUpdateDue) return;
    this.#isUpdateDue = true;
    setTimeout(() => {
      this.#isUpdateDue = false;
      this.update();
    }, 100);
  }

  async #reload() {
    const overdue = setTimeout(() => {
      this.#problem ||= NO_RESPONSE;
      this.update();
    }, OVERDUE_MS);
    try {
      await Promise.all(this.#loaders.map((load) => load()));
    } finally {
      clearTimeout(overdue);
    }
  }

  #scheduleRefresh() {
    this.#later(async () => {
      if (this.#loaders.length) await this.refresh();
      this.#scheduleRefresh();
    });
  }

  /**
   * Runs a task after an interval, once the page is visible.
   * @param {() => unknown} task
   */
  #later(task) {
    setTimeout(() => {
      if (this.signal.aborted) return;
      if (document.hidden) this.#later(task);
      else task();
    }, REFRESH_MS);
  }
}
