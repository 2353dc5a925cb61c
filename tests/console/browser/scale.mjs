// Lists of 10,000 topics and groups, and a search through 1 GB. It prints the times, and checks only what is not timed.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";

import { check, dev, until, User } from "./harness.mjs";

const COUNT = 10_000;
const GIGABYTE_RECORDS = 1_000_000;
/** A search holds a few fetches, and the allocator keeps some of what was freed. */
const GROWTH_MIB_MAX = 64;

await check(async () => {
  // The scrub would count as reading by a search that has stopped.
  const platform = await dev("--set", "log.scrub.bytes.per.second=0");
  const user = await User.of(platform);
  const [broker] = readFileSync(`/proc/${platform.pid}/task/${platform.pid}/children`, "utf8").split(" ");
  const mib = () => Number(/RssAnon:\s+(\d+)/.exec(readFileSync(`/proc/${broker}/status`, "utf8"))[1]) / 1024;
  const readBytes = () => Number(/rchar: (\d+)/.exec(readFileSync(`/proc/${broker}/io`, "utf8"))[1]);
  const must = async (...request) => {
    const response = await platform.send(...request);
    const text = await response.text();
    assert(response.ok, text);
  };
  /** The milliseconds from a change of the address until the page has a text, as the browser measures them. */
  const timed = (address, text) =>
    user.page.evaluate(
      (address, text) =>
        new Promise((resolve) => {
          const [began, main] = [performance.now(), document.querySelector("main")];
          main.replaceChildren();
          new MutationObserver((_, observer) => {
            if (!new RegExp(text).test(main.textContent)) return;
            observer.disconnect();
            requestAnimationFrame(() => resolve(Math.round(performance.now() - began)));
          }).observe(main, { subtree: true, childList: true, characterData: true });
          location.hash = `#/${address}`;
        }),
      address,
      text,
    );
  return {
    async "a search through 1 GB shows progress and first hits, can be stopped, and holds bounded memory"() {
      platform.cli(["topic", "create", "large", "--partitions", "6"]);
      platform.cli(["produce", "large"], "needle, the oldest\n");
      for (let part = 0; part < 10; part++)
        platform.cli(["produce", "large"], `${"hay ".repeat(250)}\n`.repeat(GIGABYTE_RECORDS / 10));
      platform.cli(["produce", "large"], "needle, the newest\n");
      await user.sees("Cluster");
      const [before, samples] = [mib(), []];
      const watcher = setInterval(() => samples.push(mib()), 20);
      const began = Date.now();
      console.log(`the first hit: ${await timed("topics/large/records?value=needle", "needle, the newest")} ms`);
      await user.sees(/Searching: 1 record, [1-9][\d,]* of 1,000,002 offsets/);
      await user.sees("needle, the oldest", "2 records, 1,000,002 of 1,000,002 offsets scanned");
      clearInterval(watcher);
      const growth = Math.max(...samples) - before;
      console.log(`all of it: ${Date.now() - began} ms, with ${growth.toFixed(0)} MiB more memory`);
      assert(growth < GROWTH_MIB_MAX);
      const start = readBytes();
      await user.open("topics/large/records?value=nothing");
      await user.click("Stop");
      await user.sees("Stopped:");
      await until("the broker to stop reading", async () => {
        const read = readBytes();
        await sleep(500);
        return readBytes() - read < 100_000;
      });
      assert(readBytes() - start < 900 * GIGABYTE_RECORDS, "the broker has searched on");
      platform.cli(["topic", "delete", "large"]);
    },

    async "every list appears with 10,000 topics and 10,000 groups"() {
      await user.open("access/users");
      const { cluster_id } = await (await platform.send(`${platform.console}api/session`)).json();
      const each = (work) =>
        Promise.all(
          Array.from({ length: 50 }, async (_, first) => {
            for (let n = first; n < COUNT; n += 50) await work(n);
          }),
        );
      await each((n) =>
        must(`${platform.http}/v3/clusters/${cluster_id}/topics`, "POST", {
          topic_name: `topic-${n}`,
          partitions_count: 1,
        }),
      );
      await each((n) =>
        must(`${platform.console}api/group/offsets?name=group-${n}`, "POST", [
          { topic: `topic-${n}`, partition: 0, to: 0, end: 0 },
        ]),
      );
      await until(
        "a sample of all groups",
        async () => (await (await platform.send(`${platform.console}api/lags`)).json()).lags.length === COUNT,
      );
      const lists = {
        topics: "of 10,000",
        groups: "of 10,000",
        cluster: "Metadata quorum",
        transactions: "Open transactions",
        flow: "leaves out",
        "groups/group-77": "topic-77",
        schemas: "No schemas",
      };
      const times = Object.fromEntries(Object.keys(lists).map((address) => [address, []]));
      for (let round = 0; round < 5; round++) {
        for (const [address, text] of Object.entries(lists)) times[address].push(await timed(address, text));
      }
      for (const [address, all] of Object.entries(times)) console.log(`${address}: ${all.join(", ")} ms`);
      await user.open("topics");
      await user.fill({ "Filter topics": "topic-999" });
      await user.click("Name");
      await user.click("Name");
      assert.deepEqual(
        (await user.rows("topics")).map((row) => row[0]),
        [..."9876543210", ""].map((digit) => `topic-999${digit}`),
      );
    },
  };
});
