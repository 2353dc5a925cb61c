// Users, ACLs, the reason for a denial, and quotas.

import { call, forward, get, messageOf } from "../api.js";
import { confirm, dialog } from "../dialog.js";
import { h } from "../dom.js";
import { byteRate, count } from "../format.js";
import { table } from "../table.js";
import {
  address,
  badge,
  banner,
  button,
  card,
  denied,
  empty,
  field,
  heading,
  input,
  select,
  tabs,
  valuesOf,
} from "../widgets.js";

/** @import { Child } from "../dom.js" */
/** @import { View } from "../view.js" */
/**
 * @typedef {{resource_type: string, resource_name: string, pattern_type: string, principal: string, host: string,
 *   operation: string, permission: string}} Acl
 * @typedef {{entity: Record<string, string | null>, key: string, value: number}} Quota
 * @typedef {{action?: () => Child, content: () => Child}} Tab
 */

/** @type {Record<string, string[]>} */
const OPERATIONS = {
  TOPIC: ["READ", "WRITE", "CREATE", "DELETE", "ALTER", "DESCRIBE", "DESCRIBE_CONFIGS", "ALTER_CONFIGS"],
  GROUP: ["READ", "DELETE", "DESCRIBE", "DESCRIBE_CONFIGS", "ALTER_CONFIGS"],
  CLUSTER: ["CREATE", "ALTER", "DESCRIBE", "CLUSTER_ACTION", "DESCRIBE_CONFIGS", "ALTER_CONFIGS", "IDEMPOTENT_WRITE"],
  TRANSACTIONAL_ID: ["WRITE", "DESCRIBE"],
  CONNECTOR: ["ALTER", "DESCRIBE"],
  QUERY: ["ALTER", "DESCRIBE"],
};
/**
 * The types that an ACL stores as topics with a reserved prefix.
 * @type {Record<string, {prefix: string, help: string}>}
 */
const RESERVED = {
  CONNECTOR: { prefix: "connector:", help: "Describe shows a connector. Alter also creates and manages it." },
  QUERY: { prefix: "query:", help: "A query is named by the stream or table that it writes, usually in capitals." },
};
const CLUSTER_NAME = "kafka-cluster";
const QUOTAS = ["producer_byte_rate", "consumer_byte_rate", "request_percentage", "controller_mutation_rate"];
const DEFAULT = "<default>";

/**
 * By the last segment of its address: its label, the permission that it needs, and its loader.
 * @type {Map<string, [string, string, (view: View) => Promise<Tab>]>}
 */
const TABS = new Map([
  ["users", ["Users", "Describe", usersTab]],
  ["acls", ["ACLs", "Describe", aclsTab]],
  ["why", ["Why was this denied?", "Describe", whyTab]],
  ["quotas", ["Quotas", "DescribeConfigs", quotasTab]],
]);

/**
 * @param {View} view
 * @param {string} [current]
 */
export async function accessPage(view, current = "users") {
  const [, operation, load] = TABS.get(current) ?? ["", "Describe", usersTab];
  /** @type {Tab} */
  const { action, content } = view.session.operations.includes(operation)
    ? await load(view)
    : { content: () => h("div", { class: "card" }, denied(operation)) };
  view.show(() => [
    heading("Access", { actions: action?.() }),
    tabs(["access"], Object.fromEntries([...TABS].map(([tab, [label]]) => [tab, label])), current),
    !view.session.has_authorizer &&
      banner("warning", "This broker has no authorizer, so every client may do everything."),
    h("div", { class: "page" }, content()),
  ]);
}

/**
 * `DESCRIBE_CONFIGS` as `DescribeConfigs`, as the manual has it.
 * @param {string} constant
 */
function spelled(constant) {
  return constant.toLowerCase().replace(/(?:^|_)(.)/g, (_, letter) => letter.toUpperCase());
}

/** @param {string[]} constants */
function choices(constants) {
  return constants.map((it) => /** @type {[string, string]} */ ([it, spelled(it)]));
}

/** @param {string} name */
function principalOf(name) {
  return name.includes(":") ? name : `User:${name}`;
}

/**
 * A resource of a form as the brokers know it.
 * @param {string} type
 * @param {string} name
 * @param {string} pattern
 */
function stored(type, name, pattern) {
  const prefix = RESERVED[type]?.prefix;
  if (!prefix) return { resource_type: type, resource_name: name, pattern_type: pattern };
  if (name === "*") return { resource_type: "TOPIC", resource_name: prefix, pattern_type: "PREFIXED" };
  return { resource_type: "TOPIC", resource_name: prefix + name, pattern_type: pattern };
}

/** @param {Acl} acl */
function typeOf({ resource_type, resource_name }) {
  const reserved = Object.keys(RESERVED).find((type) => resource_name.startsWith(RESERVED[type].prefix));
  return spelled(resource_type === "TOPIC" && reserved ? reserved : resource_type);
}

/** @param {View} view */
async function usersTab(view) {
  /** @type {{data: {name: string, mechanisms: string[]}[]}} */
  const users = await view.poll(() => get("users"));
  const remove = (/** @type {string} */ name) =>
    confirm(view, {
      verb: "Delete",
      noun: "user",
      name,
      losesData: true,
      consequence: "The user's connections are closed, and its delegation tokens expire. Its ACLs and quotas stay.",
      run: async () => (await call("DELETE", "user", { name }), `Deleted ${name}.`),
    });
  const names = () => users.data.map((it) => it.name);
  return {
    action: () => view.may("Alter") && button("Create user", () => passwordDialog(view, names()), { class: "primary" }),
    content: () =>
      h(
        "div",
        { class: "card" },
        table(view, {
          id: "users",
          rows: users.data,
          text: (it) => it.name,
          none: empty("No users with a password", "Users of certificates and tokens are not listed."),
          columns: [
            { name: "User", cell: (it) => h("strong", { class: "name" }, it.name), sort: (it) => it.name },
            { name: "Mechanisms", cell: (it) => it.mechanisms.map((mechanism) => badge(mechanism)) },
            {
              name: "Actions",
              kind: "actions",
              cell: ({ name }) => [
                h("a", { class: "button", href: address(["access", "acls"], { ACLs: `User:${name} from` }) }, "ACLs"),
                view.may("Alter") && button("Change password", () => passwordDialog(view, [], name)),
                view.may("Alter") && button("Delete", () => remove(name), { class: "danger" }),
              ],
            },
          ],
        }),
      ),
  };
}

/**
 * @param {View} view
 * @param {string[]} taken
 * @param {string} [existing]
 */
function passwordDialog(view, taken, existing) {
  dialog(view, {
    title: existing ? `Change the password of ${existing}` : "Create user",
    content: () => [
      !existing && field("Name", input("name", { required: true })),
      field("Password", input("password", { type: "password", required: true, autocomplete: "new-password" })),
    ],
    actions: ({ name = existing ?? "", password }) => [
      {
        label: existing ? "Change" : "Create",
        run: async () => {
          if (taken.includes(name)) throw new Error(`The user ${name} exists already.`);
          await call("POST", "user", { name, body: { password } });
          return existing ? `Changed the password of ${name}.` : `Created ${name}.`;
        },
      },
    ],
  });
}

/** @param {View} view */
async function aclsTab(view) {
  if (!view.session.has_authorizer) {
    return {
      content: () =>
        h("div", { class: "card" }, empty("ACLs are not enforced", "Start the brokers with --secure to use them.")),
    };
  }
  /** @type {{data: {data: Acl[]}}} */
  const acls = await view.poll(() => forward("rest", "GET", view.v3("/acls")));
  const resource = (/** @type {Acl} */ it) => `${it.resource_name}${it.pattern_type === "PREFIXED" ? "…" : ""}`;
  const sentence = (/** @type {Acl} */ it) =>
    `${spelled(it.permission)} ${it.principal} from ${it.host} to ${spelled(it.operation)} ${typeOf(it)} ${resource(it)}`;
  const remove = (/** @type {Acl} */ acl) => {
    const { resource_type, resource_name, pattern_type, principal, host, operation, permission } = acl;
    const filter = Object.entries({
      resource_type,
      resource_name,
      pattern_type,
      principal,
      host,
      operation,
      permission,
    });
    const query = filter.map(([name, value]) => `${name}=${encodeURIComponent(value)}`).join("&");
    confirm(view, {
      verb: "Delete",
      noun: "ACL",
      name: sentence(acl),
      consequence: "This takes effect at once, also on open connections.",
      run: async () => (await forward("rest", "DELETE", view.v3(`/acls?${query}`)), "Deleted the ACL."),
    });
  };
  return {
    action: () => view.may("Alter") && button("Create ACL", () => aclDialog(view), { class: "primary" }),
    content: () =>
      h(
        "div",
        { class: "card" },
        table(view, {
          id: "ACLs",
          rows: acls.data.data,
          text: sentence,
          none: empty("No ACLs"),
          columns: [
            {
              name: "Principal",
              cell: (it) => h("strong", { class: "name" }, it.principal),
              sort: (it) => it.principal,
            },
            {
              name: "Permission",
              cell: (it) => badge(spelled(it.permission), it.permission === "DENY" ? "bad" : "good"),
            },
            { name: "Operation", cell: (it) => spelled(it.operation), sort: (it) => it.operation },
            { name: "Type", cell: typeOf, sort: typeOf },
            {
              name: "Resource",
              sort: resource,
              cell: (it) => [
                h("span", { class: "name" }, it.resource_name),
                it.pattern_type === "PREFIXED" && badge("prefix"),
              ],
            },
            { name: "Host", cell: (it) => it.host },
            {
              name: "Actions",
              kind: "actions",
              cell: (it) => view.may("Alter") && button("Delete", () => remove(it), { class: "danger" }),
            },
          ],
        }),
      ),
  };
}

/** @param {View} view */
function aclDialog(view) {
  dialog(view, {
    title: "Create ACL",
    content: ({ resource_type = "TOPIC" }) => [
      h(
        "div",
        { class: "fields" },
        field("Principal", input("principal", { required: true, placeholder: "User:alice" })),
        field("Permission", select("permission", choices(["ALLOW", "DENY"]))),
      ),
      h(
        "div",
        { class: "fields" },
        field("Type", select("resource_type", choices(Object.keys(OPERATIONS)))),
        field("Operation", select(`operation.${resource_type}`, choices([...OPERATIONS[resource_type], "ALL"]))),
      ),
      resource_type !== "CLUSTER" &&
        h(
          "div",
          { class: "fields" },
          field("Resource", input("resource_name", { required: true, placeholder: "A name, or * for all" })),
          field(
            "Match",
            select("pattern_type", [
              ["LITERAL", "Exactly"],
              ["PREFIXED", "As a prefix"],
            ]),
          ),
        ),
      RESERVED[resource_type] && h("small", {}, RESERVED[resource_type].help),
      field("From host", input("host", { value: "*", required: true })),
    ],
    actions: (values) => [
      {
        label: "Create",
        run: async () => {
          const {
            principal,
            permission,
            resource_type,
            resource_name = CLUSTER_NAME,
            pattern_type = "LITERAL",
            host,
          } = values;
          const operation = values[`operation.${resource_type}`];
          await forward("rest", "POST", view.v3("/acls"), {
            principal: principalOf(principal),
            permission,
            ...stored(resource_type, resource_name, pattern_type),
            operation,
            host,
          });
          return "Created the ACL.";
        },
      },
    ],
  });
}

/** @param {View} view */
async function whyTab(view) {
  /** @type {() => Child} */
  let answer = () => null;
  const ask = async () => {
    const [type, principal] = [view.param("type"), principalOf(view.param("principal"))];
    const [operation, resource_name] = [
      view.param("operation"),
      type === "CLUSTER" ? CLUSTER_NAME : view.param("resource"),
    ];
    const body = { principal, host: view.param("host"), operation, ...stored(type, resource_name, "LITERAL") };
    answer = await call("POST", "explain", { body }).then(
      ({ is_allowed, reason, has_owner }) => {
        const action = `${spelled(operation)} ${spelled(type)} ${resource_name}`;
        const denial = has_owner ? `may ${action} only as its owner` : `may not ${action}`;
        const verdict = `${principal} ${is_allowed ? `may ${action}` : denial}.`;
        return () =>
          banner(is_allowed ? "good" : "warning", h("strong", {}, verdict), h("p", {}, `The reason is: ${reason}.`));
      },
      (error) => () => banner("bad", messageOf(error)),
    );
  };
  const onsubmit = async (/** @type {SubmitEvent & {target: HTMLFormElement}} */ event) => {
    event.preventDefault();
    view.set(valuesOf(event.target));
    await ask();
    view.update();
  };
  if (view.param("principal")) await ask();
  return {
    content: () => [
      card(
        "Ask the authorizer",
        h(
          "form",
          { class: "search", onsubmit },
          field(
            "Principal",
            input("principal", { value: view.param("principal"), required: true, placeholder: "User:alice" }),
          ),
          field(
            "Operation",
            select("operation", choices([...new Set(Object.values(OPERATIONS).flat())]), view.param("operation")),
          ),
          field("Type", select("type", choices(Object.keys(OPERATIONS)), view.param("type"))),
          field("Resource", input("resource", { value: view.param("resource") })),
          field("From host", input("host", { value: view.param("host") || view.session.address, required: true })),
          h("button", { class: "primary" }, "Explain"),
        ),
      ),
      h("div", { role: "status" }, answer()),
    ],
  };
}

/** @param {View} view */
async function quotasTab(view) {
  /** @type {{data: Quota[]}} */
  const quotas = await view.poll(() => get("quotas"));
  const who = (/** @type {Quota} */ it) =>
    Object.entries(it.entity)
      .map(([type, name]) => `${type} ${name ?? DEFAULT}`)
      .join(", ");
  const remove = (/** @type {Quota} */ it) =>
    confirm(view, {
      verb: "Delete",
      noun: "quota",
      name: `${it.key} of ${who(it)}`,
      consequence: "A default quota applies instead, if there is one.",
      run: async () => (await call("POST", "quota", { body: { ...it, value: null } }), "Deleted the quota."),
    });
  return {
    action: () => view.may("AlterConfigs") && button("Set quota", () => quotaDialog(view), { class: "primary" }),
    content: () =>
      h(
        "div",
        { class: "card" },
        table(view, {
          id: "quotas",
          rows: quotas.data,
          text: who,
          none: empty("No quotas", "A quota is a rate, enforced per broker."),
          columns: [
            { name: "Applies to", cell: (it) => h("strong", { class: "name" }, who(it)), sort: who },
            { name: "Quota", cell: (it) => h("code", {}, it.key), sort: (it) => it.key },
            {
              name: "Limit",
              kind: "number",
              cell: (it) =>
                it.key.endsWith("byte_rate") ? byteRate(it.value) : it.value < 1000 ? it.value : count(it.value),
            },
            {
              name: "Actions",
              kind: "actions",
              cell: (it) => view.may("AlterConfigs") && button("Delete", () => remove(it), { class: "danger" }),
            },
          ],
        }),
      ),
  };
}

/** @param {View} view */
function quotaDialog(view) {
  dialog(view, {
    title: "Set quota",
    content: () => [
      h("div", { class: "fields" }, field("User", input("user")), field("Client id", input("client-id"))),
      h("p", { class: "muted" }, `Give either or both. ${DEFAULT} stands for all that have no quota of their own.`),
      h(
        "div",
        { class: "fields" },
        field("Quota", select("key", QUOTAS)),
        field("Limit", input("limit", { type: "number", min: 0, step: "any", required: true })),
      ),
    ],
    actions: ({ key, limit, ...names }) => [
      {
        label: "Set",
        run: async () => {
          const entity = Object.fromEntries(
            Object.entries(names)
              .filter(([, it]) => it)
              .map(([type, it]) => [type, it === DEFAULT ? null : it]),
          );
          await call("POST", "quota", { body: { entity, key, value: Number(limit) } });
          return "The quota is set.";
        },
      },
    ],
  });
}
