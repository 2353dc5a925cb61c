// A user whose ACLs name only a prefix manages its own connectors and queries, and learns why they are paused.

import assert from "node:assert/strict";
import { mkdirSync } from "node:fs";
import { join } from "node:path";

import { check, dev, until, User } from "./harness.mjs";

await check(async () => {
  const platform = await dev("--passwords");
  const admin = await User.of(platform, "admin");
  platform.passwords.shop = platform.cli(["user", "create", "shop"]).trim();
  const createAcl = (...flags) => platform.cli(["acl", "create", "--principal", "shop", ...flags]);
  let shop;

  return {
    async "connectors and queries are resources in the forms for ACLs"() {
      await admin.open("access/acls");
      for (const [Type, Resource, stored] of [
        ["Connector", "shop-", "connector:shop-"],
        ["Query", "SHOP_", "query:SHOP_"],
      ]) {
        await admin.submit("Create ACL", { Principal: "shop", Type, Resource, Match: "As a prefix" }, "Create", stored);
      }

      await admin.open("access/why");
      await admin.fill({ Principal: "shop", Type: "Connector", Operation: "Alter", Resource: "shop-export" });
      await admin.click("Explain");
      await admin.sees("User:shop may Alter Connector shop-export.");
    },

    async "the user creates a connector, and is offered changes only of what it may alter"() {
      platform.cli(["topic", "create", "shop-orders", "--partitions", "1"]);
      createAcl("--operation", "All", "--topic", "shop-", "--prefix");
      createAcl("--operation", "Describe", "--connector", "visible");
      mkdirSync(join(platform.dir, "files/owners/shop"), { recursive: true });
      for (const name of ["visible", "invisible"]) {
        const config = { "connector.class": "FileStreamSink", topics: "shop-orders", file: name };
        assert((await platform.send(`${platform.connect}/connectors`, "POST", { name, config })).ok);
      }

      shop = await User.of(platform, "shop");
      await shop.open("connector-form", "Sinks read from topics");
      await shop.open("connector-form?class=FileStreamSink");
      await shop.fill({ name: "shop-export", topics: "shop-orders", file: "owners/shop/out.txt" });
      await shop.click("Create");
      await shop.sees("User:shop", "Create connector");
      assert.deepEqual(
        (await shop.rows("connectors")).map((row) => row[0]),
        ["shop-export", "visible"],
      );

      const changes = async () => (await shop.controls()).filter((label) => /^(Stop|Edit|Reset)/.test(label));
      await shop.open("connectors/shop-export/offsets", "Committed offsets");
      assert.deepEqual(await changes(), ["Stop", "Edit", "Reset all"]);
      await shop.open("connectors/visible/offsets", "Committed offsets");
      assert.deepEqual(await changes(), []);
    },

    async "the user starts a query"() {
      await shop.open("sql", "No persistent queries");
      await shop.fill({
        Statement: `CREATE STREAM shop_orders (n INT) WITH (KAFKA_TOPIC='shop-orders', VALUE_FORMAT='JSON');
          CREATE STREAM shop_copy WITH (KAFKA_TOPIC='shop-copy') AS SELECT * FROM shop_orders;`,
      });
      await shop.click("Run");
      await shop.sees(/CSAS_SHOP_COPY\w+\s+Running\s+User:shop/, "Terminate");
    },

    async "a revoked permission shows on the first page, and on those of the connector and the query"() {
      createAcl("--operation", "Read", "--topic", "shop-orders", "--deny");
      await shop.open("cluster");
      await until("both to pause", async () => (await shop.rows("failures")).length === 2);
      for (const row of await shop.rows("failures")) assert.match(row.join(), /,Paused.*,User:shop,.*shop-orders/);
      await shop.inspect("cluster-revoked");

      await shop.click("shop-export");
      await shop.sees(/Missing permission: .*shop-orders/, /Owner\nUser:shop/);
      await shop.inspect("connector-revoked");
      await shop.open("sql", "Paused: missing permission", /CSAS_SHOP_COPY\w+: .*shop-orders/);
      await shop.inspect("sql-revoked");
    },

    async "a new permission needs no reload"() {
      await shop.click("Access");
      await shop.sees("Describe");
      assert(!(await shop.controls()).includes("Create user"));

      createAcl("--operation", "All", "--cluster");
      await shop.click("Topics");
      await shop.sees("shop-orders");
      await shop.click("Access");
      await shop.sees("Create user");
    },
  };
});
