// Modal dialogs. The browser keeps the focus inside, and returns it afterwards.

import { messageOf } from "./api.js";
import { h, patch } from "./dom.js";
import { banner, button, field, input, notify, valuesOf } from "./widgets.js";

/** @import { Child } from "./dom.js" */
/** @import { View } from "./view.js" */
/** @typedef {Record<string, string>} Values */

/**
 * @typedef {object} Spec
 * @property {string} title
 * @property {(values: Values) => Child} content It is rendered again whenever a field changes.
 * @property {(values: Values) => Action[]} actions The last is the default.
 * @property {boolean} [isWide]
 * @property {() => void} [onclose] For a dialog that shows something, and has an address.
 */

/**
 * @typedef {object} Action
 * @property {string} label
 * @property {() => Promise<string | void>} run Returns a notice to close the dialog, and nothing to keep it open.
 * @property {boolean} [isDestructive]
 * @property {boolean} [isDisabled]
 */

/**
 * Returns what a long action needs: a function that shows its progress, and a signal that aborts at the close.
 * @param {View} view
 * @param {Spec} spec
 */
export function dialog(view, { title, content, actions, isWide, onclose }) {
  const form = h("form");
  const element = h("dialog", { "aria-label": title, class: isWide && "wide" }, form);
  let [problem, isBusy] = ["", false];

  const run = async (/** @type {Action | undefined} */ action) => {
    if (!action || action.isDisabled || isBusy || !form.reportValidity()) return;
    [problem, isBusy] = ["", true];
    render();
    try {
      const notice = await view.inTurn(action.run);
      if (notice) {
        element.close();
        notify(notice);
        view.onchange();
        await view.refresh();
      }
    } catch (error) {
      problem = messageOf(error);
    }
    isBusy = false;
    render();
  };

  const render = () => {
    const offered = actions(valuesOf(form));
    const buttons = offered.map((action) => {
      const isDefault = action === offered.at(-1);
      const style = action.isDestructive ? "danger filled" : isDefault && "primary";
      const props = { class: style, disabled: action.isDisabled, "aria-disabled": isBusy && "true" };
      return isDefault ? h("button", props, action.label) : button(action.label, () => run(action), props);
    });
    patch(
      form,
      h("h2", {}, title),
      h("div", { class: "content" }, content(valuesOf(form))),
      Boolean(problem) && banner("bad", problem),
      h(
        "div",
        { class: "actions" },
        button(offered.length && !onclose ? "Cancel" : "Close", () => element.close()),
        buttons,
      ),
    );
  };

  form.oninput = render;
  form.onsubmit = (event) => (event.preventDefault(), run(actions(valuesOf(form)).at(-1)));
  element.onclose = () => (element.remove(), onclose?.());
  view.signal.addEventListener("abort", () => element.close());
  // The first rendering creates the fields, whose defaults the second can use.
  render();
  render();
  document.body.append(element);
  element.showModal();

  const closing = new AbortController();
  element.addEventListener("close", () => closing.abort());
  return { render, closed: closing.signal };
}

/**
 * Asks before something is destroyed. If that loses data, the user must type its name.
 * @param {View} view
 * @param {object} spec
 * @param {string} spec.verb
 * @param {string} spec.noun
 * @param {string} spec.name
 * @param {Child} spec.consequence
 * @param {boolean} [spec.losesData]
 * @param {() => Node} [spec.fields] For the choices that `run` takes.
 * @param {(values: Values) => Promise<string>} spec.run Returns the notice.
 */
export function confirm(view, { verb, noun, name, consequence, losesData, fields, run }) {
  // A field cannot hold a line break, and nobody would type a long name.
  const word = /^[ -~]{1,60}$/.test(name) ? name : verb.toLowerCase();
  dialog(view, {
    title: `${verb} ${noun}`,
    content: () => [
      h("p", { class: "subject name" }, name),
      h("p", {}, consequence),
      fields?.(),
      losesData && field(word === name ? "Type the name to confirm" : `Type “${word}” to confirm`, input("name")),
    ],
    actions: (values) => [
      { label: verb, run: () => run(values), isDestructive: true, isDisabled: losesData && values.name !== word },
    ],
  });
}

/**
 * Makes a change that needs no question, and reports how it went.
 * @param {View} view
 * @param {string} notice Empty if the result speaks for itself.
 * @param {() => Promise<unknown>} change
 */
export async function perform(view, notice, change) {
  try {
    await change();
    if (notice) notify(notice);
  } catch (error) {
    dialog(view, {
      title: "The request has failed",
      content: () => banner("bad", messageOf(error)),
      actions: () => [],
    });
  }
  await view.refresh();
}
