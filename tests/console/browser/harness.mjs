// A platform, a browser, and the moves of a user. Elements are found by their roles and labels, as a user finds them.

import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { request } from "node:https";
import { createRequire } from "node:module";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { buffer } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";

const require = createRequire(import.meta.url);
const AXE = readFileSync(require.resolve("axe-core/axe.min.js"), "utf8");
const PATIENCE_MS = 60_000;

export const work = mkdtempSync(join(tmpdir(), "highwater-console-"));
const cleanups = [];

export function highwater(args, input) {
  return execFileSync(process.env.HIGHWATER, args, { input, cwd: work, encoding: "utf8", maxBuffer: 1 << 28 });
}

/** Runs after the last check, also if one has failed. */
export function atEnd(cleanup) {
  cleanups.unshift(cleanup);
}

export async function until(what, test) {
  for (const deadline = Date.now() + PATIENCE_MS; ; await sleep(100)) {
    const found = await test();
    if (found) return found;
    assert(Date.now() < deadline, `timed out waiting for ${what}`);
  }
}

/** Adds a CA to the browser's store, as a user does. The browser's home directory is `work`. */
function trustInBrowser(authority) {
  const store = join(work, ".pki/nssdb");
  const certutil = (...args) => execFileSync("certutil", ["-d", `sql:${store}`, ...args]);
  if (mkdirSync(store, { recursive: true })) certutil("-N", "--empty-password");
  certutil("-A", "-t", "C,,", "-n", authority, "-i", authority);
}

/** Like `fetch`, which cannot be given a CA. */
async function fetchTrusting(authority, url, { body, ...options }) {
  const [reply] = await once(request(url, { ...options, ca: readFileSync(authority) }).end(body), "response");
  const bytes = await buffer(reply);
  return new Response(bytes.length ? bytes : null, { status: reply.statusCode, headers: reply.headers });
}

/** Starts `highwater dev`, and returns its addresses with clients that act as its administrator. */
export async function dev(...flags) {
  if (process.env.CONSOLE_TLS) flags = flags.map((flag) => (flag === "--passwords" ? "--secure" : flag));
  return start(mkdtempSync(join(work, "dev-")), flags);
}

async function start(dir, flags) {
  const child = spawn(process.env.HIGHWATER, ["dev", "--any-ports", "--json", "--dir", dir, ...flags], {
    stdio: ["ignore", "pipe", "inherit"],
  });
  const exited = once(child, "exit");
  const stop = () => (child.kill(), exited);
  atEnd(stop);
  const [line] = await Promise.race([
    once(createInterface(child.stdout), "line"),
    exited.then(() => assert.fail("dev has ended")),
  ]);
  const platform = JSON.parse(line);
  const authority = flags.includes("--secure") && join(dir, "broker/tls/ca.pem");
  if (authority) trustInBrowser(authority);

  const send = (url, method = "GET", body = undefined, user = "admin") => {
    const headers = { "Content-Type": "application/json" };
    if (platform.passwords[user]) headers.Authorization = `Basic ${btoa(`${user}:${platform.passwords[user]}`)}`;
    const options = { method, headers, body: JSON.stringify(body) };
    return authority ? fetchTrusting(authority, url, options) : fetch(url, options);
  };
  const cli = (args, input) => highwater([...args, "--config", join(dir, "client.properties")], input);
  const background = (args) => {
    const started = spawn(process.env.HIGHWATER, args, { stdio: "ignore" });
    atEnd(() => started.kill());
    return started;
  };
  /** Starts it again in the same folder, and on the same ports. */
  const restart = async () => {
    await stop();
    const port = (name) => `--port=${name}=${/:(\d+)(\/|$)/.exec(platform[name])[1]}`;
    const ports = ["kafka", "http", "metrics", "connect", "sql", "postgres"].map(port);
    return start(dir, [...flags, ...ports]);
  };
  return { ...platform, pid: child.pid, stop, restart, send, cli, spawn: background };
}

/** Runs named checks in their order. They build on each other, so the first failure ends the run. */
export async function check(prepare) {
  try {
    for (const [name, run] of Object.entries(await prepare())) {
      const began = Date.now();
      await run();
      for (const user of User.all) assert.deepEqual(user.errors, [], `the browser's console after "${name}"`);
      console.log(`ok: ${name} (${((Date.now() - began) / 1000).toFixed(1)} s)`);
    }
  } catch (error) {
    process.exitCode = 1;
    for (const user of User.all) {
      console.error(user.page.url(), user.errors, (await user.text().catch(String)).slice(0, 3000));
    }
    // Last, since CI's summary has only the end of a log.
    console.error(error);
  } finally {
    for (const cleanup of cleanups) await cleanup();
    rmSync(work, { recursive: true });
  }
}

let browser;

export class User {
  static all = [];
  errors = [];

  static async of(platform, name) {
    if (!browser) {
      const args = [
        "--disable-gpu",
        "--disable-quic",
        "--disable-background-networking",
        "--disable-component-update",
        "--disable-sync",
        "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
      ];
      if (process.getuid?.() === 0) args.push("--no-sandbox");
      const env = { ...process.env, HOME: work };
      browser = await require("puppeteer-core").launch({ executablePath: process.env.CHROMIUM, args, env });
      atEnd(() => browser.close());
    }
    const context = await browser.createBrowserContext({ downloadBehavior: { policy: "allow", downloadPath: work } });
    const user = Object.assign(new User(), { base: platform.console, page: await context.newPage() });
    const { page, errors, base } = user;
    User.all.push(user);
    page.setDefaultTimeout(PATIENCE_MS);
    await page.setViewport({ width: 1360, height: 850 });
    page.on(
      "console",
      (message) =>
        ["error", "warn"].includes(message.type()) && errors.push(`${message.text()} ${message.location().url}`),
    );
    page.on("pageerror", (error) => errors.push(String(error)));
    page.on("dialog", (dialog) => (errors.push(`a script has opened a dialog: ${dialog.message()}`), dialog.dismiss()));
    page.on(
      "request",
      (it) =>
        it.url().startsWith("http") &&
        new URL(it.url()).host !== new URL(base).host &&
        !(it.isNavigationRequest() && new URL(it.url()).origin === platform.issuer) &&
        errors.push(`a request to ${it.url()}`),
    );
    await page.goto(new URL("/", base).href);
    if (name) await user.signIn(name, platform.passwords[name]);
    return user;
  }

  async signIn(name, password) {
    await this.fill({ User: name, Password: password });
    await this.click("Sign in");
    await this.sees(`Signed in as ${name}`);
  }

  /** Goes to an address, and waits for texts. */
  async open(address, ...texts) {
    await this.page.evaluate(
      (hash) =>
        new Promise((resolve) => {
          addEventListener("hashchange", resolve, { once: true });
          if (location.hash === hash) dispatchEvent(new Event("hashchange"));
          else location.hash = hash;
        }),
      `#/${address}`,
    );
    await this.page.waitForSelector("main h1");
    await this.sees(...texts);
  }

  text() {
    return this.page.evaluate(() => document.body.innerText);
  }

  async sees(...texts) {
    for (const text of texts) {
      await until(text, async () =>
        text instanceof RegExp ? text.test(await this.text()) : (await this.text()).includes(text),
      );
    }
  }

  /** The buttons and links that are offered. */
  controls() {
    return this.page.$$eval("main button, main a", (all) => all.map((it) => it.textContent));
  }

  /** Clicks a button or a link in the top dialog, or else in the page; with `row`, in the row that has this text. */
  async click(label, row = "") {
    const element = await this.page.waitForFunction(
      (label, row) => {
        const scope = [...document.querySelectorAll("dialog")].at(-1) ?? document;
        const named = (it) => (it.textContent === label || it.ariaLabel === label) && !it.disabled && !it.ariaDisabled;
        return [...scope.querySelectorAll("button, a, summary")].find(
          (it) => named(it) && (!row || it.closest("tr")?.textContent.includes(row)),
        );
      },
      { polling: 50 },
      label,
      row,
    );
    await element.click();
  }

  /** Sets fields by their labels. */
  async fill(values) {
    for (const [label, value] of Object.entries(values)) {
      await this.page.waitForFunction(
        (label, value) => {
          const scope = [...document.querySelectorAll("dialog")].at(-1) ?? document;
          const field = [...scope.querySelectorAll("input, select, textarea")].find(
            (it) =>
              it.ariaLabel === label ||
              (it.labels[0]?.querySelector("span") ?? it.labels[0])?.textContent.replace(/ \(.*\)$/, "") === label,
          );
          if (!field) return false;
          if (field.type === "checkbox") field.checked = value;
          else field.value = field.options ? [...field.options].find((it) => it.text === value).value : value;
          return ["input", "change"].map((type) => field.dispatchEvent(new Event(type, { bubbles: true })));
        },
        { polling: 50 },
        label,
        value,
      );
    }
  }

  /** Opens a dialog, fills it in, submits it and waits for the notice. */
  async submit(opener, values, action, notice, row = "") {
    await this.click(opener, row);
    await this.page.waitForSelector("dialog[open]");
    await this.fill(values);
    await this.inspect();
    await this.click(action);
    await this.sees(notice);
  }

  rows(label) {
    return this.page.$$eval(`[aria-label="${label}"] tbody tr`, (rows) =>
      rows.map((row) => [...row.cells].map((it) => it.textContent)),
    );
  }

  async download(label, name) {
    await this.click(label);
    await until(name, () => existsSync(join(work, name)));
    const text = readFileSync(join(work, name), "utf8");
    rmSync(join(work, name));
    return text;
  }

  /** Fails if axe-core finds anything serious, or the page is wider than the window. */
  async inspect(picture) {
    await this.page.evaluate(`window.axe || (function () { ${AXE} })(); 0`);
    const { violations } = await this.page.evaluate(() =>
      globalThis.axe.run({ resultTypes: ["violations"], preload: false }),
    );
    const serious = violations.filter((it) => ["serious", "critical"].includes(it.impact));
    assert.deepEqual(
      serious.map((it) => `${it.id}: ${it.nodes[0].html} ${it.nodes[0].failureSummary}`),
      [],
    );
    assert(await this.page.evaluate(() => document.documentElement.scrollWidth <= innerWidth), "the page is too wide");
    if (picture && process.env.SCREENSHOTS)
      await this.page.screenshot({ path: join(process.env.SCREENSHOTS, `${picture}.png`) });
  }

  /** Runs steps that provoke one failed request. Chromium logs every such request as an error. */
  async provoking(status, steps) {
    await steps();
    await until(`a request with status ${status}`, () => this.errors.length);
    assert.deepEqual(
      this.errors.splice(0).map((it) => /status of (\d+)/.exec(it)?.[1]),
      [String(status)],
    );
  }
}
