// The frame around the pages, and the choice of a page by the address.

import { ApiError, get, hasCredentials, messageOf } from "./api.js";
import { dialog } from "./dialog.js";
import { h, s } from "./dom.js";
import { forgetSession, signOut } from "./oidc.js";
import { accessPage } from "./pages/access.js";
import { auditPage } from "./pages/audit.js";
import { brokerPage } from "./pages/broker.js";
import { clusterPage } from "./pages/cluster.js";
import { connectorFormPage } from "./pages/connector-form.js";
import { connectorPage, connectorsPage } from "./pages/connector.js";
import { flowPage } from "./pages/flow.js";
import { groupPage, groupsPage } from "./pages/group.js";
import { schemaPage, schemasPage } from "./pages/schema.js";
import { authenticate } from "./pages/sign-in.js";
import { sqlPage } from "./pages/sql.js";
import { topPage } from "./pages/top.js";
import { topicPage, topicsPage } from "./pages/topic.js";
import { transactionsPage } from "./pages/transactions.js";
import { chosenZone, setZone, zoneName, zones } from "./time.js";
import { View } from "./view.js";
import { address, badge, button, empty, field, heading, select } from "./widgets.js";

/** @import { Session } from "./view.js" */
/** @typedef {(view: View, ...segments: string[]) => Promise<void>} Page */

/**
 * By the first segment of the address: its label, the outline of its icon, its page, and that of a named item.
 * @type {Map<string, [string, string, Page, Page?]>}
 */
const SECTIONS = new Map([
  ["cluster", ["Cluster", "M3 4h14v5H3zM3 11h14v5H3zM6 6.5h.1M6 13.5h.1", clusterPage, brokerPage]],
  ["flow", ["Flow", "M2 8h4v4H2zM14 3h4v4h-4zM14 13h4v4h-4zM6 10h4M14 5h-4v10h4", flowPage]],
  ["top", ["Top", "M4 17V3M10 17V8M16 17v-5", topPage]],
  ["topics", ["Topics", "M3 5h14M3 10h14M3 15h9", topicsPage, topicPage]],
  [
    "groups",
    [
      "Groups",
      "M7 9a2.5 2.5 0 1 0-.01 0M2 16a5 4.5 0 0 1 10 0M13 4.3a2.5 2.5 0 0 1 0 4.5M15 12q3 1 3 4",
      groupsPage,
      groupPage,
    ],
  ],
  ["transactions", ["Transactions", "M3 7h13l-3-3M17 13H4l3 3", transactionsPage]],
  ["schemas", ["Schemas", "M7 3Q5 3 5 6t-2 4q2 1 2 4t2 3M13 3q2 0 2 3t2 4q-2 1-2 4t-2 3", schemasPage, schemaPage]],
  ["connectors", ["Connectors", "M7 2v4M13 2v4M4 6h12v3a6 5 0 0 1-12 0zM10 14v4", connectorsPage, connectorPage]],
  ["sql", ["SQL", "M3 5l5 5-5 5M10 15h7", sqlPage]],
  ["access", ["Access", "M4 9h12v8H4zM7 9V6a3 3 0 0 1 6 0v3", accessPage, accessPage]],
  ["audit", ["Audit log", "M5 2h10v16H5zM8 6h4M8 10h4M8 14h2", auditPage]],
]);
const THEME = "highwater.theme";

const app = /** @type {HTMLElement} */ (document.getElementById("app"));
let visit = new AbortController();
/** @type {View} */
let currentView;

/** @param {string} theme */
function setTheme(theme) {
  localStorage.setItem(THEME, theme);
  document.documentElement.dataset.theme = theme;
}

/** The address stays, so the same page opens after the next sign-in. */
function signInAgain() {
  forgetSession();
  location.reload();
}

function zoneButton() {
  const label = () => `Time zone: ${zoneName()}`;
  const apply = async (/** @type {string} */ zone) => {
    setZone(zone);
    opener.textContent = label();
    currentView.update();
    return `Times are in ${zoneName()}.`;
  };
  const choose = () =>
    dialog(currentView, {
      title: "Time zone",
      content: () =>
        field(
          "Zone",
          select("zone", [["", `That of the browser (${zoneName("")})`], ...zones()], chosenZone()),
          "Times are shown and entered in this zone. Exports and SQL statements stay in UTC.",
        ),
      actions: ({ zone }) => [{ label: "Apply", run: () => apply(zone) }],
    });

  const opener = button(label(), choose, { class: "zone" });
  return opener;
}

/**
 * @param {Session} session
 * @param {HTMLElement} main
 */
function frame(session, main) {
  const links = [...SECTIONS].map(([section, [label, icon]]) =>
    h(
      "a",
      { href: address([section]) },
      s("svg", { viewBox: "0 0 20 20", "aria-hidden": "true" }, s("path", { d: icon })),
      label,
    ),
  );
  const onchange = (/** @type {{target: HTMLSelectElement}} */ event) => setTheme(event.target.value);
  return h(
    "div",
    { class: "frame" },
    button("Skip to the content", () => main.focus(), { class: "skip" }),
    h(
      "header",
      { class: "side" },
      h(
        "div",
        { class: "brand" },
        h("img", { src: "icon.svg", alt: "" }),
        "Highwater",
        session.is_read_only && badge("Read-only", "warning"),
      ),
      h("nav", { "aria-label": "Main" }, links),
      h(
        "div",
        { class: "account" },
        hasCredentials() && h("p", { class: "name" }, "Signed in as ", h("strong", {}, session.user)),
        hasCredentials() && button("Sign out", signOut),
        zoneButton(),
        select(
          "theme",
          [
            ["system", "System theme"],
            ["light", "Light theme"],
            ["dark", "Dark theme"],
          ],
          document.documentElement.dataset.theme,
          { "aria-label": "Theme", onchange },
        ),
      ),
    ),
    main,
  );
}

/**
 * @param {Session} session
 * @param {HTMLElement} main
 */
async function navigate(session, main) {
  visit.abort();
  visit = new AbortController();
  const [target, query] = location.hash.slice(2).split(/\?(.*)/s);
  const view = new View(main, session, new URLSearchParams(query), visit.signal);
  currentView = view;
  main.replaceChildren();
  view.update();
  try {
    const [first, ...names] = target.split("/").map(decodeURIComponent);
    const section = first === "connector-form" ? "connectors" : first || "cluster";
    for (const link of app.querySelectorAll(".side nav a")) {
      link.ariaCurrent = link.getAttribute("href") === address([section]) ? "page" : null;
    }
    const page = first === "connector-form" ? connectorFormPage : SECTIONS.get(section)?.[names.length ? 3 : 2];
    if (!page) throw new ApiError(404, "The console has no page at this address.");
    // The user's permissions may have changed since the last page.
    Object.assign(session, await get("session"));
    await page(view, ...names);
  } catch (error) {
    const titles = new Map([
      [403, "Access denied"],
      [404, "Not found"],
    ]);
    const title = titles.get(error instanceof ApiError ? error.status : 0) ?? "This page cannot be loaded";
    const retry = button("Try again", () => navigate(session, main));
    view.show(() => [heading(title), h("div", { class: "card", role: "alert" }, empty(messageOf(error), retry))]);
  }
}

setTheme(localStorage.getItem(THEME) ?? "system");
try {
  const [session, main] = [await authenticate(app), h("main", { tabindex: -1 })];
  app.replaceChildren(frame(session, main));
  addEventListener("unauthenticated", () => hasCredentials() && signInAgain());
  addEventListener("hashchange", () => (main.focus({ preventScroll: true }), scrollTo(0, 0), navigate(session, main)));
  await navigate(session, main);
} catch (error) {
  const retry = button("Try again", () => location.reload());
  app.replaceChildren(
    h("main", { class: "centred" }, heading("The console cannot start"), empty(messageOf(error), retry)),
  );
}
