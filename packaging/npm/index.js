// A disposable Kafka-compatible broker with a schema registry, for tests. index.d.ts describes the interface.
"use strict";

const { spawn } = require("node:child_process");
const { once } = require("node:events");
const fs = require("node:fs");
const { tmpdir } = require("node:os");
const { join } = require("node:path");
const { setTimeout: sleep } = require("node:timers/promises");

const START_TIMEOUT_MS = 60_000;
const POLL_INTERVAL_MS = 5;

const binary = join(__dirname, "highwater");

/** @param {Record<string, string | number | boolean>} settings */
async function startBroker(settings = {}) {
  const flags = Object.entries(settings).map(([key, value]) => `--set=${key}=${value}`);
  const folder = fs.mkdtempSync(join(tmpdir(), "highwater-"));
  fs.writeFileSync(join(folder, "broker.log"), "");
  // A broker that ends has its folder deleted, and the log says why it has ended.
  const logFile = fs.openSync(join(folder, "broker.log"), "r");
  let logged = "";
  const log = () => (logged += fs.readFileSync(logFile, "utf8"));

  const script = join(__dirname, "test-broker.sh");
  const child = spawn("/bin/sh", [script, binary, folder, ...flags], { detached: true, stdio: ["pipe", "ignore", "ignore"] });
  const exited = once(child, "exit");
  // A broker that is not stopped must not keep the tests from ending.
  child.unref();

  /** @type {Promise<void> | undefined} */
  let stopped;
  const end = async () => {
    child.ref();
    child.kill("SIGKILL");
    await exited;
    fs.closeSync(logFile);
    fs.rmSync(folder, { recursive: true, force: true, maxRetries: 3 });
  };
  const stop = () => (stopped ??= end());

  const deadline = Date.now() + START_TIMEOUT_MS;
  while (child.exitCode === null && child.signalCode === null && Date.now() < deadline) {
    const { listening, http = "" } = fieldsOf(log());
    if (listening) {
      return { bootstrap: listening.split(",")[0], registry: http, log: () => (stopped ? logged : log()), stop };
    }
    await sleep(POLL_INTERVAL_MS);
  }

  const failure = new Error(`the broker did not start:\n${log()}`);
  await stop();
  throw failure;
}

/**
 * The fields of all complete lines of a log.
 * @param {string} log
 * @returns {Record<string, string | undefined>}
 */
function fieldsOf(log) {
  const lines = log.split("\n").slice(0, -1);
  return Object.assign({}, ...lines.filter((line) => line.startsWith("{")).map((line) => JSON.parse(line)));
}

module.exports = { binary, startBroker };
