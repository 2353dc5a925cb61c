// While Connect, SQL or the broker is frozen or killed, no page vouches for what it cannot reach.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";

import { check, dev, until, User } from "./harness.mjs";

/** By the server that a page depends on: its address, and a text that it shows while that server responds. */
const PAGES = {
  connect: { connectors: "Running", "connectors/export": "Running", flow: "export", cluster: "Healthy" },
  sql: { sql: "Running", flow: "CSAS_COPY", cluster: "Healthy" },
  broker: {
    cluster: "Healthy",
    "cluster/1/replicas": "In sync",
    flow: "orders",
    top: "Busiest clients",
    topics: "orders",
    "topics/orders/overview": "Partitions",
    groups: "billing",
    "groups/billing": "Lag",
    transactions: "Transactions",
    schemas: "Schemas",
    access: "Access",
    audit: "Audit log",
  },
};
const DOUBT = /cannot be refreshed|is unknown|are missing/;

/** The process of `highwater dev` that has this word in its command. */
function pidOf(platform, word) {
  return Number(execFileSync("pgrep", ["--parent", String(platform.pid), "--full", "--oldest", word]));
}

await check(async () => {
  // `dev` ends with any of its servers, so the console belongs to another one.
  const services = await dev();
  const platform = await dev(
    ...["--set", `http.console.connect.url=${services.connect}`, "--set", `http.console.sql.url=${services.sql}`],
  );
  const pids = {
    connect: pidOf(services, "highwater-connect"),
    sql: pidOf(services, "highwater-sql"),
    broker: pidOf(platform, "highwater serve"),
  };

  for (const { cli } of [services, platform]) cli(["produce", "orders"], '{"n": 1}\n');
  platform.cli(["consume", "orders", "--group", "billing", "--from", "earliest", "--exit-at-end"]);
  const config = {
    "connector.class": "FileStreamSink",
    topics: "orders",
    file: "out",
    "value.converter": "StringConverter",
  };
  assert((await services.send(`${services.connect}/connectors`, "POST", { name: "export", config })).ok);
  const ksql = `CREATE STREAM orders (n INT) WITH (KAFKA_TOPIC='orders', VALUE_FORMAT='JSON');
    CREATE STREAM copy AS SELECT * FROM orders;`;
  assert((await services.send(`${services.sql}/ksql`, "POST", { ksql })).ok);

  const users = [];
  const openAll = async (servers) => {
    const pages = servers.flatMap((server) => Object.entries(PAGES[server]).map((page) => [server, ...page]));
    const opened = [];
    for (const [index, [server, address, text]] of pages.entries()) {
      users[index] ??= await User.of(platform);
      await users[index].open(address, text);
      opened.push({ user: users[index], server, address, text });
    }
    return opened;
  };
  const expectDoubt = async (opened) => {
    for (const { user, server, address } of opened) {
      // The audit log shows the past, and is not refreshed.
      if (address !== "audit") await user.sees(server === "broker" ? "cannot be refreshed" : DOUBT);
      // What these have from the broker is still true.
      if (["cluster", "flow"].includes(address) && server !== "broker") continue;

      assert.doesNotMatch(await user.text(), /\b(Healthy|Online|Running|In sync|Stable)\b|(Brokers|Lag)\n\d/, address);
      const lags = await user.page.$$eval("main table", (tables) =>
        tables.flatMap(({ rows: [head, ...rows] }) =>
          [...head.cells]
            .filter((cell) => /^(Lag|Behind)/.test(cell.textContent))
            .flatMap((cell) => rows.map((row) => row.cells[cell.cellIndex]?.textContent)),
        ),
      );
      assert(!lags.some((lag) => /\d/.test(lag)), `${address} shows the lags ${lags}`);
    }
  };
  /** Chromium logs each failed request as an error. */
  const forgetFailedRequests = async () => {
    for (const user of users) {
      const others = user.errors.filter((error) => !error.startsWith("Failed to load resource"));
      user.errors.splice(0, Infinity, ...others);
    }
  };

  const freeze = (server) => async () => {
    const opened = await openAll([server]);
    process.kill(pids[server], "SIGSTOP");
    try {
      await expectDoubt(opened);

      // A page that is opened meanwhile does not just load for good.
      await opened[0].user.page.evaluate(() => dispatchEvent(new Event("hashchange")));
      await opened[0].user.sees(/Loading… There is no response yet|This page cannot be loaded/);
    } finally {
      process.kill(pids[server], "SIGCONT");
    }
    for (const { user, address, text } of opened) {
      await until(`${address} to recover`, async () => !DOUBT.test(await user.text()));
      await user.sees(text);
    }
    await forgetFailedRequests();
  };
  const kill = (servers) => async () => {
    const opened = await openAll(servers);
    for (const server of servers) process.kill(pids[server], "SIGKILL");
    await expectDoubt(opened);
    await opened[0].user.inspect(`killed-${servers[0]}`);
    await forgetFailedRequests();
  };

  return {
    "Connect is frozen": freeze("connect"),
    "SQL is frozen": freeze("sql"),
    "the broker is frozen": freeze("broker"),
    "Connect and SQL are killed": kill(["connect", "sql"]),
    "the broker is killed": kill(["broker"]),
  };
});
