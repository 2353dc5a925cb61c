// The page of a share group.

import assert from "node:assert/strict";

import { User, check, dev, until } from "./harness.mjs";

await check(async () => {
  const platform = await dev("--passwords");
  const cli = (command, input) => platform.cli(command.split(" "), input);
  platform.passwords.alice = cli("user create alice").trim();
  cli("acl create --principal alice --operation Describe --operation DescribeConfigs --group workers --topic jobs");
  cli("topic create jobs -p 1");
  cli("topic create dlq.jobs -p 1 -c errors.deadletterqueue.group.enable=true");
  cli("produce jobs", "a\nb\nc\nd\n");
  cli("group alter workers -c errors.deadletterqueue.topic.name=dlq.jobs");
  cli("group reset-offsets workers --share -t jobs --to 3");
  const headers = ["group=workers", "topic=jobs", "partition=0", "offset=1"].map((it) => `-H __dlq.errors.${it}`);
  cli(`produce dlq.jobs ${headers.join(" ")}`, "b\nb\n");

  const admin = await User.of(platform, "admin");
  const showsLag = (lag) => until(`a lag of ${lag}`, async () => (await admin.rows("partitions"))[0][3] === lag);

  return {
    async "a share group is listed, and shows its backlog and its settings"() {
      await admin.open("groups", "Share group");
      await admin.click("workers");
      await admin.sees("share.retry.backoff.ms");
      await showsLag("1");
      assert((await admin.controls()).includes("dlq.jobs"));
      await admin.inspect("share-group");
    },

    async "a user who may only describe it changes nothing"() {
      for (const [route, body] of Object.entries({
        redrive: { group: "workers", from_beginning: false },
        offsets: [{ topic: "jobs", partition: 0, to: 0, end: 4 }],
        config: { key: "share.ordering", value: "key" },
      })) {
        const response = await platform.send(
          `${platform.console}api/group/${route}?name=workers`,
          "POST",
          body,
          "alice",
        );
        assert.equal(response.status, 403, route);
      }
    },

    async "dead letters are redriven once, after a preview"() {
      for (const label of ["Redrive", "Preview", "Redrive 1 record"]) await admin.click(label);
      await admin.sees("Redrove 1 record.", /Duplicate letters\s+1/);
      await admin.inspect("share-group-redrive");
      await admin.click("Close");
      await showsLag("2");
      assert.equal(JSON.parse(cli("group redrive workers --dry-run --json")).redriven, 0);
    },

    async "offsets and settings are changed, and the audit log has the redrive"() {
      for (const label of ["Edit offsets", "Preview", "Apply to 1 partition"]) await admin.click(label);
      await showsLag("4");

      await admin.click("Edit share.ordering");
      await admin.fill({ Value: "key" });
      await admin.click("Save");
      await admin.sees("Saved share.ordering");
      assert.match(cli("group describe workers"), /share.ordering=key/);
      await until("the audit record", () => cli("audit --principal admin").includes("RedriveRecords"));
    },
  };
});
