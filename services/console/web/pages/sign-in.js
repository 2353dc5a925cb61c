// Signs a user in: with a Kafka user's password, with a bearer token, or at an identity provider.

import { get, hasCredentials, messageOf, setCredentials } from "../api.js";
import { h, patch } from "../dom.js";
import { toBase64 } from "../format.js";
import { beginSignOn, finishSignOn, forgetSession } from "../oidc.js";
import { banner, button, field, input, valuesOf } from "../widgets.js";

/** @import { Session } from "../view.js" */

/**
 * The session of this tab. If it needs credentials and has none, the form is shown in `root`.
 * @param {Element} root
 * @returns {Promise<Session>}
 */
export async function authenticate(root) {
  const about = await get("about");
  if (!about.takes_password && !about.takes_token) return get("session");

  let problem = "";
  try {
    if (about.has_provider && (await finishSignOn())) return await get("session");
  } catch (error) {
    problem = describe(error);
  }

  const session =
    hasCredentials() &&
    (await get("session").catch((error) => {
      if (error.status !== 401) throw error;
    }));
  return session || signIn(root, about, problem);
}

/** @param {unknown} error */
function describe(error) {
  return messageOf(error).replace(/^Unauthorized: the/, "The");
}

/**
 * @param {Element} root
 * @param {{takes_password: boolean, takes_token: boolean, has_provider: boolean}} about
 * @param {string} problem Why the last attempt has failed.
 * @returns {Promise<Session>}
 */
function signIn(root, about, problem) {
  let isToken = !about.takes_password;
  forgetSession();

  return new Promise((resolve) => {
    const fail = (/** @type {unknown} */ error) => {
      forgetSession();
      problem = describe(error);
      render();
    };
    const onsubmit = (/** @type {SubmitEvent & {target: HTMLFormElement}} */ event) => {
      event.preventDefault();
      const { user, password, token } = valuesOf(event.target);
      setCredentials(isToken ? `Bearer ${token.trim()}` : `Basic ${toBase64(`${user}:${password}`)}`);
      get("session").then(resolve, fail);
    };
    const signOn = () => beginSignOn().catch(fail);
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
            about.has_provider && button("Continue with single sign-on", signOn, { class: "primary" }),
            h(
              "p",
              { class: "muted" },
              `${about.has_provider ? "Or use" : "Use"} your Kafka credentials. Your ACLs apply here too.`,
            ),
            isToken && field("Token", input("token", { type: "password", required: true })),
            !isToken && field("User", input("user", { required: true, autocomplete: "username" })),
            !isToken &&
              field(
                "Password",
                input("password", { type: "password", required: true, autocomplete: "current-password" }),
              ),
            Boolean(problem) && banner("bad", problem),
            h("button", { class: about.has_provider ? "" : "primary" }, "Sign in"),
            about.takes_password && about.takes_token && button(isToken ? "Use a password" : "Use a token", other),
          ),
        ),
      );
    document.title = "Sign in · Highwater";
    render();
    root.querySelector("input")?.focus();
  });
}
