// The page of the audit log.

import { User, check, dev, until } from "./harness.mjs";

const MARKUP = "<img src=x onerror=alert(1)>";

await check(async () => {
  const platform = await dev("--passwords");
  platform.passwords.alice = platform.cli(["user", "create", "alice"]).trim();
  const topics = Array.from({ length: 150 }, (_, number) => `--topic=shop-${number}`);
  platform.cli(["acl", "create", "--principal", "bob", "--operation", "Read", ...topics]);
  platform.cli(["topic", "create", "notes", "-c", "retention.ms=60000"]);
  await platform.send(`${platform.console}api/topic?name=${encodeURIComponent(MARKUP)}`, "GET", undefined, "alice");
  await until("the denial", () => platform.cli(["audit", "--principal", "alice"]));
  const admin = await User.of(platform, "admin");

  return {
    async "changes and denials are shown as text"() {
      await admin.open("audit", "retention.ms=60000", MARKUP);
      await admin.inspect("audit");
    },

    async "filters and pages select records"() {
      const shows = (count) => until(`${count} rows`, async () => (await admin.rows("Audit records")).length === count);
      await admin.fill({ Resource: "shop-*", Time: "Last hour" });
      await admin.click("Search");
      await shows(100);
      await admin.click("Older");
      await shows(50);

      await admin.fill({ Outcome: "denied" });
      await admin.click("Search");
      await admin.sees("No records match");
    },

    async "a user without the ACL learns which one it needs"() {
      const alice = await User.of(platform, "alice");
      await alice.provoking(403, () => alice.open("audit", "Read on __highwater_audit"));
    },
  };
});
