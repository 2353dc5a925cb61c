// Asks for a Kafka user's password, or for a bearer token.

import { get, messageOf, setCredentials } from "../api.js";
import { h, patch } from "../dom.js";
import { toBase64 } from "../format.js";
import { banner, button, field, input, valuesOf } from "../widgets.js";

/** @import { Session } from "../view.js" */

/**
 * @param {Element} root
 * @param {{takes_password: boolean, takes_token: boolean}} about
 * @returns {Promise<Session>}
 */
export function signIn(root, about) {
  let [isToken, problem] = [!about.takes_password, ""];
  return new Promise((resolve) => {
    const onsubmit = async (/** @type {SubmitEvent & {target: HTMLFormElement}} */ event) => {
      event.preventDefault();
      const { user, password, token } = valuesOf(event.target);
      setCredentials(isToken ? `Bearer ${token.trim()}` : `Basic ${toBase64(`${user}:${password}`)}`);
      try {
        resolve(await get("session"));
      } catch (error) {
        setCredentials(null);
        problem = messageOf(error).replace(/^Unauthorized: the/, "The");
        render();
      }
    };
    const other = () => ((isToken = !isToken), render());
    const render = () =>
      patch(
        root,
        h(
          "main",
          { class: "centred" },
          h(
            "form",
            { class: "card sign-in", onsubmit },
            h("img", { src: "icon.svg", alt: "" }),
            h("h1", {}, "Sign in to Highwater"),
            h("p", { class: "muted" }, "Use your Kafka credentials. Your ACLs apply here too."),
            isToken && field("Token", input("token", { type: "password", required: true })),
            !isToken && field("User", input("user", { required: true, autocomplete: "username" })),
            !isToken &&
              field(
                "Password",
                input("password", { type: "password", required: true, autocomplete: "current-password" }),
              ),
            Boolean(problem) && banner("bad", problem),
            h("button", { class: "primary" }, "Sign in"),
            about.takes_password && about.takes_token && button(isToken ? "Use a password" : "Use a token", other),
          ),
        ),
      );
    document.title = "Sign in · Highwater";
    render();
    root.querySelector("input")?.focus();
  });
}
