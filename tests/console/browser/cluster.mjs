// On three brokers, one console shows the numbers of all, a reassignment, and what a killed broker leaves behind.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";

import { atEnd, check, highwater, until, User, work } from "./harness.mjs";

await check(async () => {
  atEnd(() => highwater(["cluster", "stop"]));
  const bootstrap = /--bootstrap (\S+)/.exec(highwater(["cluster", "start", "--detach", "--port", "0"]))[1];
  const cli = (args, input) => highwater([...args, "--bootstrap", bootstrap], input);
  const fileOf = (broker, name) => readFileSync(join(work, "highwater-cluster", String(broker), name), "utf8").trim();
  const user = await User.of({ console: `http://${fileOf(1, "http")}/console/` });
  const records = (count) => Array.from({ length: count }, (_, n) => `k${n}:${"v".repeat(1000)}\n`).join("");
  return {
    async "offsets and lags come from every broker"() {
      cli(["topic", "create", "spread", "--partitions", "6"]);
      cli(["produce", "spread", "--key-separator", ":"], records(600));
      for (let n = 0; n < 6; n++)
        cli(["consume", "spread", "--group", `group-${n}`, "--from", "earliest", "--exit-at-end"]);
      cli(["produce", "spread", "--key-separator", ":"], records(60));
      await user.open("groups");
      await until("the lags", async () => (await user.rows("groups")).filter((row) => row[5] === "60").length === 6);
      await user.open("topics");
      await until("the offsets", async () => (await user.rows("topics"))[0][4] === "660");
      await user.open("topics/spread/records?key=k599", "1 record, 660 of 660");
      await user.open("connectors", "Connect is not configured");
      await user.open("sql", "SQL is not configured");
      await user.open("access/acls", "ACLs are not enforced");
    },

    async "Top and Flow name a plain producer with its rate"() {
      await user.open("top");
      const isListed = async (table, name) => {
        cli(["produce", "spread", "--key-separator", ":"], records(60));
        return (await user.rows(table)).some((row) => row.join(" ").includes(name));
      };
      await until("the topic", () => isListed("topics", "spread"));
      await until("the partitions", () => isListed("partitions", "spread"));
      await until("the client", () => isListed("clients", "highwater"));
      await user.inspect("top");
      await user.open("flow");
      await until("the producer", () => isListed("links", "Producer"));
      await user.inspect("flow-producer");
    },

    async "no broker is shown as online while it is frozen"() {
      const signal = (brokers, name) => brokers.forEach((broker) => process.kill(Number(fileOf(broker, "pid")), name));
      const whileFrozen = async (brokers, inspect) => {
        await user.open("cluster", "Healthy");
        signal(brokers, "SIGSTOP");
        try {
          await inspect();
        } finally {
          signal(brokers, "SIGCONT");
        }
      };

      // Without a quorum, nobody fences the other two.
      await whileFrozen([2, 3], async () => {
        await user.sees("Broker 2 does not respond", "Broker 3 does not respond", "Unavailable");
        assert.deepEqual(
          (await user.rows("brokers")).map((row) => row[1]),
          ["Online", "No response", "No response"],
        );
        await user.inspect("cluster-frozen");
        await user.open("top", "No response from broker 2, 3");
      });
      await whileFrozen([1], async () => {
        await user.sees("cannot be refreshed", "Unknown");
        assert.ok((await user.rows("brokers")).every((row) => row[1] === "Unknown"));
        await user.inspect("cluster-stale");
      });
      await user.open("cluster", "Healthy");
    },

    async "a reassignment is listed while it is under way"() {
      cli(["topic", "create", "moving", "--partitions", "1", "--replication-factor", "1"]);
      cli(["produce", "moving", "--key-separator", ":"], records(20_000));
      cli([
        "reassignment",
        "start",
        "moving",
        "--partition",
        "0",
        "--replicas",
        "1,2",
        "--throttle",
        "100000",
        "--no-wait",
      ]);
      await user.open("cluster", "1 in progress", "Voter", "of 3 online");
      assert.equal((await user.rows("reassignments"))[0][0], "moving");
    },

    async "a killed broker shows, with its partitions"() {
      cli(["topic", "create", "single", "--partitions", "3", "--replication-factor", "1"]);
      process.kill(Number(fileOf(3, "pid")), "SIGKILL");
      await user.sees("Broker 3 is fenced", "under-replicated", "Unhealthy partitions");
      await user.inspect("cluster-degraded");
      await user.open("topics/spread/overview", "3 out of sync");
      await user.open("cluster/3/replicas", "Fenced", "Out of sync");
      await user.open("cluster/2/configuration?keys=node.id", /\s2\s+Static/);
    },

    async "a history warns that it lacks the samples of a fenced broker"() {
      await user.open("groups/group-0", "No response from broker 3");
      await user.open("topics/spread/overview", "No response from broker 3");
    },

    async "emptying a topic names the partitions that it has not reached"() {
      await user.open("topics/single/overview");
      await user.submit("Empty", { "Type the name to confirm": "single" }, "Empty", "Emptied 2 partitions of single.");
      await user.sees(/may still have records: \d\. The partition has no leader/);
    },
  };
});
